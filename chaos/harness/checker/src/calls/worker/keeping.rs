//! Draws the workload's calls for registered data keys, aliases and audit proofs, and the calls that destroy keys.

use super::Worker;
use super::kinds::Kind;
use crate::history::{Answer, Asked, Call, DataKeyPlace, History, KeySeen};
use crate::named::{keyring_of, purpose_of};
use conclave_core::{KeyState, Purpose, Transition};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use std::collections::BTreeMap;

/// The aliases that each keyring can have.
const ALIASES: [&str; 2] = ["alias-a", "alias-b"];

/// How many of the newest calls are searched for unanswered ones.
const RECENT: usize = 60;

/// If destructions reach their dates, one call in this many is a step to destroy a key. A leap then reaches the date of the
/// destruction.
const ENDINGS: u32 = 20;

/// About how many calls are made after a rotation while data keys are still rewrapped.
const AFTERMATH: u32 = 12;

impl Worker {
    /// Chooses a call that meets a call of another client, because this would hardly ever happen by chance. A data key
    /// is opened while it is deleted, an alias is used while it is moved, and a key is rotated while its data keys are
    /// rewrapped.
    pub(super) fn pursuit(&mut self) -> Option<Kind> {
        let (deletes, moves) = self.recorder.look(|history| {
            let any = |is: fn(&Call) -> bool| open_calls(history).any(is);
            let deletes = any(|it| matches!(it.asked, Asked::DeleteDataKey(_)));
            let moves = any(|it| matches!(it.asked, Asked::SetAlias { moves: true, .. }));
            (deletes, moves)
        });
        let rotates = self.recorder.look(rewrapped).is_some();
        if deletes && self.rng.random_ratio(1, 3) {
            Some(Kind::OpenDataKey)
        } else if moves && self.rng.random_ratio(1, 3) {
            Some(Kind::EncryptByAlias)
        } else if rotates && self.rng.random_ratio(1, AFTERMATH + 4) {
            Some(Kind::Rotate)
        } else if self.destroys && self.rng.random_ratio(1, ENDINGS) {
            Some(Kind::Destroy)
        } else {
            None
        }
    }

    /// Destroys a key or a version. Mostly this is the next step for a key whose versions are destroyed one by one
    /// before the key itself.
    pub(super) fn destroy(&mut self) -> Option<Asked> {
        if self.rng.random_ratio(4, 5)
            && let Some(step) = self.recorder.look(|it| step_to_an_end(it, self.memory))
        {
            return Some(step);
        }
        Some(Asked::Destroy {
            key: self.known_key()?,
            version: self
                .rng
                .random_ratio(1, 2)
                .then(|| self.rng.random_range(1..=2)),
            force: self.rng.random_ratio(2, 3),
        })
    }

    /// Makes some suspensions disable a key, and makes a resumption enable a key that was last seen DISABLED. This draws
    /// nothing, because a new draw changes what seeds mean.
    pub(super) fn varied(&self, drawn: Transition, key: &str, version: Option<u32>) -> Transition {
        self.recorder.look(|history| {
            let recent = history.calls.iter().rev().take(self.memory);
            let seen = recent.filter_map(shown_key).find(|(name, _)| *name == key);
            let state = seen.and_then(|(_, it)| match version {
                None => Some(it.state),
                Some(number) => it.versions.get(&number).copied(),
            });
            let is_turn = |of: usize| history.calls.len().is_multiple_of(of);
            if drawn == Transition::Suspend && is_turn(4) {
                Transition::Disable
            } else if drawn == Transition::Resume
                && (state == Some(KeyState::Disabled) || is_turn(16))
            {
                Transition::Enable
            } else {
                drawn
            }
        })
    }

    /// Prefers a key whose data keys are being rewrapped, and then keys that have data keys.
    pub(super) fn key_to_rotate(&mut self) -> Option<String> {
        let again = self.recorder.look(rewrapped);
        if again.is_some() {
            return again;
        }
        if self.rng.random_ratio(1, 2) {
            let place = self.data_key()?;
            return self
                .recorder
                .look(|it| it.data_keys.get(place.0).map(|it| it.key.clone()));
        }
        self.known_key()
    }

    /// Mostly a recent data key, and often one that another client is opening or deleting, so that the calls meet.
    pub(super) fn data_key(&mut self) -> Option<DataKeyPlace> {
        let busy = self.recorder.look(under_way);
        if busy.is_some() && self.rng.random_ratio(1, 2) {
            return busy;
        }
        let count = self.recorder.look(|history| history.data_keys.len());
        if count == 0 {
            return None;
        }
        let back = if self.rng.random_ratio(2, 3) {
            self.rng.random_range(0..count.min(20))
        } else {
            self.rng.random_range(0..count)
        };
        Some(DataKeyPlace(count - 1 - back))
    }

