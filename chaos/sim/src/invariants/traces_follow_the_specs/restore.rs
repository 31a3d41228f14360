//! The life of each version, and what a restore has made of it.

use crate::world::shared::REWRAPPED_KEY;
use anyhow::{Result, anyhow};
use conclave_checker::specs::Spec as _;
use conclave_checker::specs::restore::{Event, Life, Restore};
use conclave_core::{Key, KeyId, KeyState, State, Transition};
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct Trace {
    /// With the index of its entry.
    events: Vec<(u64, KeyId, Event)>,
    lives: BTreeMap<(KeyId, u32), Life>,
}

/// Each key at the loss of the cluster.
#[derive(Default)]
pub(crate) struct Restores(BTreeMap<KeyId, Restore>);

fn lives(key: &Key) -> impl Iterator<Item = (u32, Life)> {
    key.versions.iter().map(|(number, version)| {
        let cancelled = version.life().after(Transition::CancelDestruction);
        let life = match version.state {
            KeyState::Active | KeyState::Suspended => Life::Open,
            KeyState::PreActive | KeyState::Disabled | KeyState::Compromised => Life::Stopped,
            KeyState::DestroyScheduled
                if cancelled.is_some_and(|it| it.state != KeyState::Deactivated) =>
            {
                Life::Scheduled
            }
            KeyState::DestroyScheduled | KeyState::Deactivated | KeyState::Destroyed => Life::Ended,
        };
        (number.0, life)
    })
}

impl Trace {
    pub(super) fn note(&mut self, index: u64, state: &State) {
        for key in state.keys().list("", None) {
            for (version, to) in lives(key) {
                if self.lives.insert((key.info.id, version), to) != Some(to) {
                    self.events
                        .push((index, key.info.id, Event::Set { version, to }));
                }
            }
        }
    }

    pub(crate) fn with_backup_at(&self, index: u64) -> Restores {
        let mut specs: BTreeMap<KeyId, Restore> = BTreeMap::new();
        let (before, after) = self
            .events
            .split_at(self.events.partition_point(|(at, ..)| *at <= index));
        for (_, key, event) in before {
            specs.entry(*key).or_default().apply(event);
        }
        for spec in specs.values_mut() {
            spec.apply(&Event::Backup);
        }
        for (_, key, event) in after {
            specs.entry(*key).and_modify(|it| it.apply(event));
        }
        Restores(specs)
    }
}

impl Restores {
    /// The specification knows neither the destruction of a whole key, nor the policy that deactivates versions.
    pub(crate) fn check(self, old: &State, new: &State) -> Result<()> {
        for (id, mut spec) in self.0 {
            let (was, is) = old
                .keys()
                .by_id(id)
                .zip(new.keys().by_id(id))
                .ok_or_else(|| anyhow!("key {id} of the backup is gone"))?;
            if was.info.state != KeyState::Destroyed && was.info.name.as_str() != REWRAPPED_KEY {
                let event = Event::Restore {
                    versions: lives(is).collect(),
                    next: is.next_version().0,
                };
                spec.follow(&event)
                    .map_err(|why| anyhow!("on {}, {why}", is.info.name))?;
            }
        }
        Ok(())
    }
}
