//! Limits how often each caller may do something, with a token bucket.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(crate) struct Rate<K> {
    interval: Duration,
    burst: u32,
    /// For each caller who has used some of its burst: when all of it is back.
    spent: Mutex<BTreeMap<K, Instant>>,
}

impl<K: Ord> Rate<K> {
    /// After `burst` times, a caller gets one more in each `interval`.
    pub(crate) fn new(interval: Duration, burst: u32) -> Self {
        Self {
            interval,
            burst,
            spent: Mutex::default(),
        }
    }

    /// False if the caller would have to wait.
    pub(crate) fn take(&self, caller: K) -> bool {
        self.reserve(caller, Duration::ZERO).is_some()
    }

    /// A caller's turns come in the order of its calls. False at once if the turn would not come within `patience`.
    pub(crate) async fn wait(&self, caller: K, patience: Duration) -> bool {
        let wait = self.reserve(caller, patience);
        if let Some(wait) = wait.filter(|it| !it.is_zero()) {
            sleep(wait).await;
        }
        wait.is_some()
    }

    fn reserve(&self, caller: K, patience: Duration) -> Option<Duration> {
        let (mut spent, now) = (self.spent.lock(), Instant::now());
        spent.retain(|_, until| *until > now);
        let until = spent.entry(caller).or_insert(now);
        let wait = (*until + self.interval - now).saturating_sub(self.interval * self.burst);
        (wait <= patience).then(|| {
            *until += self.interval;
            wait
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_caller_gets_a_burst_and_then_one_in_each_interval() {
        let interval = Duration::from_secs(1);
        let rate = Rate::new(interval, 5);
        let all = |caller| (0..100).filter(|_| rate.take(caller)).count();
        assert_eq!([all("ann"), all("ann"), all("bob")], [5, 0, 5]);
        tokio::time::advance(2 * interval).await;
        assert_eq!(all("ann"), 2);
        tokio::time::advance(100 * interval).await;
        assert_eq!(all("ann"), 5);
        let begun = Instant::now();
        let wait = |caller| rate.wait(caller, 2 * interval);
        let turns = tokio::join!(wait("ann"), wait("ann"), wait("ann"), wait("bob"));
        assert_eq!(turns, (true, true, false, true));
        assert_eq!(begun.elapsed(), 2 * interval);
        // The refused call has taken no turn.
        assert!(rate.wait("ann", interval).await);
    }
}
