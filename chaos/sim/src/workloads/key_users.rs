//! The main workload: clients that create, change and use keys. The checker judges their history. They work until the run is over.

use crate::plan::{Stream, rng};
use crate::world::shared::Shared;
use crate::world::time::{EPOCH_MS, elapsed};
use conclave_checker::calls::worker::{Now, PRINCIPALS, Worker};
use conclave_checker::calls::{Caller, Stopwatch};
use rand::{Rng as _, RngExt as _};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

/// A request id is forgotten after ten minutes, so only younger calls are repeated.
const REPEATED_WITHIN: Duration = Duration::from_secs(60);

fn worker(shared: &Shared, number: u64) -> Worker {
    let mut entropy = rng(shared.plan.seed, Stream::ClientEntropy(number));
    let mut rng = rng(shared.plan.seed, Stream::Client(number));
    let deadline = Duration::from_millis(rng.random_range(3_000..=9_000));
    let callers = PRINCIPALS.map(|principal| {
        let caller = Caller {
            principal: principal.to_owned(),
            client: shared.client(principal, number, entropy.next_u64(), deadline),
            recorder: shared.recorder.clone(),
            now: elapsed as Stopwatch,
        };
        (principal, caller)
    });
    Worker {
        rng,
        callers: callers.into(),
        recorder: shared.recorder.clone(),
        plaintexts: shared.plaintexts.clone(),
        weights: shared.plan.weights.clone(),
        keys: shared.plan.keys,
        has_all_algorithms: shared.plan.always_has(conclave_core::Level::THIRD),
        memory: usize::MAX,
        destroys: !shared.plan.leaps.is_empty(),
        now: Now::default(),
    }
}

pub(super) fn now(shared: &Shared) -> Now {
    let (elapsed, leaps) = (elapsed(), &shared.fast_forward);
    let time = elapsed + leaps.ahead();
    Now {
        time_ms: u64::try_from(time.as_millis()).unwrap_or(0) + EPOCH_MS,
        repeat_from: elapsed.saturating_sub(REPEATED_WITHIN).max(leaps.last_at()),
        leap_at: leaps.last_at(),
        first_key: 0,
    }
}

/// Makes the client at once, and its calls when the future is polled.
pub(super) fn run(shared: Shared, number: u64) -> impl Future<Output = ()> {
    let mut worker = worker(&shared, number);
    async move {
        while !shared.is_founded.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(100)).await;
        }
        while !shared.is_over.load(Ordering::Relaxed) {
            let mean = shared.plan.pause.as_secs_f64();
            let pause = -mean * (1.0 - worker.rng.random::<f64>()).ln();
            sleep(Duration::from_secs_f64(pause.min(mean * 6.0))).await;
            // No call may be under way when all clocks leap.
            if let Some(_turn) = shared.fast_forward.turn() {
                worker.now = now(&shared);
                worker.work().await;
            }
        }
    }
}
