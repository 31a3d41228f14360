//! Long after the last fault, all undamaged nodes are equal (P2, P5).

use super::broken;
use crate::world::machine::Machine;
use conclave_checker::invariants::Violation;
use conclave_raft::Agreement;

/// Every undamaged node has applied all `committed` entries, and knows that its state equals that of the others.
pub(crate) fn check(members: &[&Machine], committed: u64) -> Vec<Violation> {
    let whole = members
        .iter()
        .copied()
        .filter(|machine| !machine.is_damaged());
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
