//! Limits the CPU time of the attacker.

use anyhow::{Context as _, Result};
use std::fs;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The share of one core that the attacker may use.
const SHARE_PERCENT: u32 = 25;

/// The attacker's CPU time since it began. All its work must be on the first thread, because only that one is measured.
#[derive(Clone, Copy)]
pub(crate) struct Budget {
    begun: Instant,
    spent_before: Duration,
}

impl Budget {
    pub(super) fn begin() -> Result<Self> {
        Ok(Self {
            begun: Instant::now(),
            spent_before: spent()?,
        })
    }

    pub(super) fn begun(&self) -> Instant {
        self.begun
    }

    /// Waits until the attacker may go on, or until `end`.
    pub(crate) async fn rest(&self, end: Instant) -> Result<()> {
        let earned_at = (spent()?.saturating_sub(self.spent_before)) * 100 / SHARE_PERCENT;
        let ahead = earned_at.saturating_sub(self.begun.elapsed());
        if !ahead.is_zero() {
            sleep(ahead.min(end.saturating_duration_since(Instant::now()))).await;
        }
        Ok(())
    }
}

/// CPU time of this process's first thread.
fn spent() -> Result<Duration> {
    let text = fs::read_to_string("/proc/self/schedstat").context("this needs Linux")?;
    let nanoseconds = text.split_whitespace().next().context("a number")?;
    Ok(Duration::from_nanos(nanoseconds.parse()?))
}
