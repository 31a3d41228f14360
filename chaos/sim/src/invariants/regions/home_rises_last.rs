//! Home renews no lease of a region with a lower feature level. So home must be the last to rise (P8).

use crate::invariants::broken;
use crate::world::machine::Machine;
use crate::world::regions::{HOME, World};
use conclave_checker::invariants::Violation;
use conclave_core::State;

pub(crate) fn check(world: &World) -> Result<(), Violation> {
    if world.plan.upgrades.is_empty() {
        return Ok(());
    }
    let levels = &mut world.notes.lock().levels;
    for (highest, site) in levels.iter_mut().zip(&world.sites) {
        let replicas = site.machines.iter().filter_map(Machine::replica);
        *highest = replicas.fold(*highest, |max, it| max.max(it.with_state(State::level)));
    }
    if levels.iter().all(|level| *level >= levels[HOME]) {
        return Ok(());
    }
    let detail = format!("home has risen above a region: the levels are {levels:?}");
    Err(broken("home_rises_last", "P8", detail))
}
