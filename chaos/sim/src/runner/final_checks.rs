//! The final checks of a run, after its last step.

use super::machine::Machine;
use super::plan::SERVICE_WITHIN;
use super::report::operations;
use super::run::{Run, right_time};
use super::{lender, scratch};
use crate::invariants::{
    broken, destroyed_is_erased, keys_survive_handovers, loans_come_to_an_end,
    members_change_safely, rewraps_come_to_an_end,
};
use anyhow::Context as _;
use conclave_checker::evidence::{Evidence, Leaf};
use conclave_checker::history::History;
use conclave_checker::invariants::{Violation, judge_evidence};
use conclave_core::AuditSequence;
use conclave_raft::Agreement;

use std::time::Duration;

impl Run {
    pub(super) fn settle(&mut self, at: Duration) -> Vec<Violation> {
        let mut secrets = self.desk.secrets();
        secrets.push(("lent material", lender::MATERIAL.to_vec()));
        let last = self.watch.look_last(at, &self.machines, &secrets);
        let mut violations: Vec<Violation> = last.err().into_iter().collect();
        violations.extend(self.check_healed());
        violations.extend(self.check_each_serves());
        violations.extend(self.check_hsms_found());
        violations.extend(self.check_equal());
        violations.extend(self.check_erased());
        violations.extend(self.check_level());
        violations.extend(self.check_members().err());
        if !self.members().any(Machine::is_damaged) {
            violations
                .extend(keys_survive_handovers::check_ended(self.watch.ledger.committed()).err());
        }
        let committed = self.watch.ledger.committed();
        let now = right_time(at + self.ahead(at.saturating_sub(SERVICE_WITHIN)));
        violations.extend(loans_come_to_an_end::check(committed, now).err());
        if self.has_epilogue {
            violations.extend(rewraps_come_to_an_end::check(committed).err());
        }
        self.operations = operations(self.members());
        match self.evidence() {
            Ok(evidence) => {
                violations.extend(judge_evidence(&evidence));
                violations.extend(self.watch.ledger.traces.check(&evidence.history));
            }
            Err(error) => violations.push(broken("log_is_in_order", "P5", error.to_string())),
        }
        violations
    }

    /// The machines of the present members.
    pub(super) fn members(&self) -> impl Iterator<Item = &Machine> {
        let members = self.watch.ledger.committed().members();
        self.machines
            .iter()
            .filter(|it| it.node().is_some_and(|id| !members.is_removed(id)))
    }

    fn check_members(&self) -> Result<(), Violation> {
        let damaged: Vec<_> = self
            .members()
            .filter(|it| it.is_damaged())
            .map(Machine::node_id)
            .collect();
        let leads = super::watch::leader(&self.machines);
        let leader = self.machines.iter().find(|it| Some(it.id) == leads);
        members_change_safely::check_settled(
            self.watch.ledger.committed().members(),
            leader.map(Machine::node_id),
            &damaged,
        )
    }

    /// The time from the end of the last fault until a write and a use that began later were both answered.
    pub(super) fn healed_after(&self) -> Option<Duration> {
        let since = self.healing_since?;
        let first = |history: &History, is_write: bool| {
            let done = history.calls.iter().filter(|call| {
                call.begun.at >= since
                    && call.asked.operation().is_some()
                    && call.asked.is_write() == is_write
            });
            done.filter(|call| call.is_settled())
                .filter_map(|call| call.ended.as_ref())
                .map(|(moment, _)| moment.at)
                .min()
        };
        let recorder = &self.shared.recorder;
        let (write, used) = recorder.look(|it| (first(it, true), first(it, false)));
        // A seed may draw no writes, or no uses.
        let last = write.into_iter().chain(used).max()?;
        Some(last.saturating_sub(since))
    }

    fn check_healed(&self) -> Option<Violation> {
        let problem = match self.healed_after() {
            Some(after) if after <= SERVICE_WITHIN => return None,
            Some(after) => format!(
                "the cluster served {} ms after the last fault",
                after.as_millis()
            ),
            None => "the cluster did not serve after the last fault".to_owned(),
        };
        Some(broken("the_cluster_heals", "P2", problem))
    }

    fn check_each_serves(&self) -> Option<Violation> {
        let unserved = self.shared.unserved.lock();
        let fails = |it: &&Machine| it.is_unsealed() && unserved.contains(&it.id);
        let node = self.members().find(fails)?.id;
        let problem =
            format!("node {node} is unsealed, but answers no use, long after the last fault");
        Some(broken("the_cluster_heals", "P2", problem))
    }

