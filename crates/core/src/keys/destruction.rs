//! Destruction of keys: scheduled, done at its date, and then erased by every node.

use super::Keys;
use super::destroyed::{Destroyed, Destruction};
use super::key::{Key, KeyView};
use super::states::describe_key;
use crate::access::Access;
use crate::audit::Note;
use crate::entry::Entry;
use crate::erasure::Cause;
use crate::ids::{AuditSequence, TimeMs, VersionNumber};
use crate::level::Feature;
use crate::lifecycle::{KeyState, Life, Transition};
use crate::limits::{DESTRUCTION_ROUND_MS, DESTRUCTION_ROUNDS_APART_MS, TICK_WORK_MAX};
use crate::names::{KeyName, PrincipalName};
use crate::period::WaitingPeriod;
use crate::refusal::Refusal;
use crate::rows::Rows;
use crate::shared::Shared;
use conclave_record::details::{Detail, StateChange};

impl Keys {
    /// `None` unless the cluster is for development.
    pub fn short_wait_ms(&self) -> Option<u64> {
        self.short_wait_ms
    }

    pub(crate) fn shorten_wait(&mut self, rows: &mut Rows, wait_ms: u64) {
        self.short_wait_ms = Some(wait_ms);
        rows.save_short_wait(wait_ms);
    }

    /// The next audit record must be the one of this request.
    pub(crate) fn schedule_destruction(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        (name, version): (&KeyName, Option<VersionNumber>),
        (after, forced): (WaitingPeriod, bool),
        principal: Option<&PrincipalName>,
        note: &mut Note,
    ) -> Result<KeyView, Refusal> {
        let wait_ms = self.short_wait_ms.unwrap_or(after.as_ms());
        let wait_ms = shared.destruction_wait_ms(&name.keyring(), wait_ms);
        let (at, asked) = (entry.time.plus(wait_ms), shared.audit.next());
        let destruction = Box::new(Destruction {
            at,
            asked,
            done: None,
        });
        let (from, to) = self.step(
            shared,
            entry,
            name,
            version,
            Transition::ScheduleDestruction,
            Some(destruction),
        )?;
        self.note_asker(shared, entry, (name, version), (principal, forced));
        note.due_ms = at.0;
        note.detail = Detail::from(StateChange {
            waiting_period_ms: wait_ms,
            forced,
            ..StateChange::new(from, to)
        });
        self.view_of(name)
    }

    /// Refuses the destruction of a key or a version that was used within `unused_for_ms`, or still wraps registered data keys.
    pub(crate) fn check_not_needed(
        &self,
        name: &KeyName,
        version: Option<VersionNumber>,
        now: TimeMs,
        unused_for_ms: u64,
    ) -> Result<(), Refusal> {
        let key = self.find(name)?;
        check_unused(key, version, now, unused_for_ms)?;
        let counts = self
            .registered
            .counts_of(key.info.id)
            .filter(|(number, _)| version.is_none_or(|it| it == *number));
        match counts.map(|(_, count)| count).fold(0, u64::saturating_add) {
            0 => Ok(()),
            count => Err(Refusal::DataKeysLeft {
                what: describe_key(name, version),
                count,
            }),
        }
    }

