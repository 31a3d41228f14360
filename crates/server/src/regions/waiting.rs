//! Waits for what another site has to bring about in the state.

use crate::limits::REGIONS_LOOK_PAUSE;
use conclave_core::State;
use conclave_raft::Replica;
use tokio::time::{Instant, sleep, timeout_at};

/// Waits until the state is so. False if the deadline comes first.
pub(super) async fn until(
    replica: &Replica,
    deadline: Instant,
    is_so: impl Fn(&State) -> bool,
) -> bool {
    let mut applied = replica.applied();
    while !replica.with_state(&is_so) {
        // A busy cluster applies thousands of entries a second.
        let next = async { tokio::join!(applied.changed(), sleep(REGIONS_LOOK_PAUSE)).0 };
        if !matches!(timeout_at(deadline, next).await, Ok(Ok(()))) {
            return false;
        }
    }
    true
}
