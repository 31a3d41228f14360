//! [`Clocks`]: a job deletes and erases by two clocks, so that no single wrong one shortens the time for an undo.

use conclave_core::TimeMs;

#[derive(Clone, Copy, Debug, Default)]
pub struct Clocks {
    pub cluster: TimeMs,
    /// Of the job's machine.
    pub machine: TimeMs,
}

impl Clocks {
    /// Whether so much time has passed since a date of the cluster. If the machine has not even reached that date, its clock says
    /// nothing about it.
    pub(crate) fn have_passed(self, since: TimeMs, duration_ms: u64) -> bool {
        let end = since.plus(duration_ms);
        end <= self.cluster && (end <= self.machine || self.machine < since)
    }

    /// For comparisons with the dates of a store.
    pub(crate) fn earliest(self) -> TimeMs {
        self.cluster.min(self.machine)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_single_clock_that_jumps_ahead_ends_a_period() {
        let passed = |cluster, machine| {
            let (cluster, machine) = (TimeMs(cluster), TimeMs(machine));
            Clocks { cluster, machine }.have_passed(TimeMs(100), 10)
        };
        assert!(!passed(900, 105) && !passed(105, 900) && !passed(105, 0));
        assert!(passed(110, 110) && passed(110, 0));
    }
}
