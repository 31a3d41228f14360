//! What must hold whatever happens to the cluster, one file per property. Each file names the promise that it guards
//! and its source.
//!
//! [`OUTSIDE`] is judged on [`Evidence`]: the clients' history and the audit log, of simulated and real clusters. The
//! simulator has further properties, which look into its nodes at every step.

mod acknowledged_after_commit;
mod acknowledged_is_recorded;
pub mod approvals_are_given;
mod histories_linearize;
mod keys_wait_for_custodians;
mod log_is_in_order;
mod messages_open_as_encrypted;
mod nothing_was_done;
mod proofs_verify;
mod reads_are_linearizable;
mod refusals_are_right;
mod repeats_are_answered_alike;
mod requests_take_effect_once;
mod roots_are_of_the_leaves;
mod rules_hold_in_place;
mod secrets_are_alike;
mod unseals_take_a_quorum;
mod versions_are_given_once;

use crate::evidence::Evidence;
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the property, which is also the name of its file.
    pub invariant: &'static str,
    /// P1 to P7 of docs/internals/architecture.md.
    pub promise: &'static str,
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}): {}", self.invariant, self.promise, self.detail)
    }
}

pub struct Invariant {
    /// The name of the property's file.
    pub name: &'static str,
    /// The promises of docs/internals/architecture.md that the property guards.
    pub promise: &'static str,
    /// Returns a description of each violation.
    pub check: fn(&Evidence) -> Vec<String>,
}

pub const OUTSIDE: [Invariant; 18] = [
    acknowledged_after_commit::INVARIANT,
    acknowledged_is_recorded::INVARIANT,
    approvals_are_given::INVARIANT,
    histories_linearize::INVARIANT,
    keys_wait_for_custodians::INVARIANT,
    log_is_in_order::INVARIANT,
    messages_open_as_encrypted::INVARIANT,
    nothing_was_done::INVARIANT,
    proofs_verify::INVARIANT,
    reads_are_linearizable::INVARIANT,
    refusals_are_right::INVARIANT,
    repeats_are_answered_alike::INVARIANT,
    requests_take_effect_once::INVARIANT,
    roots_are_of_the_leaves::INVARIANT,
    rules_hold_in_place::INVARIANT,
    secrets_are_alike::INVARIANT,
    unseals_take_a_quorum::INVARIANT,
    versions_are_given_once::INVARIANT,
];

pub fn judge_evidence(evidence: &Evidence) -> Vec<Violation> {
    let of = |it: &Invariant| {
        let (invariant, promise) = (it.name, it.promise);
        (it.check)(evidence)
            .into_iter()
            .map(move |detail| Violation {
                invariant,
                promise,
                detail,
            })
    };
    OUTSIDE.iter().flat_map(of).collect()
}
