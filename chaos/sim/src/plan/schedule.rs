//! [`Schedule`]: the options of a run's backup jobs, and the kind of their store.

use super::{Plan, Profile, Stream, rng};
use conclave_core::Level;
use rand::RngExt as _;
use std::time::Duration;

const HOUR: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreKind {
    Folder,
    Bucket,
    VersionedBucket,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    pub(crate) store: StoreKind,
    /// They take turns.
    pub(crate) jobs: u64,
    pub(crate) every: Duration,
    pub(crate) records_every: Duration,
    pub(crate) keep: u32,
    pub(crate) erase_after: Option<Duration>,
    pub(crate) encrypts: bool,
}

impl Schedule {
    /// Short times pass in the run itself, and long ones when all clocks leap.
    pub(crate) fn draw(plan: &Plan) -> Self {
        let rng = &mut rng(plan.seed, Stream::Named("schedule"));
        let is_long = plan.profile == Profile::Backups && rng.random_ratio(1, 3);
        let seconds = Duration::from_secs;
        let (every, erase_after) = if is_long {
            (HOUR, HOUR * rng.random_range(1..=30))
        } else {
            let every = seconds(rng.random_range(20..=60));
            (every, seconds(rng.random_range(10..=90)))
        };
        let has_level = plan.always_has(Level::FOURTH);
        let stores = [
            StoreKind::Folder,
            StoreKind::Folder,
            StoreKind::Bucket,
            StoreKind::VersionedBucket,
        ];
        Self {
            store: stores[rng.random_range(0..stores.len())],
            jobs: rng.random_range(2..=3),
            every,
            records_every: seconds(rng.random_range(3..=6)),
            // With many, an erasure has more to do than the retention.
            keep: [2, 3, 4, 12][rng.random_range(0..4)],
            erase_after: (rng.random_ratio(7, 8) && has_level).then_some(erase_after),
            encrypts: rng.random_ratio(2, 3) && has_level,
        }
    }

    /// For how long the manual promises that a mistake can be undone.
    pub(crate) fn undo_time(&self) -> Duration {
        (self.every * (self.keep - 1)).max(self.erase_after.unwrap_or_default())
    }
}
