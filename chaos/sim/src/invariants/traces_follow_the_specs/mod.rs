//! Turns the committed log into the events of `conclave_checker::specs`, and checks that they keep each rule. So a specification
//! cannot drift away from the code.

mod custody;
mod restore;
mod uses;

pub(crate) use restore::Restores;

use super::broken;
use conclave_checker::history::History;
use conclave_checker::invariants::Violation;
use conclave_core::{AuditOutcome, AuditRecord, State};
use std::time::Duration;

#[derive(Default)]
pub(crate) struct Traces {
    uses: uses::Trace,
    custody: custody::Trace,
    pub(crate) restore: restore::Trace,
}

impl Traces {
    /// `state` is that after the entry. A batch of uses changes no key, rule or custody.
    pub(crate) fn note(
        &mut self,
        (index, at): (u64, Duration),
        state: &State,
        records: &[AuditRecord],
        is_batch: bool,
    ) {
        let records: Vec<_> = records
            .iter()
            .filter(|it| it.outcome() == AuditOutcome::Allowed)
            .collect();
        if is_batch {
            self.uses.note_uses(at, &records);
        } else {
            self.uses.note_changes(at, state, &records);
            self.custody.note(index, state, &records);
            self.restore.note(index, state);
        }
    }

    pub(crate) fn seen(&self) -> [(&'static str, u64); 2] {
        [
            ("use in a trace", self.uses.recorded),
            ("handover in a trace", self.custody.completed),
        ]
    }

    pub(crate) fn check(&self, history: &History) -> Vec<Violation> {
        let problems = [
            ("P1", self.uses.check(history).err()),
            ("P3, P8", self.custody.problem.clone()),
        ];
        let violation = |(promise, problem): (_, Option<String>)| {
            Some(broken("traces_follow_the_specs", promise, problem?))
        };
        problems.into_iter().filter_map(violation).collect()
    }
}