    /// Creates an alias, or moves it if it exists. Sometimes this is the other way round, which is an error.
    pub(super) fn set_alias(&mut self) -> Option<Asked> {
        let key = self.key_for(Purpose::Encrypt)?;
        if purpose_of(&key) != Purpose::Encrypt {
            return None;
        }
        let alias = self.alias_in(keyring_of(&key));
        let is_there = self.recorder.look(|it| was_set(it, &alias));
        let moves = is_there != self.rng.random_ratio(1, 8);
        Some(Asked::SetAlias { alias, key, moves })
    }

    /// An alias that may exist. Often it is one that another client is setting.
    pub(super) fn alias(&mut self) -> Option<String> {
        let find = |history: &History| open_calls(history).find_map(set_alias);
        let busy = self.recorder.look(find);
        if busy.is_some() && self.rng.random_ratio(1, 2) {
            return busy;
        }
        let key = self.key_for(Purpose::Encrypt)?;
        Some(self.alias_in(keyring_of(&key)))
    }

    fn alias_in(&mut self, keyring: &str) -> String {
        let last = ALIASES.choose(&mut self.rng).copied().unwrap_or_default();
        format!("{keyring}/{last}")
    }

    /// A record that exists, by the answers so far.
    pub(super) fn record(&mut self) -> Option<u64> {
        let known = self.recorder.look(History::records_known);
        let sequence = self.rng.random_range(0..known.checked_add(1)?);
        (sequence < known).then_some(sequence)
    }
}

/// Recent calls without an answer, newest first.
fn open_calls(history: &History) -> impl Iterator<Item = &Call> {
    let recent = history.calls.iter().rev().take(RECENT);
    recent.filter(|call| call.ended.is_none())
}

/// The next step to destroy the first key that is deactivated or compromised.
fn step_to_an_end(history: &History, memory: usize) -> Option<Asked> {
    let mut keys = BTreeMap::new();
    for (key, seen) in history
        .calls
        .iter()
        .rev()
        .take(memory)
        .filter_map(shown_key)
    {
        keys.entry(key).or_insert(seen);
    }
    keys.into_iter().find_map(|(key, seen)| end(key, seen))
}

/// The next call that destroys a key's versions one by one, and then the key itself. `None` if the key is still in
/// service.
fn end(key: &str, seen: &KeySeen) -> Option<Asked> {
    use KeyState::{Active, Compromised, Deactivated, DestroyScheduled, Destroyed, Suspended};
    if !matches!(seen.state, Deactivated | Compromised) {
        return None;
    }
    let key = key.to_owned();
    let is_over = |state: &KeyState| matches!(state, DestroyScheduled | Destroyed);
    let left = seen.versions.iter().find(|(_, state)| !is_over(state));
    let waits = seen.versions.values().any(|it| *it == DestroyScheduled);
    Some(match left {
        Some((version, Active | Suspended)) => Asked::Transition {
            key,
            version: Some(*version),
            transition: Transition::Deactivate,
        },
        None if waits => Asked::GetKey { key },
        _ => Asked::Destroy {
            key,
            version: left.map(|(version, _)| *version),
            force: true,
        },
    })
}

/// The key that a call's answer shows.
fn shown_key(call: &Call) -> Option<(&String, &KeySeen)> {
    let (Asked::CreateKey { key, .. }
    | Asked::CreateDatedKey { key, .. }
    | Asked::RotateKey { key }
    | Asked::PrepareRotation { key }
    | Asked::Transition { key, .. }
    | Asked::Destroy { key, .. }
    | Asked::SetRotation { key, .. }
    | Asked::GetKey { key }) = &call.asked
    else {
        return None;
    };
    let Some(Answer::Key(seen)) = call.answer() else {
        return None;
    };
    Some((key, seen))
}

/// A key that was rotated recently and has registered data keys.
fn rewrapped(history: &History) -> Option<String> {
    let recent = history.calls.iter().rev().zip(0..AFTERMATH);
    let mut rotated = recent.filter_map(|(call, _)| {
        let Asked::RotateKey { key } = &call.asked else {
            return None;
        };
        Some(key)
    });
    rotated
        .find(|key| history.data_keys.iter().any(|it| it.key == **key))
        .cloned()
}

fn set_alias(call: &Call) -> Option<String> {
    let Asked::SetAlias { alias, .. } = &call.asked else {
        return None;
    };
    Some(alias.clone())
}

/// The registered data key that an unanswered call opens or deletes.
fn under_way(history: &History) -> Option<DataKeyPlace> {
    open_calls(history).find_map(|call| {
        let (Asked::OpenDataKey(place) | Asked::DeleteDataKey(place)) = &call.asked else {
            return None;
        };
        Some(*place)
    })
}

/// Whether the alias exists, by the last acknowledged change.
fn was_set(history: &History, alias: &str) -> bool {
    let concerns = |call: &&Call| {
        let (Asked::SetAlias { alias: its, .. } | Asked::DeleteAlias { alias: its }) = &call.asked
        else {
            return false;
        };
        its == alias && call.acknowledged().is_some()
    };
    let last = history.calls.iter().rev().find(concerns);
    last.is_some_and(|call| matches!(call.asked, Asked::SetAlias { .. }))
}
