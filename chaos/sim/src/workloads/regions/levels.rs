//! Raises the levels in a run with regions and an upgrade. The admins do not follow the manual: they always try home first.

use super::{HOME, World};
use crate::invariants::broken;
use crate::machine::Machine;
use conclave_checker::invariants::Violation;
use conclave_client::v1;
use conclave_core::State;
use std::time::Duration;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(500);

/// Returns when all sites have the new level.
pub(super) async fn raise(world: &World) {
    if world.plan.upgrades.is_empty() {
        return;
    }
    let level = world.plan.old_level.next();
    let admins: Vec<_> = (world.sites.iter())
        .map(|site| world.client("admin", &site.machines, false))
        .map(|admin| admin.with_deadline(2 * PAUSE))
        .collect();
    while world.notes.lock().levels != [level; 3] {
        sleep(PAUSE).await;
        if world.plan.raise_level_after.is_some() {
            continue;
        }
        for admin in &admins {
            let request = v1::RaiseLevelRequest {
                level: level.number(),
                ..Default::default()
            };
            drop(admin.raise_level(request).await);
        }
    }
    world.count("level raised with regions");
}

/// Home renews no lease of a region with a lower level. So home must be the last to rise.
pub(super) fn check(world: &World) -> Result<(), Violation> {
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
