//! A clock that is set by hand, for simulation and tests.

use conclave_env::Clock;
use conclave_types::{TimeMs, UptimeMs};
use parking_lot::Mutex;
use std::sync::Arc;

/// Shows the time that was set last. Clones show the same time.
#[derive(Clone, Debug, Default)]
pub struct MemClock {
    now: Arc<Mutex<TimeMs>>,
    uptime: Arc<Mutex<UptimeMs>>,
}

impl MemClock {
    pub fn new(now: TimeMs) -> Self {
        Self {
            now: Arc::new(Mutex::new(now)),
            uptime: Arc::default(),
        }
    }

    pub fn set(&self, now: TimeMs) {
        *self.now.lock() = now;
    }

    /// Leaves the time of day as it is.
    pub fn advance_uptime_ms(&self, by_ms: u64) {
        let mut uptime = self.uptime.lock();
        uptime.0 = uptime.0.saturating_add(by_ms);
    }

    pub fn advance_ms(&self, by_ms: u64) {
        self.advance_uptime_ms(by_ms);
        let mut now = self.now.lock();
        now.0 = now.0.saturating_add(by_ms);
    }
}

impl Clock for MemClock {
    fn now(&self) -> TimeMs {
        *self.now.lock()
    }

    fn uptime(&self) -> UptimeMs {
        *self.uptime.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jumps_either_way() {
        let clock = MemClock::new(TimeMs(1_000));
        let same = clock.clone();
        clock.advance_ms(500);
        assert_eq!(same.now(), TimeMs(1_500));
        clock.set(TimeMs(7));
        assert_eq!(same.now(), TimeMs(7));
    }
}
