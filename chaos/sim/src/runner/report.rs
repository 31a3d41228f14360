//! The result of a simulated run, as `simulate` prints it.

use crate::world::machine::Machine;
use conclave_checker::invariants::Violation;
use conclave_core::{AuditOutcome, AuditRecord, AuditSequence};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub seed: u64,
    pub nodes: u64,
    /// Length of the run in simulated time.
    pub simulated_ms: u64,
    /// Calls of all clients.
    pub calls: u64,
    pub acknowledged: u64,
    /// Records of the audit log.
    pub records: u64,
    /// Committed log entries.
    pub entries: u64,
    /// How often each kind of fault took effect.
    pub faults: BTreeMap<String, u64>,
    /// How often each rare state was reached, and how often each kind of call was acknowledged.
    pub seen: BTreeMap<String, u64>,
    /// All that the audit logs show as done.
    pub operations: BTreeSet<String>,
    /// Simulated time from the end of the last fault until a write and a use that began later were both answered.
    pub healed_ms: u64,
    /// Hash of the trace, in hexadecimal.
    pub trace: String,
    /// Hash of the traffic on all connections, in hexadecimal.
    pub wire: String,
    pub violations: Vec<Broken>,
    /// The last lines of the trace, if something was broken.
    pub tail: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Broken {
    pub invariant: String,
    /// P1 to P8 of docs/internals/architecture.md.
    pub promise: String,
    pub detail: String,
}

impl From<Violation> for Broken {
    fn from(it: Violation) -> Self {
        Self {
            invariant: it.invariant.to_owned(),
            promise: it.promise.to_owned(),
            detail: it.detail,
        }
    }
}

/// For [`Report::operations`].
pub(crate) fn operations<'a>(machines: impl IntoIterator<Item = &'a Machine>) -> BTreeSet<String> {
    let logs = machines.into_iter().filter_map(|it| {
        it.replica()?
            .audit_records(AuditSequence(0), usize::MAX)
            .ok()
    });
    let records = logs
        .flatten()
        .filter_map(|(_, leaf)| AuditRecord::decode(leaf.as_slice()).ok());
    records
        .filter(|it| it.outcome() == AuditOutcome::Allowed)
        .map(|it| it.operation)
        .collect()
}

impl Report {
    pub fn is_good(&self) -> bool {
        self.violations.is_empty()
    }

    /// How many faults took effect.
    pub fn fault_count(&self) -> u64 {
        self.faults.values().sum()
    }
}
