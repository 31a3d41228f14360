//! The verdicts on use records. For each key, a verdict compares two revisions: the key's, and that of the access rules. It also
//! checks the time and the quotas, if rules depend on them.

use super::use_records::UseRecords;
use super::{Demand, State};
use crate::access::{Alerts, Charged};
use crate::entry::Entry;
use crate::ids::{KeyId, Revision, VersionNumber};
use crate::keys::{DataKey, DataKeyUse, NewDataKey, Usage, is_wrapped_data_key};
use crate::level::Feature;
use crate::limits::TEXT_BYTES_MAX;
use crate::outcome::Outcome;
use crate::places::Recipient;
use crate::refusal::UseRefusal;
use crate::uses::{Operation, Recall, UseBatch, UseRecord, UsedKey};
use std::collections::BTreeMap;
use std::ops::Range;

/// What a batch has changed. Each version's usage and each meter is saved once for the whole batch.
#[derive(Default)]
struct Counted {
    used: BTreeMap<(KeyId, VersionNumber), Usage>,
    charged: Charged,
}

impl State {
    pub(super) fn is_sound_batch(batch: &UseBatch) -> bool {
        let is_sound = |record: &UseRecord| {
            record.source.len() <= TEXT_BYTES_MAX && Self::is_registrable(record)
        };
        batch.is_well_formed() && batch.patterns().iter().all(is_sound)
    }

    /// Only a sound batch has `records`.
    pub(super) fn record_uses(
        &mut self,
        entry: Entry,
        mut batch: UseBatch,
        records: Option<UseRecords>,
    ) -> Outcome {
        let Some(records) = records.filter(|_| !self.members.is_removed(entry.node)) else {
            return Outcome::BatchRefused;
        };
        let (id, digest) = (batch.id, records.digest);
        match self.batches.recall(entry.node, id, digest) {
            Recall::New => {}
            Recall::Known(verdicts) => return Outcome::Verdicts(verdicts.to_vec()),
            Recall::Refused => return Outcome::BatchRefused,
        }
        let judged = self.judge_all(entry, &mut batch);
        let verdicts = self.add_use_records(entry, &mut batch, judged, records);
        self.batches
            .remember(&mut self.shared, entry.node, id, digest, &verdicts);
        Outcome::Verdicts(verdicts)
    }

    /// `None` for each use that must be decided again.
    fn judge_all(&mut self, entry: Entry, batch: &mut UseBatch) -> Vec<Option<Alerts>> {
        let (mut counted, mut judged) = (Counted::default(), Vec::with_capacity(batch.len()));
        let mut last = None;
        while judged.len() < batch.len() {
            let call = batch.call_from(judged.len());
            let fits = self.fits_as_a_whole(batch, call.clone());
            batch.visit(call, |record, pattern| {
                // Uses of one pattern differ only in their requests and contexts. Only an export depends on its context, and only a
                // registration changes what a later verdict reads.
                let is_alike =
                    record.data_key.is_none() && record.operation != Operation::ExportKey;
                let is_current = match last {
                    Some((known, is_current)) if known == pattern && is_alike => is_current,
                    Some(_) | None => self.is_decision_current(record),
                };
                last = Some((pattern, is_current));
                judged.push(match record.refusal {
                    Some(_) => is_current.then(Alerts::new),
                    None if is_current && fits => self.count(entry, record, &mut counted),
                    None => None,
                });
            });
        }
        for ((key, number), usage) in counted.used {
            self.shared.rows.save_usage(key, number, usage);
        }
        self.meters.save(&mut self.shared.rows, &counted.charged);
        judged
    }

    /// Whether the records of one call fit into their quotas together. Another call may have been faster since the node looked.
    fn fits_as_a_whole(&self, batch: &mut UseBatch, call: Range<usize>) -> bool {
        if call.len() < 2 || !self.has(Feature::CreationQuotas) {
            return true;
        }
        let (mut demand, mut caller) = (Demand::default(), None);
        batch.visit(call, |record, _| {
            if record.refusal.is_none() {
                self.add_use(&mut demand, record);
                caller.get_or_insert_with(|| record.principal.clone());
            }
        });
        caller.is_none_or(|caller| self.check_demand(&caller, &demand, || self.time).is_ok())
    }