    /// Keys and versions to be destroyed at `clock`, the earliest first. What becomes due after the current round waits
    /// for the next one.
    pub(super) fn destructions_due<'a>(
        &'a self,
        shared: &'a Shared,
        clock: TimeMs,
    ) -> impl Iterator<Item = (&'a KeyName, Option<VersionNumber>)> {
        let until = if self.may_begin_round(clock) {
            clock
        } else {
            clock.min(TimeMs(
                self.destroying.0.saturating_add(DESTRUCTION_ROUND_MS),
            ))
        };
        let due = self.schedule.destructions(until);
        due.filter(move |(name, version)| self.is_held(shared, name, *version) != Some(true))
    }

    /// Whether the destruction is older than a split, so that another site may have cancelled it.
    fn is_held(
        &self,
        shared: &Shared,
        name: &KeyName,
        version: Option<VersionNumber>,
    ) -> Option<bool> {
        let (split, key) = (shared.base.wait_of(name.keyring_str())?, self.get(name)?);
        let version = version.and_then(|it| key.versions.get(it));
        let destruction = version.map_or(&key.info.destruction, |it| &it.destruction);
        Some(destruction.as_ref()?.asked < split.first_record)
    }

    /// A round may also begin if the clock was set back. Otherwise, a clock that was once ahead would delay the next
    /// round.
    fn may_begin_round(&self, clock: TimeMs) -> bool {
        let since = clock.0.checked_sub(self.destroying.0);
        self.short_wait_ms.is_some()
            || since.is_none_or(|since| since >= DESTRUCTION_ROUNDS_APART_MS)
    }

    /// Destroys keys and versions that are due, up to the limit of one tick. Uses the command's own time, because recorded time
    /// may be wrongly ahead, and a destruction cannot be undone.
    pub(super) fn destroy_due(&mut self, shared: &mut Shared, access: &Access, entry: Entry) {
        // A key counts as many times as it has versions. So one tick can exceed its limit by the versions of one key.
        let mut left = TICK_WORK_MAX;
        while left > 0 {
            let Some((name, version)) = self.destructions_due(shared, entry.clock).next() else {
                return;
            };
            let (name, version) = (name.clone(), version);
            if self.may_begin_round(entry.clock) {
                self.destroying = entry.clock;
            }
            let key = self
                .get(&name)
                .filter(|_| shared.has(Feature::ProtectionPeriod));
            let least = key.map_or(1, Key::work_of_change);
            let work = self.destroy(shared, access, entry, &name, version);
            left = left.saturating_sub(work.max(least));
        }
    }

    /// Destroys a whole key or one version. Returns the number of destroyed versions, but at least 1.
    pub(super) fn destroy(
        &mut self,
        shared: &mut Shared,
        access: &Access,
        entry: Entry,
        name: &KeyName,
        version: Option<VersionNumber>,
    ) -> usize {
        let note = self.key_note(access, name, version);
        let (asked, versions) = self.remove_material(shared, entry, name, version);
        let done = Note {
            detail: StateChange {
                asked_by_record: Some(asked.0),
                ..StateChange::new(KeyState::DestroyScheduled, KeyState::Destroyed)
            }
            .into(),
            destruction_revision: entry.revision.0,
            ..note
        };
        shared.record_event(entry, Transition::Destroy.operation(), done);
        versions
    }

    /// The next audit record must say so. Returns the record of the request, and the number of versions.
    pub(super) fn remove_material(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &KeyName,
        version: Option<VersionNumber>,
    ) -> (AuditSequence, usize) {
        let key = self.by_name.get(name).expect("what is scheduled is there");
        let scheduled = match version {
            None => &key.info.destruction,
            Some(number) => {
                &key.versions
                    .get(number)
                    .expect("what is scheduled is there")
                    .destruction
            }
        };
        let asked = scheduled
            .as_ref()
            .map_or(AuditSequence(0), |scheduled| scheduled.asked);
        let destruction = Destruction {
            at: entry.time,
            asked,
            done: Some(Destroyed {
                record: shared.audit.next(),
                revision: entry.revision,
            }),
        };
        let (_, life) = self
            .check_step(name, version, Transition::Destroy)
            .expect("only what can be destroyed waits for its date");
        let (mut count, merges) = (0_usize, shared.has(Feature::Merges));
        self.erase(
            shared,
            (entry, Cause::Destruction),
            (name, version),
            |key, rows| {
                if merges {
                    key.keep_last_lives(version);
                }
                count = key.mark_destroyed(rows, version, life, &destruction);
            },
        );
        (asked, count.max(1))
    }
}

impl Key {
    /// Returns how many versions were not destroyed before.
    pub(super) fn mark_destroyed(
        &mut self,
        rows: &mut Rows,
        version: Option<VersionNumber>,
        life: Life,
        destruction: &Destruction,
    ) -> usize {
        let destruction = || Some(Box::new(destruction.clone()));
        if version.is_none() {
            self.info.set_life(life);
            (self.info.activate_at, self.info.destruction) = (None, destruction());
        }
        let mut count = 0_usize;
        for (number, it) in self.versions.iter_mut() {
            if it.state != KeyState::Destroyed && version.is_none_or(|chosen| chosen == number) {
                it.set_life(life);
                it.destruction = destruction();
                rows.save_version(self.info.id, number, it);
                count = count.saturating_add(1);
            }
        }
        count
    }
}

fn check_unused(
    key: &Key,
    version: Option<VersionNumber>,
    now: TimeMs,
    unused_for_ms: u64,
) -> Result<(), Refusal> {
    let last_use = match version {
        None => key.versions.last_use(),
        Some(number) => key
            .versions
            .get(number)
            .and_then(|version| version.usage.last_use()),
    };
    let Some(ago_ms) = last_use.map(|at| now.0.saturating_sub(at.0)) else {
        return Ok(());
    };
    if ago_ms >= unused_for_ms {
        return Ok(());
    }
    Err(Refusal::RecentlyUsed {
        what: describe_key(&key.info.name, version),
        ago_ms,
        unused_for_ms,
    })
}
