//! The outcomes of attempts, their counts, and the counts that an attack must reach.

use conclave_harness::Refusal;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tonic::Status;

/// Outcomes of attempts. Other outcomes are the reasons of refusals, or gRPC's codes.
pub(crate) const DONE: &str = "done";
/// A connection or a stream on which the node waits.
pub(crate) const OPEN: &str = "open";
/// An answer that the node has ready and that nobody reads.
pub(crate) const UNREAD: &str = "unread";
pub(crate) const PERMISSION_DENIED: &str = "PERMISSION_DENIED";
pub(crate) const NO_ANSWER: &str = "no answer";
/// The outcome of a request that a door has refused because of its proof.
pub(crate) const NOT_PROVED: &str = "not proved";
/// The outcome of a request that a door has refused because of its length.
pub(crate) const TOO_LONG: &str = "413";
/// The outcome of a request to Vault's door that does not fit into its caller's share of memory.
pub(crate) const OVERLOADED: &str = "429";

/// What an attack must reach to count as one. The attacker goes on until then, even if the machine is slow.
#[derive(Clone, Copy)]
pub(crate) struct Goal {
    /// How many attempts there must be.
    pub(crate) attempts: u64,
    /// The outcome that some of them must have.
    pub(crate) outcome: &'static str,
    /// How many attempts must have this outcome.
    pub(crate) times: u64,
}

/// What an attacker counted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Tally {
    /// How often connections, calls or frames ended in each way.
    pub outcomes: BTreeMap<String, u64>,
    /// How often the attacker was wrongly let in or served, by what it did.
    pub let_in: BTreeMap<String, u64>,
}

impl Tally {
    pub fn attempts(&self) -> u64 {
        self.outcomes.values().chain(self.let_in.values()).sum()
    }

    /// What is missing for the attack to count as one.
    pub(crate) fn lacks(&self, goal: Goal) -> Option<String> {
        let times = self.outcomes.get(goal.outcome).copied().unwrap_or(0);
        let is_one = self.attempts() >= goal.attempts && times >= goal.times;
        (!is_one).then(|| {
            format!(
                "did not attack: it takes {} attempts, {} of them with the outcome {:?}, and there were {:?}",
                goal.attempts, goal.times, goal.outcome, self.outcomes
            )
        })
    }
}

pub(crate) fn outcome<T>(answer: &Result<T, Status>) -> String {
    match answer.as_ref().map_err(Refusal::from) {
        Ok(_) => DONE.to_owned(),
        Err(refusal) if refusal.reason.is_empty() => format!("{:?}", refusal.code),
        Err(refusal) => refusal.reason,
    }
}