    fn check_hsms_found(&self) -> Option<Violation> {
        let waits = |it: &&Machine| {
            !it.is_damaged()
                && it
                    .seal_reason()
                    .is_some_and(|why| self.shared.plan.unseals_itself(&why))
        };
        let node = self.members().find(waits)?.id;
        let problem = format!(
            "node {node} has KEKs on its token, but is still sealed, long after its HSM came back"
        );
        Some(broken("the_cluster_heals", "P2", problem))
    }

    /// Every undamaged node has applied the whole log, and knows that its state equals that of the others.
    fn check_equal(&self) -> Vec<Violation> {
        let committed = self.watch.ledger.count();
        let whole = self.members().filter(|machine| !machine.is_damaged());
        let problem = |machine: &Machine| match machine.applied() {
            Some(applied) if applied.0 + 1 >= committed => {
                let agreement = machine.replica()?.agreement();
                (agreement != Agreement::Confirmed).then(|| {
                    format!(
                        "node {} does not know that its state is that of the others: {agreement:?}",
                        machine.id
                    )
                })
            }
            Some(applied) => Some(format!(
                "node {} has applied up to {applied} of {committed} entries, long after the last fault",
                machine.id
            )),
            None => {
                let fault = machine.refused().or_else(|| {
                    let context = machine.context()?;
                    context.replica.get().err().map(|error| error.to_string())
                });
                Some(format!(
                    "node {} takes no part, long after the last fault: {}",
                    machine.id,
                    fault.unwrap_or_else(|| "it does not run".to_owned())
                ))
            }
        };
        whole
            .filter_map(problem)
            .map(|detail| broken("the_cluster_converges", "P2, P5", detail))
            .collect()
    }

    /// After all nodes were upgraded, the administrator could raise the level. A node that is lost for good prevents this.
    fn check_level(&self) -> Option<Violation> {
        let is_possible =
            !self.plan.upgrades.is_empty() && !self.members().any(Machine::is_damaged);
        let level = self.watch.ledger.committed().level();
        (is_possible && level != self.plan.old_level.next()).then(|| {
            let problem = format!("the cluster is still at level {level} after all upgrades");
            broken("the_level_rises", "P8", problem)
        })
    }

    /// Every undamaged node has erased what was destroyed.
    fn check_erased(&self) -> Vec<Violation> {
        let whole = self.members().filter(|machine| !machine.is_damaged());
        let erased = whole.filter_map(|machine| {
            let beneath = self.scratch.as_ref().map(|it| it.node(machine.id));
            let find = |blob: &[u8]| {
                let modelled = machine.disk.find(blob);
                modelled.or_else(|| scratch::find(beneath.as_ref()?, blob))
            };
            let replica = machine.replica()?;
            let (node, ledger) = (machine.node_id().0, &self.watch.ledger);
            let (materials, forgotten) = (&ledger.materials, &ledger.forgotten);
            replica
                .with_state(|state| {
                    destroyed_is_erased::check(node, state, materials, find)?;
                    destroyed_is_erased::check_forgotten(node, state, forgotten, find)
                })
                .err()
        });
        erased.collect()
    }

    /// The clients' history, and the audit log of the undamaged node that has applied the most.
    fn evidence(&self) -> anyhow::Result<Evidence> {
        let whole = self.members().filter(|machine| !machine.is_damaged());
        let best = whole.max_by_key(|machine| machine.applied());
        let best = best
            .and_then(Machine::replica)
            .context("no node takes part")?;
        let records = best.audit_records(AuditSequence(0), usize::MAX)?;
        let mut applied = self.watch.ledger.entries.iter().peekable();
        let mut leaves = Vec::new();
        for (sequence, (_, bytes)) in (0_u64..).zip(records) {
            while applied
                .peek()
                .is_some_and(|entry| entry.audit.size() <= sequence)
            {
                applied.next();
            }
            let at = applied.peek().map(|entry| entry.applied);
            leaves.push(Leaf::read(bytes, at)?);
        }
        Ok(Evidence {
            history: self.shared.recorder.history(),
            leaves,
            admins: vec!["admin".to_owned()],
            threshold: self.plan.custodians.1,
        })
    }
}
