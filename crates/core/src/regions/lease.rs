//! The lease, as a state machine without I/O (docs/adr/0061). `chaos/sim/model` checks these types exhaustively.
//!
//! A node of a region uses a shared keyring only while it has a [`Lease`]. Home acknowledges a change only when [`Leases::has_settled`]:
//! the region has committed the change, or each lease that lacks the change has ended. A [`Timer`] tells home when leases have ended.

use crate::ids::{Revision, UptimeMs};
use crate::limits::{LEASE_MARGIN_PARTS, TIMER_STEPS};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// Home's answer to a request for a lease. Home commits the request first, so the grant carries every change before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Grant {
    pub length_ms: u64,
    /// The keyring's last change at home.
    pub changed: Revision,
}

/// What one node of a region holds for one keyring. It is never stored, so a node starts without it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Lease {
    until: UptimeMs,
}

impl Lease {
    /// The lease counts from the request, because nobody knows how long the answer was under way. It counts only if the node has
    /// applied all changes of the grant. It ends early by a margin, because this node's clock may be slower than home's.
    pub fn renew(&mut self, grant: Grant, asked: UptimeMs, applied: Revision) {
        if applied >= grant.changed {
            let margin_ms = grant.length_ms.div_ceil(LEASE_MARGIN_PARTS);
            let usable_ms = grant.length_ms.saturating_sub(margin_ms);
            self.until = UptimeMs(asked.0.saturating_add(usable_ms));
        }
    }

    /// 0 once the lease has ended.
    pub fn left_ms(self, now: UptimeMs) -> u64 {
        self.until.0.saturating_sub(now.0)
    }
}

/// What home's log says of the leases that one region has for one keyring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Leases {
    length_ms: u64,
    /// The length of the grants up to this revision, while they may still run.
    longer: Option<(u64, Revision)>,
    /// The last grant.
    granted: Revision,
    /// The region has committed all changes up to here.
    confirmed: Revision,
    /// All grants up to here have ended.
    expired: Revision,
}

impl Leases {
    /// Counts as a grant, because a request that is committed already may get its answer after this.
    pub fn new(length_ms: u64, now: Revision) -> Self {
        Self {
            length_ms,
            longer: None,
            granted: now,
            confirmed: Revision(0),
            expired: Revision(0),
        }
    }

    pub fn length_ms(&self) -> u64 {
        self.length_ms
    }

    pub fn confirmed(&self) -> Revision {
        self.confirmed
    }

    /// Counts as a grant, like [`Self::new`].
    pub fn set_length(&mut self, length_ms: u64, now: Revision) {
        self.longer = Some((self.longest_ms(), now)).filter(|(old, _)| *old > length_ms);
        self.length_ms = length_ms;
        self.grant(now);
    }

    pub fn grant(&mut self, now: Revision) {
        if self.have_ended() {
            self.expired = Revision(now.0.saturating_sub(1));
        }
        self.granted = now;
    }

    /// These leases at a new home, whose log has other revisions. Any lease that may still run counts as granted now.
    #[must_use]
    pub fn handed_over(&self, now: Revision) -> Self {
        let mut leases = Self::new(self.longest_ms(), now);
        leases.set_length(self.length_ms, now);
        if self.have_ended() {
            leases.expire(now);
        }
        leases
    }

    pub fn confirm(&mut self, through: Revision) {
        self.confirmed = self.confirmed.max(through);
    }

    pub fn expire(&mut self, through: Revision) {
        self.expired = self.expired.max(through);
        self.longer.take_if(|(_, last)| *last <= through);
    }

    pub fn have_ended(&self) -> bool {
        self.expired >= self.granted
    }

    /// Whether no use that begins from now on can miss this change.
    pub fn has_settled(&self, change: Revision) -> bool {
        self.confirmed >= change || self.expired >= self.last_without(change)
    }

