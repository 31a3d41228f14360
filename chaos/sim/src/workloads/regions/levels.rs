//! Raises the levels in a run with regions and an upgrade. The admins do not follow the manual: they always try home first.

use crate::world::regions::World;
use conclave_client::v1;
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
