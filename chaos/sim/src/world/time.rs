//! Simulated time, and the time of day that goes with it.

use conclave_core::TimeMs;
use std::time::Duration;

/// Begin of the simulated wall clock, in milliseconds since 1970 (2001-09-09). This is long past, so that a library
/// that waits by the real clock until a simulated time does not wait at all.
pub const EPOCH_MS: u64 = 1_000_000_000_000;

/// When the cluster's time was what. This is the time by the clocks of most nodes, so it can be wrong, stand still and go back.
#[derive(Default)]
pub(crate) struct Timeline {
    /// For each second: the simulated time, and the least and the greatest time that any node knew.
    seconds: Vec<(Duration, TimeMs, TimeMs)>,
    pub(crate) greatest: TimeMs,
}

impl Timeline {
    pub(crate) fn note(&mut self, at: Duration, time: TimeMs) {
        self.greatest = self.greatest.max(time);
        match self.seconds.last_mut() {
            Some((begun, least, most)) if begun.as_secs() == at.as_secs() => {
                (*least, *most) = (time.min(*least), time.max(*most));
            }
            _ => self.seconds.push((at, time, time)),
        }
    }

    /// Returns the simulated times between which a node may have named this time.
    pub(crate) fn when(&self, time: TimeMs) -> (Duration, Duration) {
        let seconds = || self.seconds.iter();
        let first = seconds()
            .find(|(.., most)| *most >= time)
            .or(self.seconds.last());
        let last = seconds().rfind(|(_, least, _)| *least <= time);
        let [first, last] = [first, last].map(|it| it.map_or(Duration::ZERO, |(at, ..)| *at));
        let second = Duration::from_secs(1);
        (
            first.min(last).saturating_sub(second),
            first.max(last) + second,
        )
    }
}

/// Simulated time since the run began.
pub(crate) fn elapsed() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

/// The time that a right clock shows after `elapsed`.
pub(crate) fn right_time(elapsed: Duration) -> TimeMs {
    let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
    TimeMs(EPOCH_MS.saturating_add(elapsed_ms))
}
