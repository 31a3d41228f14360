//! Keeps large requests from holding up the other tasks of a node.

use crate::limits::BYTES_IN_PASSING;
use conclave_core::PrincipalName;
use std::sync::Arc;
use tokio::task::{JoinSet, yield_now};

/// Waits until the node may read `bytes` of a request. If hundreds of requests come at once, the node reads only a few of
/// them before it runs its other tasks.
pub(crate) async fn give_way(
    reading: &Arc<conclave_env::Turns<PrincipalName>>,
    principal: &PrincipalName,
    bytes: usize,
) {
    if bytes <= BYTES_IN_PASSING {
        return;
    }
    let (reading, principal) = (reading.clone(), principal.clone());
    // A separate task ends the turn even while nobody asks for the rest of the request.
    let mut turn = JoinSet::new();
    turn.spawn(async move {
        let _turn = reading.take(principal, bytes).await;
        yield_now().await;
    });
    drop(turn.join_next().await);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::callers::{Asker, Turns};
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;
    use tokio::time::{Instant, timeout_at};

    /// The test has only one thread, on which everybody else waits while requests are read.
    #[tokio::test]
    async fn a_few_large_requests_are_read_before_others_go_on() {
        const EACH: usize = 2 * BYTES_IN_PASSING;
        let reading = Arc::new(conclave_env::Turns::new(4 * EACH, Some(4 * EACH)));
        let ann = PrincipalName::new("ann").unwrap();
        let read = Arc::new(AtomicUsize::new(0));
        let mut requests = JoinSet::new();
        for _ in 0..100 {
            let (reading, ann, read) = (reading.clone(), ann.clone(), read.clone());
            requests.spawn(async move {
                give_way(&reading, &ann, EACH).await;
                read.fetch_add(1, Ordering::Relaxed);
            });
        }
        let mut before = 0;
        while before < 100 {
            yield_now().await;
            let now = read.load(Ordering::Relaxed);
            assert!(now - before <= 8, "{} at once", now - before);
            before = now;
        }
        // Requests whose caller has gone leave nothing behind.
        let waiting = async { give_way(&reading, &ann, EACH).await };
        let all = reading.take(ann.clone(), 4 * EACH).await;
        assert!(timeout_at(Instant::now(), waiting).await.is_err());
        drop(all);
        yield_now().await;
        assert_eq!(Arc::strong_count(&reading), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_turn_that_comes_too_late_is_an_error() {
        let turns = Turns::new("others came first", 4, None);
        let asker = Asker {
            principal: Some(PrincipalName::new("ann").unwrap()),
            deadline: Instant::now() + Duration::from_secs(60),
        };
        let _all = turns.take(&asker, 4).await.unwrap();
        let late = turns.take(&asker, 1).await.unwrap_err();
        assert!(late.to_string().contains("others came first"), "{late}");
    }
}
