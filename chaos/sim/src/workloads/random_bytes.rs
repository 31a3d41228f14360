//! A client asks for random bytes, and must never get the same bytes twice.

use crate::world::shared::Shared;
use crate::world::time::elapsed;
use conclave_checker::requests;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

pub(super) async fn run(shared: Shared, mut rng: ChaCha8Rng) {
    let client = shared.client("app", 0, rng.next_u64(), Duration::from_secs(2));
    let mut seen = BTreeSet::new();
    while elapsed() < shared.plan.healing_from() {
        sleep(Duration::from_millis(rng.random_range(100..=1_000))).await;
        // While the turn is held, the clocks are not fast-forwarded.
        let Some(_turn) = shared.fast_forward.turn() else {
            continue;
        };
        // Under faults, and until the cluster is founded, any call may fail.
        if let Ok(answer) = client.generate_random(requests::random(16)).await {
            let is_new = seen.insert(answer.random);
            assert!(is_new, "a node has repeated its random bytes");
            shared.count("random bytes compared");
        }
    }
}
