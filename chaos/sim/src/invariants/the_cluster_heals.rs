//! Soon after the last fault, the cluster serves again, and so does each unsealed node (P2).

use super::broken;
use crate::plan::SERVICE_WITHIN;
use crate::world::machine::Machine;
use crate::world::shared::Shared;
use conclave_checker::history::History;
use conclave_checker::invariants::Violation;
use std::time::Duration;

/// The time from the end of the last fault until a write and a use that began later were both answered.
pub(crate) fn healed_after(shared: &Shared, since: Duration) -> Option<Duration> {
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
    let recorder = &shared.recorder;
    let (write, used) = recorder.look(|it| (first(it, true), first(it, false)));
    // A seed may draw no writes, or no uses.
    let last = write.into_iter().chain(used).max()?;
    Some(last.saturating_sub(since))
}

pub(crate) fn check(healed_after: Option<Duration>) -> Option<Violation> {
    let problem = match healed_after {
        Some(after) if after <= SERVICE_WITHIN => return None,
        Some(after) => format!(
            "the cluster served {} ms after the last fault",
            after.as_millis()
        ),
        None => "the cluster did not serve after the last fault".to_owned(),
    };
    Some(broken("the_cluster_heals", "P2", problem))
}

pub(crate) fn check_each_serves(shared: &Shared, members: &[&Machine]) -> Option<Violation> {
    let unserved = shared.unserved.lock();
    let fails = |it: &&Machine| it.is_unsealed() && unserved.contains(&it.id);
    let node = members.iter().copied().find(fails)?.id;
    let problem = format!("node {node} is unsealed, but answers no use, long after the last fault");
    Some(broken("the_cluster_heals", "P2", problem))
}

pub(crate) fn check_hsms_found(shared: &Shared, members: &[&Machine]) -> Option<Violation> {
    let waits = |it: &&Machine| {
        !it.is_damaged()
            && it
                .seal_reason()
                .is_some_and(|why| shared.plan.unseals_itself(&why))
    };
    let node = members.iter().copied().find(waits)?.id;
    let problem = format!(
        "node {node} has KEKs on its token, but is still sealed, long after its HSM came back"
    );
    Some(broken("the_cluster_heals", "P2", problem))
}
