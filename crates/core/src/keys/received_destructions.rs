//! What a site notes of the destructions in home's keys, so that it can certify them when it is home itself.

use super::Keys;
use super::destroyed::Destruction;
use super::fields::VersionFields;
use super::key::Key;
use super::sharing::KeyCopy;
use crate::access::Access;
use crate::audit::Note;
use crate::entry::Entry;
use crate::erasure::Cause;
use crate::ids::{AuditSequence, VersionNumber};
use crate::level::{Feature, Level};
use crate::merge::Past;
use crate::names::{KeyName, PrincipalName};
use crate::shared::Shared;
use conclave_record::AuditOperation as Op;
use conclave_record::details::StateChange;

impl Keys {
    /// Writes the records that [`Key::record_destructions`] has named.
    pub(super) fn record_received(
        &self,
        shared: &mut Shared,
        (entry, access): (Entry, &Access),
        name: &KeyName,
        changes: Vec<(Option<VersionNumber>, StateChange)>,
    ) {
        for (version, change) in changes {
            let (detail, note) = (change.into(), self.key_note(access, name, version));
            shared.record_event(entry, Op::ReceiveKey, Note { detail, ..note });
        }
    }

    /// Call this when the destruction is scheduled.
    pub(super) fn note_asker(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        (name, version): (&KeyName, Option<VersionNumber>),
        (asker, is_forced): (Option<&PrincipalName>, bool),
    ) {
        if !shared.has(Feature::Merges) {
            return;
        }
        let asker = asker.cloned().map(Box::new);
        self.update(shared, entry, name, |key, rows| {
            if let Some(past) = key.past_mut(version) {
                past.is_unforced = !is_forced;
            }
            let Some(number) = version else {
                key.info.fields_mut().destruction_asked_by = asker;
                return;
            };
            if let Some(version) = key.versions.get_mut(number) {
                version.later.later.destruction_asked_by = asker;
                rows.save_version(key.info.id, number, version);
            }
        });
    }
}

impl KeyCopy {
    /// The level that a region must have for this copy, beyond that of regions themselves.
    pub(crate) fn since(&self) -> Level {
        let (fields, versions) = (self.info.fields(), self.versions.iter());
        let mut later = versions.map(|(_, version)| &version.later.later);
        if fields.destruction_asked_by.is_some()
            || fields.past != Past::default()
            || later.any(|fields| **fields != VersionFields::default())
        {
            fields.since().max(Feature::Merges.level())
        } else {
            fields.since()
        }
    }
}

impl Key {
    /// Gives each destruction that is new in this copy a record of its own, which says who asked. `changes` are the next audit records.
    /// The first is about the whole key, and the new destructions still name this one.
    pub(super) fn record_destructions(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        changes: &mut Vec<(Option<VersionNumber>, StateChange)>,
    ) {
        if !shared.has(Feature::Merges) {
            return;
        }
        let first = shared.audit.next();
        let is_done_now = |it: &Destruction| it.done.is_some_and(|done| done.record == first);
        let is_new = |it: &Destruction| it.asked == first || is_done_now(it);
        let name_of = |asker: Option<&PrincipalName>| asker.map(ToString::to_string);
        let whole = self.info.destruction.as_deref();
        if let Some((_, change)) = changes.first_mut().filter(|_| whole.is_some_and(is_new)) {
            let asker = self.info.fields().destruction_asked_by.as_deref();
            change.asked_by = name_of(asker).unwrap_or_default();
        }
        let is_key_gone = whole.is_some_and(is_done_now);
        let mut is_any_gone = is_key_gone;
        // The record of a destroyed key stands for its versions, too.
        for (number, version) in self.versions.iter_mut().filter(|_| !is_key_gone) {
            let Some(destruction) = version.destruction.as_deref_mut().filter(|it| is_new(it))
            else {
                continue;
            };
            let known = changes.iter().position(|(it, _)| *it == Some(number));
            let index = known.unwrap_or(changes.len());
            if known.is_none() {
                changes.push((Some(number), StateChange::new(version.state, version.state)));
            }
            if let Some((_, change)) = changes.get_mut(index) {
                let asker = version.later.later.destruction_asked_by.as_deref();
                change.asked_by = name_of(asker).unwrap_or_default();
            }
            let offset = u64::try_from(index).unwrap_or(u64::MAX);
            let record = AuditSequence(first.0.saturating_add(offset));
            if destruction.asked == first {
                destruction.asked = record;
            }
            if let Some(done) = destruction.done.as_mut().filter(|it| it.record == first) {
                (done.record, is_any_gone) = (record, true);
            }
        }
        // Also without material: the nodes may have had an earlier copy, and a certificate needs their word.
        if is_any_gone {
            shared.erasures.begin(entry, Cause::DestructionAtHome);
        }
    }
}
