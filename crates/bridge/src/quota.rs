//! [`Quota`]: every call to a cloud goes through one. It spaces the calls, and repeats those that are safe to repeat.

use crate::error::{BridgeError, Fault, Result};
use crate::limits::{CALL_MAX, TRIES_MAX, TRY_PAUSE};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// An error of an SDK.
pub(crate) trait Failure {
    fn explain(self) -> (Fault, String);
}

pub(crate) struct Quota {
    gap: Duration,
    next: Mutex<Instant>,
}

impl Quota {
    /// The bridge takes `percent` of what the cloud allows.
    pub(crate) fn new(calls_per_minute: u32, percent: u32) -> Self {
        Self {
            gap: Duration::from_mins(100) / calls_per_minute / percent,
            next: Mutex::new(Instant::now()),
        }
    }

    /// For a call that does no harm if it arrives twice.
    pub(crate) async fn call<T, E: Failure, F: Future<Output = std::result::Result<T, E>>>(
        &self,
        name: &'static str,
        call: impl Fn() -> F,
    ) -> Result<T> {
        self.run(name, &[Fault::Throttled, Fault::Unknown], call)
            .await
    }

    /// For a call that would make a second key or version. After a lost answer, the next round looks first.
    pub(crate) async fn once<T, E: Failure, F: Future<Output = std::result::Result<T, E>>>(
        &self,
        name: &'static str,
        call: impl Fn() -> F,
    ) -> Result<T> {
        self.run(name, &[Fault::Throttled], call).await
    }

    pub(crate) async fn wait(&self) {
        let mut next = self.next.lock().await;
        let turn = Instant::now().max(*next);
        *next = turn + self.gap;
        drop(next);
        sleep_until(turn).await;
    }

    async fn run<T, E: Failure, F: Future<Output = std::result::Result<T, E>>>(
        &self,
        name: &'static str,
        again: &[Fault],
        call: impl Fn() -> F,
    ) -> Result<T> {
        let mut tries = 0;
        loop {
            self.wait().await;
            let (fault, text) = match timeout(CALL_MAX, Box::pin(call())).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => error.explain(),
                Err(_) => (
                    Fault::Unknown,
                    format!("no answer in {} seconds", CALL_MAX.as_secs()),
                ),
            };
            tries += 1;
            if tries == TRIES_MAX || !again.contains(&fault) {
                return Err(BridgeError::Cloud {
                    call: name,
                    fault,
                    text,
                });
            }
            sleep(TRY_PAUSE * (1 << (tries - 1))).await;
        }
    }
}
