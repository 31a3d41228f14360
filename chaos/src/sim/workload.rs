//! The simulated clients. They work until the run is over, and pause between their calls.

use super::machine::EPOCH_MS;
use super::plan::{Stream, rng};
use super::shared::{Shared, elapsed};
use crate::calls::worker::{Now, PRINCIPALS, Worker};
use crate::calls::{Caller, Stopwatch};
use rand::{Rng as _, RngCore as _};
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
        memory: usize::MAX,
        destroys: !shared.plan.leaps.is_empty(),
        now: Now::default(),
    }
}

pub(super) fn now(shared: &Shared) -> Now {
    let (elapsed, leaps) = (elapsed(), &shared.leaps);
    let time = elapsed + leaps.ahead();
    Now {
        time_ms: u64::try_from(time.as_millis()).unwrap_or(0) + EPOCH_MS,
        repeat_from: elapsed.saturating_sub(REPEATED_WITHIN).max(leaps.last_at()),
        leap_at: leaps.last_at(),
        first_key: 0,
    }
}

pub(crate) fn work(shared: Shared, number: u64) -> impl Future<Output = ()> {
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
            if let Some(_turn) = shared.leaps.turn() {
                worker.now = now(&shared);
                worker.work().await;
            }
        }
    }
}
