//! What a key remembers of its earlier states. An old home does not know that it is in a split, so only the key can tell a merge this
//! (docs/adr/0095).

use super::key::Key;
use super::states::life_of;
use crate::ids::VersionNumber;
use crate::lifecycle::{KeyState, Life};
use crate::merge::Past;
use crate::rows::Rows;

/// A version, or the whole key (`None`).
type Part = Option<VersionNumber>;

impl Key {
    pub(super) fn lives(&self) -> impl Iterator<Item = (Part, Life)> {
        let versions = self.versions.iter();
        let versions = versions.map(|(number, version)| (Some(number), version.life()));
        versions.chain([(None, self.info.life())])
    }

    /// Leaves out the parts that have nothing to remember.
    pub(super) fn pasts(&self) -> impl Iterator<Item = (Part, Past)> {
        let versions = self.versions.iter();
        let versions = versions.map(|(number, version)| (Some(number), version.later.later.past));
        let all = versions.chain([(None, self.info.fields().past)]);
        all.filter(|(_, past)| *past != Past::default())
    }

    pub(super) fn past(&self, part: Part) -> Past {
        let version = part.and_then(|number| self.versions.get(number));
        version.map_or(self.info.fields().past, |version| version.later.later.past)
    }

    pub(super) fn scheduled_parts(&self) -> Vec<Part> {
        let is_scheduled = |(_, life): &(Part, Life)| life.state == KeyState::DestroyScheduled;
        self.lives()
            .filter(is_scheduled)
            .map(|(part, _)| part)
            .collect()
    }

    /// `scheduled` has the [`Self::scheduled_parts`] from before a change.
    pub(super) fn count_cancellations(&mut self, rows: &mut Rows, scheduled: Vec<Part>) {
        for part in scheduled {
            let state = life_of(self, part).map_or(KeyState::Destroyed, |life| life.state);
            if matches!(state, KeyState::DestroyScheduled | KeyState::Destroyed) {
                continue;
            }
            if let Some(past) = self.past_mut(part) {
                past.cancellations = past.cancellations.saturating_add(1);
                past.is_unforced = false;
            }
            if let Some((number, version)) =
                part.zip(part.and_then(|number| self.versions.get(number)))
            {
                rows.save_version(self.info.id, number, version);
            }
        }
    }

    /// Call this just before the part gets its state back, which saves the rows.
    pub(super) fn count_recovery(&mut self, part: Part) {
        if let Some(past) = self.past_mut(part) {
            past.recoveries = past.recoveries.saturating_add(1);
        }
    }

    pub(crate) fn recoveries(&self, part: Part) -> u16 {
        let found = match part {
            None => Some(self.info.fields().past),
            Some(number) => self.versions.get(number).map(|it| it.later.later.past),
        };
        found.unwrap_or_default().recoveries
    }

    /// Call this just before the part is destroyed, which saves the rows.
    pub(super) fn keep_last_lives(&mut self, destroyed: Part) {
        let ends = |(part, life): &(Part, Life)| {
            life.state != KeyState::Destroyed && (destroyed.is_none() || *part == destroyed)
        };
        for (part, life) in self.lives().filter(ends).collect::<Vec<_>>() {
            if let Some(past) = self.past_mut(part) {
                past.last_life = Some(life);
            }
        }
    }

    pub(super) fn past_mut(&mut self, part: Part) -> Option<&mut Past> {
        match part {
            None => Some(&mut self.info.fields_mut().past),
            Some(number) => Some(&mut self.versions.get_mut(number)?.later.later.past),
        }
    }
}
