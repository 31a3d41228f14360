//! Counts what a run with one cluster has done and reached, for its report.

use super::cluster::Run;
use super::report::Report;
use crate::plan::Disks;
use conclave_checker::history::{Answer, History};
use conclave_checker::invariants::Violation;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

impl Run {
    pub(super) fn report(&self, at: Duration, violations: Vec<Violation>) -> Report {
        let (_, wire) = self.shared.wires.digest();
        for violation in &violations {
            self.shared
                .trace
                .line(at, &format!("VIOLATION {violation}"));
        }
        let (calls, acknowledged, by_kind) = self.shared.recorder.look(count_calls);
        let faults = self.nemesis.counts().iter();
        Report {
            seed: self.plan.seed,
            nodes: self.plan.founders,
            simulated_ms: u64::try_from(at.as_millis()).unwrap_or(u64::MAX),
            calls,
            acknowledged,
            records: self
                .watch
                .ledger
                .entries
                .last()
                .map_or(0, |it| it.audit.size()),
            entries: self.watch.ledger.count(),
            faults: faults
                .map(|(kind, count)| ((*kind).to_owned(), *count))
                .collect(),
            seen: self.seen(by_kind),
            operations: self.operations.clone(),
            healed_ms: self
                .healed_after()
                .map_or(0, |it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX)),
            trace: hex::encode(self.shared.trace.digest()),
            wire: hex::encode(wire),
            tail: if violations.is_empty() {
                Vec::new()
            } else {
                self.shared.trace.tail()
            },
            violations: violations.into_iter().map(Into::into).collect(),
        }
    }

    fn seen(&self, by_kind: BTreeMap<String, u64>) -> BTreeMap<String, u64> {
        let mut seen = by_kind;
        let parts = [
            &self.watch.seen,
            &self.watch.ledger.seen,
            &self.shared.seen(),
        ];
        for (what, count) in parts.into_iter().flatten() {
            *seen.entry((*what).to_owned()).or_default() += count;
        }
        let clients = ["client with a stream", "client with single calls"];
        for (what, count) in clients.into_iter().zip(&*self.shared.clients) {
            seen.insert(what.to_owned(), count.load(Ordering::Relaxed));
        }
        if self.plan.disks == Disks::RocksDb {
            seen.insert("run on RocksDB".to_owned(), 1);
        }
        let leaps = u64::try_from(self.shared.fast_forward.done().len()).unwrap_or(0);
        seen.insert(
            "removed node stopped".to_owned(),
            self.shared
                .machines
                .iter()
                .map(|it| u64::from(it.is_dismissed()))
                .sum(),
        );
        let in_traces = self.watch.ledger.traces.seen();
        seen.extend(in_traces.map(|(what, count)| (what.to_owned(), count)));
        let refusals = self.shared.disk_refusals.load(Ordering::Relaxed);
        seen.insert("call refused for a nearly full disk".to_owned(), refusals);
        seen.insert("leap of all clocks".to_owned(), leaps);
        let on_wires = self.shared.wires.seen();
        seen.extend(on_wires.map(|(what, count)| (what.to_owned(), count)));
        seen.insert(
            "lie of a peer refused".to_owned(),
            self.shared.forgeries.refused(),
        );
        seen.insert(
            "write lost with the power".to_owned(),
            self.nemesis.lost_writes(),
        );
        seen
    }
}

/// The name under which the report counts a refusal that the simulator must reach.
fn special(reason: &str) -> Option<&'static str> {
    match reason {
        "KEY_COMPROMISED" => Some("call refused for what is compromised"),
        "KEY_PURPOSE" => Some("call refused for what the key is for"),
        "MAC_INVALID" | "SIGNATURE_INVALID" => Some("call refused for what was changed"),
        _ => None,
    }
}

/// The number of all calls and of the acknowledged ones, and the counts by operation and outcome.
fn count_calls(history: &History) -> (u64, u64, BTreeMap<String, u64>) {
    let mut by_kind: BTreeMap<String, u64> = BTreeMap::new();
    let mut acknowledged = 0;
    for call in &history.calls {
        let name = call.asked.operation().unwrap_or("a read");
        if let Some((_, Answer::Refused(reason))) = &call.ended
            && let Some(what) = special(reason)
        {
            *by_kind.entry(what.to_owned()).or_default() += 1;
        }
        let what = match &call.ended {
            Some(_) if call.acknowledged().is_some() => {
                acknowledged += 1;
                format!("call {name}")
            }
            Some((_, Answer::Refused(_))) => "call refused".to_owned(),
            _ => "call unknown".to_owned(),
        };
        *by_kind.entry(what).or_default() += 1;
    }
    let repeats = u64::try_from(history.repeats.len()).unwrap_or(0);
    by_kind.insert("call repeated".to_owned(), repeats);
    (
        u64::try_from(history.calls.len()).unwrap_or(0),
        acknowledged,
        by_kind,
    )
}