    pub fn is_decision_current(&self, record: &UseRecord) -> bool {
        // A login and the end of an hour change no revision. An item that failed says nothing about its caller.
        let call = self.call(&record.principal, &record.authentication, &record.source);
        let says_ended = record.refusal == Some(UseRefusal::AuthenticationEnded);
        if record.refusal.is_none_or(UseRefusal::is_denial)
            && call.standing.check().is_err() != says_ended
        {
            return false;
        }
        if record.key.is_none() {
            // A use without a key depends on the rules of many keyrings, so it is decided again here.
            let is_allowed = self
                .access
                .decide_anywhere(&call, record.operation.act())
                .is_ok();
            return is_allowed == record.refusal.is_none();
        }
        let mut keys = record.key.iter().chain(&record.destination);
        keys.all(|key| self.is_current(key))
            && self.is_data_key_current(record)
            && (record.refusal.is_some() || self.is_use_approved(record))
            && record
                .holds
                .as_ref()
                .is_none_or(|it| it.contains(&self.time))
    }

    /// Counts a use that has succeeded. Counts nothing, and returns `None`, if the use does not fit into all its quotas.
    fn count(&mut self, entry: Entry, record: &UseRecord, counted: &mut Counted) -> Option<Alerts> {
        let (limits, items) = (self.limits_on(record), record.count.into());
        let by = (&record.principal, items);
        let alerts = (self.meters).charge(entry, limits, by, &mut counted.charged)?;
        let keys = record.key.iter().chain(&record.destination);
        for key in keys.filter(|key| key.id.is_some()) {
            let (name, number) = (key.name.as_str(), key.version.unwrap_or_default());
            let usage = self.keys.count_use(name, number, record.count, entry.time);
            (counted.used).extend(usage.map(|(id, usage)| ((id, number), usage)));
        }
        if let (Some(target), Some(key)) = (&record.later.target, &record.key) {
            let version = key.version.unwrap_or_default();
            (self.clouds).note_export(&mut self.shared, target, &key.name, version);
        }
        if record.operation == Operation::ExportKey {
            self.note_export(entry, record);
        }
        if let Some(DataKeyUse::Register(new)) = record.data_key.as_deref() {
            self.register(entry, record, new);
        }
        Some(alerts)
    }

    fn note_export(&mut self, entry: Entry, record: &UseRecord) {
        let exported = record.key.as_ref().and_then(|it| it.id.zip(it.version));
        let caller = || Recipient::Principal(record.principal.clone());
        let to = record.later.target.clone().map(Recipient::Cloud);
        if let Some(exported) = exported {
            self.shared
                .note_export(exported, to.unwrap_or_else(caller), entry.time);
        }
    }

    fn is_current(&self, used: &UsedKey) -> bool {
        let rules = self.access.revision_on(used.name.keyring_str());
        used.revision == self.keys.revision_of(&used.name) && used.access_revision == rules
    }

    /// Whether the decision about the record's data key is still right.
    fn is_data_key_current(&self, record: &UseRecord) -> bool {
        match record.data_key.as_deref() {
            None => true,
            Some(DataKeyUse::Register(new)) => {
                let has_room = |key: &UsedKey| {
                    let is_free = |id| self.keys.check_unique_labels(id, &new.labels).is_ok();
                    self.check_room_for_data_key(&key.name).is_ok()
                        && (new.later.life.is_none() || key.id.is_some_and(is_free))
                };
                record.refusal.is_some()
                    || (self.keys.data_key(new.id).is_none()
                        && self.shared.erasures.spent.get(new.id).is_none()
                        && record.key.as_ref().is_some_and(has_room))
            }
            Some(DataKeyUse::Of { id, revision }) => {
                let found = self.keys.data_key(*id);
                // A successful use stays right if the data key was re-wrapped meanwhile. A refusal does not.
                let refused_for = record.refusal.and(record.key.as_ref());
                let same_version =
                    |it: &DataKey| refused_for.is_none_or(|key| key.version == Some(it.version));
                found.map_or(Revision(0), |it| it.revision) == *revision
                    && found.is_none_or(same_version)
            }
        }
    }

    /// Whether the record may register its data key. Also true if the record registers none.
    fn is_registrable(record: &UseRecord) -> bool {
        let Some(DataKeyUse::Register(new)) = record.data_key.as_deref() else {
            return true;
        };
        let key = record.key.as_ref();
        let named = key.is_some_and(|key| key.id.is_some() && key.version.is_some());
        is_wrapped_data_key(&new.wrapped) && (named || record.refusal.is_some())
    }

    fn register(&mut self, entry: Entry, record: &UseRecord, new: &NewDataKey) {
        let key = record.key.as_ref();
        let (Some(key), Some(version)) =
            (key.and_then(|key| key.id), key.and_then(|key| key.version))
        else {
            return;
        };
        let data_key = DataKey {
            key,
            version,
            wrapped: new.wrapped.clone(),
            context: record.context.clone(),
            labels: new.labels.clone(),
            created_at: entry.time,
            revision: entry.revision,
            later: new.later.clone(),
        };
        self.keys.put_data_key(&mut self.shared, new.id, data_key);
    }
}
