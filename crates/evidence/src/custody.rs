//! Follows the custodians and their shares through the log.

use crate::report::Exceptions;
use crate::words;
use conclave_proto::store::v1::AuditRecord;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Custody {
    /// By set of shares.
    thresholds: BTreeMap<String, usize>,
    /// The custodians of each attempt, by its node and its detail.
    attempts: BTreeMap<(u64, String), BTreeSet<String>>,
    /// Each with its record and its time.
    events: Vec<(u64, u64, Event)>,
    pub(crate) fewest_custodians: Option<usize>,
    pub(crate) bad_unseals: Exceptions,
}

enum Event {
    Lost(String),
    /// The custodian has proved their share, so the cluster counts on them again.
    Found(String),
    NewShares,
}

impl Custody {
    /// Takes an allowed record of any time.
    pub(crate) fn change(&mut self, record: &AuditRecord) {
        let (who, detail) = (record.principal.clone(), &record.detail);
        let event = match record.operation.as_str() {
            "InitCustody" | "CompleteHandover" => {
                let threshold = detail.split(' ').next().and_then(|it| it.parse().ok());
                let Some((set, threshold)) = set_of(detail).zip(threshold) else {
                    return;
                };
                // A new software KEK leaves the shares as they are.
                self.thresholds
                    .insert(set.to_owned(), threshold)
                    .is_none()
                    .then_some(Event::NewShares)
            }
            "DeclareCustodianLost" => Some(Event::Lost(detail.clone())),
            "ConfirmShare" => Some(Event::Found(who)),
            "SubmitShare" => {
                self.attempts
                    .entry((record.node_id, detail.clone()))
                    .or_default()
                    .insert(who);
                None
            }
            _ => None,
        };
        self.events
            .extend(event.map(|it| (record.sequence, record.time_ms, it)));
    }

    pub(crate) fn judge_unseal(&mut self, record: &AuditRecord) {
        let shares = self
            .attempts
            .get(&(record.node_id, record.detail.clone()))
            .map_or(0, BTreeSet::len);
        let needed = set_of(&record.detail)
            .and_then(|it| self.thresholds.get(it))
            .copied();
        self.fewest_custodians = Some(self.fewest_custodians.map_or(shares, |it| it.min(shares)));
        if needed.is_none_or(|it| shares < it.max(2)) {
            self.bad_unseals.add(record.sequence, || {
                let needed = needed.map_or_else(
                    || "no record shows the threshold".to_owned(),
                    |it| format!("the threshold is {it}"),
                );
                format!(
                    "node {} was unsealed by {}, and {needed}",
                    record.node_id,
                    words::count(shares, "custodian")
                )
            });
        }
    }

    /// Recorded time was set back to `now`.
    pub(crate) fn correct(&mut self, now: u64) {
        self.events
            .iter_mut()
            .for_each(|(_, time_ms, _)| *time_ms = now.min(*time_ms));
    }

    /// A restore loses the handovers from record `first` on, so the old shares count again.
    pub(crate) fn restore(&mut self, first: u64) {
        self.events
            .retain(|(record, _, event)| *record < first || matches!(event, Event::Lost(_)));
    }

    /// The lost custodians whose shares still count at this time, each with the record that says so.
    pub(crate) fn lost_at(&self, time_ms: u64) -> BTreeMap<&str, u64> {
        let mut lost = BTreeMap::new();
        for (record, _, event) in self.events.iter().filter(|(_, at, _)| *at < time_ms) {
            match event {
                Event::Lost(name) => lost.extend([(name.as_str(), *record)]),
                Event::Found(name) => lost.retain(|it, _| it != name),
                Event::NewShares => lost.clear(),
            }
        }
        lost
    }
}

/// Finds `set …` among the parts of a detail.
fn set_of(detail: &str) -> Option<&str> {
    detail.split(", ").find_map(|it| it.strip_prefix("set "))
}
