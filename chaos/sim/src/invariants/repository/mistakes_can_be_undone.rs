//! A mistake within the promised time can be undone, unless custodians have knowingly ended that by discarding their shares (P8). What a
//! restore could bring back at the moment of the mistake, it can bring back as long as nobody but the jobs has taken files away.

use super::View;
use crate::invariants::broken;
use crate::world::folders::{identity_of, unseal};
use crate::world::store::Restored;
use anyhow::{Result, ensure};
use conclave_checker::invariants::Violation;
use conclave_core::{AuditRecord, DataKeyId, KeyId, State, TimeMs, VersionNumber};
use std::time::Duration;

/// Each takes a restore whenever a file is gone.
const WATCHED_MAX: usize = 4;
/// The names of backups have whole seconds.
const ROUNDING_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct MistakesCanBeUndone {
    /// How many of the ledger's mistakes were considered.
    considered: usize,
    watched: Vec<Mistake>,
}

struct Mistake {
    record: AuditRecord,
    /// What a restore brought back at first.
    versions: Vec<VersionNumber>,
    data_key: Option<DataKeyId>,
    /// Whether the repository has had the record itself. `--until` refuses a record that it does not find.
    is_saved: bool,
    /// The store's losses and removals at the last restore.
    judged_at: (u64, u64),
    /// Whether the last restore took a backup of another incarnation. That hides a loss of the cluster's own until it takes the
    /// repository back.
    is_borrowed: bool,
    has_hidden_loss: bool,
}

impl MistakesCanBeUndone {
    /// Begins to watch the new mistakes that can be undone now. A key that no backup had yet cannot come back.
    pub(super) fn note_new(&mut self, view: &mut View<'_>) {
        let new = &view.ledger.mistakes[self.considered..];
        self.considered += new.len();
        let room = WATCHED_MAX - self.watched.len();
        let undoable = new.iter().take(room);
        (self.watched).extend(undoable.filter_map(|record| Mistake::new(view, record)));
    }

    pub(super) fn check(&mut self, view: &mut View<'_>) -> Result<(), Violation> {
        let (state, schedule) = (view.ledger.committed(), &view.shared.schedule);
        let time = view.shared.times.lock().greatest.max(state.time());
        let now = (view.store.losses, view.store.removals);
        for mut mistake in std::mem::take(&mut self.watched) {
            (mistake.versions).retain(|number| {
                let destroyed = destruction(state, &mistake.record, *number);
                let grace = destroyed.zip(schedule.erase_after);
                grace.is_none_or(|((at, _), grace)| is_within(time, at, grace))
            });
            let made_at = TimeMs(mistake.record.time_ms);
            if !is_within(time, made_at, schedule.undo_time()) || mistake.is_empty() {
                continue;
            }
            let before = std::mem::replace(&mut mistake.judged_at, now);
            if before == now {
                self.watched.push(mistake);
                continue;
            }
            let has_lost = before.0 != now.0 || mistake.has_hidden_loss;
            match mistake.undo(view) {
                Ok(true) => {
                    view.shared.count("mistake undone");
                    mistake.has_hidden_loss = mistake.is_borrowed && has_lost;
                    self.watched.push(mistake);
                }
                Ok(false) => view.shared.count("undo ended by the custodians"),
                Err(_) if has_lost => view.shared.count("undo ended by the store"),
                Err(why) => {
                    let AuditRecord {
                        sequence,
                        operation,
                        key,
                        ..
                    } = &mistake.record;
                    let age_ms = time.0 - made_at.0;
                    let detail = format!(
                        "{operation} of {key}, record {sequence}, is {age_ms} ms old, and {why:#}"
                    );
                    return Err(broken("mistakes_can_be_undone", "P8", detail));
                }
            }
        }
        Ok(())
    }
}

