//! The state of the model of the switchover. Each cluster has one node, and each Raft group is a log that loses nothing.

use conclave_core::regions::{Grant, Lease, Leases, Timer};
use conclave_core::{Revision, UptimeMs};

const TICK_MS: u64 = 8;
/// With these lengths, the margin ends a lease one tick before home does. So a clock may lose one tick.
const LEASE_MS: u64 = 2 * TICK_MS + 1;
pub(super) const SHORT_LEASE_MS: u64 = TICK_MS + 1;
/// The cluster that is no site of the pair.
pub(super) const REGION: usize = 2;
/// For each epoch, the entry by which a site becomes home. The log of site 0 is far ahead of the other.
pub(super) const FIRST_ENTRIES: [Revision; 3] = [Revision(100), Revision(1), Revision(200)];

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct World {
    pub(super) left: Budget,
    pub(super) tick: u8,
    /// The cluster whose clock has lost a tick.
    pub(super) slow: Option<usize>,
    /// One bit for each change.
    pub(super) acknowledged: u8,
    pub(super) clusters: [Cluster; 3],
}

/// How often each kind of event can still happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Budget {
    pub(super) switchovers: u8,
    pub(super) changes: u8,
    pub(super) ticks: u8,
    /// Besides the first request of the standby and of the region.
    pub(super) requests: u8,
    pub(super) answers: u8,
    pub(super) reads: u8,
    /// A slow clock, a restart or a shorter lease.
    pub(super) faults: u8,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Cluster {
    pub(super) home: Option<Home>,
    pub(super) copy: Keyring,
    /// In the log of the home of the copy's epoch.
    pub(super) applied: Revision,
    pub(super) lease: Lease,
    /// A linearizable read has shown that this site is home, but the node does not know it yet. With the time before the read.
    pub(super) read: Option<(UptimeMs, Grant)>,
    /// The newest message of each kind stays in the network.
    pub(super) request: Option<Request>,
    pub(super) reply: Option<Reply>,
    pub(super) handover: Option<Handover>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Keyring {
    pub(super) epoch: u8,
    /// One bit for each change.
    pub(super) changes: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Home {
    /// The last entry of the log.
    revision: Revision,
    /// The keyring's last change.
    pub(super) changed: Revision,
    /// The changes that are not acknowledged yet, each with its bit.
    pub(super) waiting: Vec<(Revision, u8)>,
    /// See [`link_of`].
    pub(super) links: [Link; 2],
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Link {
    pub(super) leases: Leases,
    timer: Timer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Request {
    pub(super) asked: UptimeMs,
    pub(super) epoch: u8,
    pub(super) applied: Revision,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Reply {
    pub(super) asked: UptimeMs,
    pub(super) grant: Grant,
    pub(super) site: Keyring,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Handover {
    pub(super) epoch: u8,
    /// The old home's own, and the region's.
    pub(super) leases: [Leases; 2],
    pub(super) is_region_current: bool,
}

/// Home's first link is for the other site, and its second for the region.
pub(super) fn link_of(cluster: usize) -> usize {
    usize::from(cluster == REGION)
}

impl World {
    /// Site 0 is home. The others have the keyring and a lease, and have asked again.
    pub(super) fn new(left: Budget) -> Self {
        let now = FIRST_ENTRIES[0];
        let mut leases = Leases::new(LEASE_MS, now);
        leases.confirm(now);
        let (home, asked) = (Home::new([leases; 2], now), UptimeMs(0));
        let mut follower = Cluster {
            applied: now,
            request: Some(Request {
                asked,
                epoch: 0,
                applied: now,
            }),
            ..Cluster::default()
        };
        let grant = home.grant_for(REGION);
        follower.lease.renew(grant, asked, now);
        let first = Cluster {
            home: Some(home),
            ..Cluster::default()
        };
        let mut world = Self {
            left,
            tick: 0,
            slow: None,
            acknowledged: 0,
            clusters: [first, follower.clone(), follower],
        };
        world.look();
        world
    }

    pub(super) fn home_site(&self) -> Option<usize> {
        self.clusters.iter().position(|it| it.home.is_some())
    }

    pub(super) fn home_mut(&mut self) -> Option<(Keyring, &mut Home)> {
        let cluster = &mut self.clusters[self.home_site()?];
        Some((cluster.copy, cluster.home.as_mut()?))
    }

    pub(super) fn clock_of(&self, at: usize) -> UptimeMs {
        UptimeMs(u64::from(self.tick - u8::from(self.slow == Some(at))) * TICK_MS)
    }

    pub(super) fn has_lease(&self, at: usize) -> bool {
        self.clusters[at].lease.left_ms(self.clock_of(at)) > 0
    }

    /// Whether the cluster lacks an acknowledged change.
    pub(super) fn is_behind(&self, at: usize) -> bool {
        self.acknowledged & !self.clusters[at].copy.changes != 0
    }

    /// Home looks at its timers after every step, and by the fastest clock, because anything else only delays an acknowledgement.
    pub(super) fn look(&mut self) {
        let now = UptimeMs(u64::from(self.tick) * TICK_MS);
        for home in self.clusters.iter_mut().filter_map(|it| it.home.as_mut()) {
            for Link { leases, timer } in &mut home.links {
                let through = timer.observe(leases, home.changed, now);
                if leases.awaits(through, home.changed) {
                    leases.expire(through);
                }
            }
            home.waiting.retain(|(revision, change)| {
                let waits = home
                    .links
                    .iter()
                    .any(|it| !it.leases.has_settled(*revision));
                self.acknowledged |= if waits { 0 } else { *change };
                waits
            });
        }
    }
}

impl Cluster {
    /// The node loses what it has only in memory.
    pub(super) fn restart(&mut self) {
        (self.lease, self.read, self.reply) = (Lease::default(), None, None);
        for link in self.home.iter_mut().flat_map(|it| &mut it.links) {
            link.timer = Timer::default();
        }
    }
}

impl Home {
    /// Stepping up counts as a change of the keyring.
    pub(super) fn new(leases: [Leases; 2], now: Revision) -> Self {
        Self {
            revision: now,
            changed: now,
            waiting: Vec::new(),
            links: leases.map(|leases| Link {
                leases,
                timer: Timer::default(),
            }),
        }
    }

    pub(super) fn append(&mut self) -> Revision {
        self.revision.0 += 1;
        self.revision
    }

    pub(super) fn grant_for(&self, cluster: usize) -> Grant {
        Grant {
            length_ms: self.links[link_of(cluster)].leases.length_ms(),
            changed: self.changed,
        }
    }
}
