//! The system's clock.

use crate::Clock;
use conclave_types::{TimeMs, UptimeMs};
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[derive(Clone, Copy, Debug, Default)]
pub struct OsClock;

impl Clock for OsClock {
    #[expect(clippy::disallowed_methods, reason = "the one place where time enters")]
    fn now(&self) -> TimeMs {
        // A clock before 1970 is wrong. Zero does no harm, because `apply` never moves time backwards.
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        TimeMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }

    fn uptime(&self) -> UptimeMs {
        #[cfg(target_os = "linux")]
        let clock = ClockId::Boottime;
        // On macOS, this one runs during sleep.
        #[cfg(not(target_os = "linux"))]
        let clock = ClockId::Monotonic;
        let since = Duration::try_from(clock_gettime(clock)).expect("the machine has started");
        UptimeMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_this_century() {
        let year_ms = 365 * 24 * 3_600 * 1_000;
        let now = OsClock.now();
        assert!(now.0 > 55 * year_ms && now.0 < 130 * year_ms, "{now}");
    }
}
