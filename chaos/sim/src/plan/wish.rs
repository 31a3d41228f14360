//! What the caller asks of a run. The seed decides all the rest.

use super::{Stream, rng};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use std::time::Duration;

/// The choices that the caller of a run makes.
#[derive(Clone, Debug)]
pub struct Wish {
    pub seed: u64,
    /// Simulated time.
    pub length: Duration,
    pub profile: Profile,
    /// `None`: the seed draws them.
    pub disks: Option<Disks>,
}

impl Wish {
    /// One seed in eight has regions.
    pub(crate) fn has_regions(&self) -> bool {
        let is_drawn = self.profile == Profile::Drawn && self.disks.is_none() && self.seed % 8 == 6;
        is_drawn || matches!(self.profile, Profile::Regions | Profile::Pair)
    }

    /// A third of the runs with regions have a pair.
    pub(crate) fn has_pair(&self) -> bool {
        self.profile == Profile::Pair || (self.seed / 8).is_multiple_of(3)
    }

    /// The stream of an optional fault or workload, if this run has it. Only the seed and the name decide this.
    pub(crate) fn optional(&self, name: &'static str) -> Option<ChaCha8Rng> {
        let mut rng = rng(self.seed, Stream::Named(name));
        let is_drawn = rng.random_ratio(1, 3);
        (is_drawn || self.profile == Profile::Everything).then_some(rng)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// A model of a disk.
    Memory,
    /// The model and RocksDB side by side. Their contents are compared.
    RocksDb,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Profile {
    /// The seed draws the faults.
    #[default]
    Drawn,
    /// No faults at all.
    Calm,
    Everything,
    /// A home and two regions, with the faults of their links.
    Regions,
    /// The same, and home and one region switch over.
    Pair,
    /// Members that are 300 to 400 ms apart, with the `[raft]` settings of the manual, and without faults.
    Far,
    /// A small and quiet cluster, whose clocks leap often, with all that can happen to a repository of backups.
    Backups,
    /// A quiet cluster of three or five voters, which must serve during one long partition after the other.
    Partitions,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seeds_with(name: &'static str, profile: Profile) -> Vec<u64> {
        let wish = |seed| Wish {
            seed,
            length: Duration::from_secs(60),
            profile,
            disks: None,
        };
        (0..300)
            .filter(|seed| wish(*seed).optional(name).is_some())
            .collect()
    }

    #[test]
    fn each_optional_part_has_its_own_third_of_the_seeds() {
        let [one, other] = ["One", "Other"].map(|name| seeds_with(name, Profile::Drawn));
        assert!((70..130).contains(&one.len()), "{one:?}");
        assert_ne!(one, other);
        assert_eq!(seeds_with("One", Profile::Everything).len(), 300);
    }
}
