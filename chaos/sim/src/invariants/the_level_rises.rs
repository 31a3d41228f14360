//! An upgrade ends with the next feature level (P8).

use super::broken;
use crate::plan::Plan;
use crate::world::machine::Machine;
use conclave_checker::invariants::Violation;
use conclave_core::Level;

/// After all nodes were upgraded, the administrator could raise the level. A node that is lost for good prevents this.
pub(crate) fn check(plan: &Plan, members: &[&Machine], level: Level) -> Option<Violation> {
    let is_possible =
        !plan.upgrades.is_empty() && !members.iter().any(|machine| machine.is_damaged());
    (is_possible && level != plan.old_level.next()).then(|| {
        let problem = format!("the cluster is still at level {level} after all upgrades");
        broken("the_level_rises", "P8", problem)
    })
}
