//! The changes and encryptions of each key. A key's revision here is the newer one of its own and that of its rules.

use conclave_checker::history::{Answer, Asked, History};
use conclave_checker::specs::Spec as _;
use conclave_checker::specs::gated_use::{Event, GatedUse};
use conclave_core::{AuditOperation, AuditRecord, State};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Default)]
pub(super) struct Trace {
    /// With the name of the key, and the request id of a use.
    commits: Vec<(Duration, String, Vec<u8>, Event)>,
    pub(super) recorded: u64,
    revisions: BTreeMap<String, u64>,
    /// By request id: the keys that the request has changed, with their new revisions.
    changed: BTreeMap<Vec<u8>, Vec<(String, u64)>>,
}

impl Trace {
    pub(super) fn note_uses(&mut self, at: Duration, records: &[&AuditRecord]) {
        for it in records
            .iter()
            .filter(|it| it.operation == AuditOperation::Encrypt)
        {
            self.recorded += 1;
            let event = Event::Record {
                id: usize::MAX,
                revision: it.key_revision.max(it.access_revision),
            };
            self.commits
                .push((at, it.key.clone(), it.request_id.clone(), event));
        }
    }

    pub(super) fn note_changes(&mut self, at: Duration, state: &State, records: &[&AuditRecord]) {
        for key in state.keys().list("", None) {
            let (name, of_rules) = (
                key.info.name.as_str(),
                state.access().revision_on(key.info.name.keyring_str()),
            );
            let revision = key.info.revision.max(of_rules).0;
            if self.revisions.get(name) == Some(&revision) {
                continue;
            }
            self.revisions.insert(name.to_owned(), revision);
            let event = Event::Change {
                revision,
                allows: key.info.state.protects(),
            };
            self.commits.push((at, name.to_owned(), Vec::new(), event));
            for record in records.iter().filter(|it| !it.request_id.is_empty()) {
                self.changed
                    .entry(record.request_id.clone())
                    .or_default()
                    .push((name.to_owned(), revision));
            }
        }
    }

    pub(super) fn check(&self, history: &History) -> Result<(), String> {
        let ids: BTreeMap<&[u8], usize> = history
            .calls
            .iter()
            .map(|it| it.request.as_slice())
            .zip(0..)
            .collect();
        // In one step of the simulation, calls begin first and end last.
        let mut events: Vec<((Duration, u8), &str, Event)> = Vec::new();
        for (at, key, request, event) in &self.commits {
            let mut event = *event;
            if let (Event::Record { id, .. }, Some(of_call)) =
                (&mut event, ids.get(request.as_slice()))
            {
                *id = *of_call;
            }
            events.push(((*at, 1), key, event));
        }
        for (id, call) in history.calls.iter().enumerate() {
            let Some(end) = call.acknowledged() else {
                continue;
            };
            if let (Asked::Encrypt { .. }, Some(Answer::Encrypted(given))) =
                (&call.asked, call.answer())
                && let Some(message) = given.first()
            {
                let key = &history.messages[message.0].key;
                events.push(((call.begun.at, 0), key, Event::Begin { id }));
                events.push(((end.at, 2), key, Event::Release { id }));
            }
            for (key, revision) in self.changed.get(&call.request).into_iter().flatten() {
                events.push((
                    (end.at, 2),
                    key,
                    Event::Acknowledge {
                        revision: *revision,
                    },
                ));
            }
        }
        events.sort_by_key(|(time, ..)| *time);
        let mut specs: BTreeMap<&str, GatedUse> = BTreeMap::new();
        events.into_iter().try_for_each(|((at, _), key, event)| {
            let followed = specs.entry(key).or_default().follow(&event);
            followed.map_err(|why| format!("on {key} at {} ms, {why}", at.as_millis()))
        })
    }
}
