//! The administrator who raises the level of the cluster after an upgrade (docs/adr/0024). The nemesis upgrades the nodes.

use crate::world::shared::Shared;
use conclave_client::v1;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

/// How long the administrator waits between two tries. Tries before the last upgrade are refused.
const PAUSE: Duration = Duration::from_secs(2);

/// Tries to raise the level until this is done.
pub(super) async fn run(shared: Shared, mut entropy: ChaCha8Rng) {
    if shared.plan.upgrades.is_empty() || shared.plan.raise_level_after.is_some() {
        return;
    }
    let request = v1::RaiseLevelRequest {
        level: shared.plan.old_level.next().number(),
        ..v1::RaiseLevelRequest::default()
    };
    while !shared.is_over.load(Ordering::Relaxed) {
        sleep(PAUSE).await;
        if !shared.is_founded.load(Ordering::Relaxed) {
            continue;
        }
        let Some(_turn) = shared.fast_forward.turn() else {
            continue;
        };
        let client = shared.client(
            "admin",
            entropy.next_u32().into(),
            entropy.next_u64(),
            Duration::from_secs(5),
        );
        match client.raise_level(request.clone()).await {
            Ok(_) => return,
            // The answer to an earlier try was lost.
            Err(error) if error.reason() == "NOT_NEXT_LEVEL" => return,
            Err(_) => {}
        }
    }
}
