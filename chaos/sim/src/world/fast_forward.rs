//! Fast-forwards all clocks in the middle of a run. After such a leap, versions reach their rotation periods and scheduled
//! destructions are due. Otherwise the run would have to simulate an hour or a day.
//!
//! No client waits for an answer until all nodes know the new time. The cluster forgets a request id after ten minutes,
//! as documented. A call that is repeated after that, because its answer was lost, would take effect twice. For the same reason,
//! a leap waits for late connections.

use crate::plan::Leap;
use conclave_core::TimeMs;
use conclave_raft::{Replica, Role};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

/// The leaps of a run, and the client calls that they must wait for.
#[derive(Debug, Default)]
pub(crate) struct FastForward {
    /// Earliest first.
    planned: Vec<Leap>,
    done: AtomicUsize,
    is_near: AtomicBool,
    working: AtomicU64,
    /// Simulated time of the last leap.
    last_at_ms: AtomicU64,
}

/// Held by a client while it makes a call. No leap happens meanwhile.
pub(crate) struct Turn<'a>(&'a FastForward);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.working.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Whether this node will not stamp a command with a time before `new_time`. A leader without a time may be waiting for the end
/// of a round that asked the clocks before their leap.
pub(crate) fn knows(replica: &Replica, new_time: TimeMs) -> bool {
    let follows = || replica.status().role != Role::Leader;
    replica.time().map_or_else(follows, |time| time >= new_time)
}

impl FastForward {
    pub(crate) fn new(planned: Vec<Leap>) -> Self {
        Self {
            planned,
            ..Self::default()
        }
    }

    /// Lets a client make a call. `None`: a leap is near, and the client must wait.
    pub(crate) fn turn(&self) -> Option<Turn<'_>> {
        if self.is_near.load(Ordering::Relaxed) {
            return None;
        }
        self.working.fetch_add(1, Ordering::Relaxed);
        Some(Turn(self))
    }

    /// Simulated time of the last leap; zero if there was none.
    pub(crate) fn last_at(&self) -> Duration {
        Duration::from_millis(self.last_at_ms.load(Ordering::Relaxed))
    }

    pub(crate) fn done(&self) -> &[Leap] {
        let (done, _) = self.planned.split_at(self.done.load(Ordering::Relaxed));
        done
    }

    /// How far all leaps together have moved the clocks.
    pub(crate) fn ahead(&self) -> Duration {
        self.done().iter().map(|leap| leap.by).sum()
    }

    /// Makes the next leap if it is due and no client makes a call, and returns it. `may`: the run is in the phase in
    /// which clients work under faults. `is_known`: all nodes know the new time.
    pub(crate) fn step(
        &self,
        at: Duration,
        may: bool,
        is_known: impl FnOnce() -> bool,
    ) -> Option<Leap> {
        let next = self.planned.get(self.done().len()).copied();
        let due = next.filter(|leap| may && at >= leap.at);
        let leap = due.filter(|_| self.working.load(Ordering::Relaxed) == 0);
        let waits = !self.done().is_empty() && self.is_near.load(Ordering::Relaxed) && !is_known();
        if leap.is_some() {
            let ms = u64::try_from(at.as_millis()).unwrap_or(u64::MAX);
            self.last_at_ms.store(ms, Ordering::Relaxed);
            self.done.fetch_add(1, Ordering::Relaxed);
        }
        self.is_near
            .store(due.is_some() || waits, Ordering::Relaxed);
        leap
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{A_DAY, HOURS};

    #[test]
    fn clocks_leap_when_nobody_works() {
        let second = Duration::from_secs;
        let leap = |at, by| Leap { at: second(at), by };
        let planned = [leap(2, HOURS), leap(4, A_DAY)];
        let leaps = FastForward::new(planned.to_vec());
        let (known, unknown) = (|| true, || false);
        assert_eq!(leaps.step(second(1), true, known), None);
        let turn = leaps.turn();
        assert!(turn.is_some());
        assert_eq!(leaps.step(second(2), true, known), None, "somebody works");
        assert!(leaps.turn().is_none());
        drop(turn);
        assert_eq!(leaps.step(second(3), false, known), None, "too late");
        assert!(leaps.turn().is_some());
        assert_eq!(leaps.step(second(3), true, known), Some(planned[0]));
        assert_eq!((leaps.ahead(), leaps.last_at()), (HOURS, second(3)));
        assert!(leaps.turn().is_none(), "no node knows of it");
        assert_eq!(leaps.step(second(3), true, unknown), None);
        assert!(leaps.turn().is_none(), "some node does not know of it");
        assert_eq!(leaps.step(second(3), true, known), None);
        assert!(leaps.turn().is_some());
        assert_eq!(leaps.step(second(4), true, known), Some(planned[1]));
        assert_eq!((leaps.ahead(), leaps.done()), (HOURS + A_DAY, &planned[..]));
        assert_eq!(leaps.step(second(5), true, known), None);
        let none = FastForward::new(Vec::new());
        assert_eq!(none.step(second(4), true, known), None);
    }
}