    /// Whether the log should say that the grants up to `through` have ended. `changed` is the keyring's last change.
    pub fn awaits(&self, through: Revision, changed: Revision) -> bool {
        let is_behind = self.confirmed < changed.min(through);
        let ends_longer = self.longer.is_some_and(|(_, last)| last <= through);
        let is_news = through > self.expired && !self.have_ended();
        is_news && (through >= self.granted || is_behind || ends_longer)
    }

    /// Later grants carry the change, so they do not lengthen the wait.
    fn last_without(&self, change: Revision) -> Revision {
        self.granted.min(change)
    }

    pub(super) fn longest_ms(&self) -> u64 {
        self.longer.map_or(self.length_ms, |(length, _)| length)
    }
}

/// When a node of home first saw the recent grants and changes of one shared keyring. It is never stored. So a node that starts waits a
/// whole lease, and no node trusts the clock of another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Timer(VecDeque<(Revision, UptimeMs)>);

impl Timer {
    /// Returns the revision up to which all grants have ended. Read the state first, and then the clock.
    pub fn observe(&mut self, leases: &Leases, changed: Revision, now: UptimeMs) -> Revision {
        let (seen, wait_ms) = (leases.granted.max(changed), leases.longest_ms());
        let age_ms = |(_, at): &(Revision, UptimeMs)| now.0.saturating_sub(at.0);
        if self.0.back().is_none_or(|(last, _)| *last < seen) {
            // A later time only lengthens the wait, and the queue stays short.
            let before_last = self.0.iter().nth_back(1);
            if before_last.is_some_and(|it| age_ms(it) < wait_ms / TIMER_STEPS) {
                self.0.pop_back();
            }
            self.0.push_back((seen, now));
        }
        while self.0.get(1).is_some_and(|it| age_ms(it) >= wait_ms) {
            self.0.pop_front();
        }
        let ended = self.0.front().filter(|it| age_ms(it) >= wait_ms);
        ended.map_or(Revision(0), |(revision, _)| *revision)
    }

    /// How long a change must still wait if the region stays silent.
    pub fn left_ms(&self, leases: &Leases, change: Revision, now: UptimeMs) -> u64 {
        let last = leases.last_without(change);
        let seen = self.0.iter().find(|(revision, _)| *revision >= last);
        let age_ms = seen.map_or(0, |(_, at)| now.0.saturating_sub(at.0));
        leases.longest_ms().saturating_sub(age_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::LEASE_MS;

    #[test]
    fn a_change_waits_one_lease_also_while_the_region_goes_on_asking() {
        let length_ms = *LEASE_MS.end();
        let (mut leases, mut timer) = (Leases::new(length_ms, Revision(1)), Timer::default());
        let change = Revision(10_000);
        let settled = (2..200_000).find(|second| {
            let (revision, now) = (Revision(*second), UptimeMs(second * 1_000));
            leases.grant(revision);
            let through = timer.observe(&leases, revision.min(change), now);
            leases.expire(through);
            assert!(timer.0.len() <= 2 * 256 + 2);
            revision >= change && leases.has_settled(change)
        });
        let waited_ms = (settled.unwrap() - change.0) * 1_000;
        assert!((length_ms..length_ms + length_ms / 200).contains(&waited_ms));
    }

    #[test]
    fn a_shorter_lease_counts_when_the_longer_ones_have_ended() {
        let (mut leases, mut timer) = (Leases::new(16_000, Revision(1)), Timer::default());
        leases.set_length(1_600, Revision(2));
        let mut expired = |leases: &Leases, now| timer.observe(leases, Revision(3), UptimeMs(now));
        assert_eq!(expired(&leases, 0), Revision(0));
        assert_eq!(expired(&leases, 15_999), Revision(0));
        assert_eq!(expired(&leases, 16_000), Revision(3));
        leases.expire(Revision(3));
        leases.grant(Revision(4));
        assert_eq!(expired(&leases, 20_000), Revision(3));
        assert_eq!(expired(&leases, 21_600), Revision(4));
    }
}