impl Mistake {
    fn new(view: &mut View<'_>, record: &AuditRecord) -> Option<Self> {
        let state = view.ledger.committed();
        let restored = restore(view, record).ok().flatten()?;
        // The backup of a restored copy is another history. It does not show what the cluster's own backups can bring back.
        if is_later_incarnation(restored.replay.state(), state) {
            return None;
        }
        let keys = restored.replay.state().keys();
        let key = keys.by_id(KeyId::from_slice(&record.key_id)?)?;
        let data_key = DataKeyId::from_slice(&record.data_key_id);
        // The restore repeats what came before the mistake, as soon as these records are saved.
        let is_meant = |number: &VersionNumber| {
            let destroyed = destruction(state, record, *number);
            (record.version == 0 || record.version == number.0)
                && destroyed.is_none_or(|(_, sequence)| sequence >= record.sequence)
                && data_key.is_none()
                && key.info.fields().loan.is_none()
        };
        let versions = key.versions.iter();
        let versions = versions.filter_map(|(number, it)| it.wrapped.as_ref().map(|_| number));
        let mistake = Self {
            record: record.clone(),
            versions: versions.filter(is_meant).collect(),
            data_key: data_key.filter(|id| keys.data_key(*id).is_some()),
            is_saved: false,
            is_borrowed: false,
            has_hidden_loss: false,
            judged_at: (view.store.losses, view.store.removals),
        };
        (!mistake.is_empty()).then_some(mistake)
    }

    fn is_empty(&self) -> bool {
        self.versions.is_empty() && self.data_key.is_none()
    }

    /// Returns false if the custodians have discarded the shares.
    fn undo(&mut self, view: &mut View<'_>) -> Result<bool> {
        let Some(Restored { replay, file, .. }) = restore(view, &self.record)? else {
            return Ok(false);
        };
        let is_saved = replay.size() > self.record.sequence;
        ensure!(
            is_saved || !self.is_saved,
            "the records after {file} no longer reach it"
        );
        self.is_saved = is_saved;
        self.is_borrowed = is_later_incarnation(replay.state(), view.ledger.committed());
        let keys = replay.state().keys();
        let key = KeyId::from_slice(&self.record.key_id).and_then(|id| keys.by_id(id));
        for number in &self.versions {
            let version = key.and_then(|key| key.versions.get(*number));
            let has_material = version.is_some_and(|version| version.wrapped.is_some());
            ensure!(has_material, "a restore of {file} lacks version {number}");
        }
        let has_data_key = self.data_key.is_none_or(|id| keys.data_key(id).is_some());
        ensure!(has_data_key, "a restore of {file} lacks the data key");
        Ok(true)
    }
}

/// Goes back to just before the record. `None` if the repository would do, but too few custodians still have its shares.
fn restore(view: &mut View<'_>, record: &AuditRecord) -> Result<Option<Restored>> {
    let (folders, state) = (&view.shared.folders, view.ledger.committed());
    let mut with = |identity| {
        let until = Some(record.sequence);
        (view.shelf).restore(&view.store.volume, (state, identity), until)
    };
    let held = folders.held();
    match with(identity_of(&held)) {
        Ok(restored) => Ok(unseal(&held, &restored.custody).then_some(restored)),
        Err(why) if unseal(&held, &with(folders.identity_in_safe())?.custody) => Err(why),
        Err(_) => Ok(None),
    }
}

/// A restore gives its nodes ids above all earlier ones.
fn is_later_incarnation(restored: &State, cluster: &State) -> bool {
    restored.members().seats().keys().min() > cluster.members().seats().keys().max()
}

/// When this version of the record's key was destroyed, and by which record.
fn destruction(
    state: &State,
    record: &AuditRecord,
    number: VersionNumber,
) -> Option<(TimeMs, u64)> {
    let key = state.keys().by_id(KeyId::from_slice(&record.key_id)?)?;
    let destruction = key.versions.get(number)?.destruction.as_ref()?;
    Some((destruction.at, destruction.done?.record.0))
}

fn is_within(now: TimeMs, since: TimeMs, time: Duration) -> bool {
    u128::from(now.0 + ROUNDING_MS) < u128::from(since.0) + time.as_millis()
}
