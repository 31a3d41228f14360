//! The random choices of trials. The same seed, kind and number draw the same trial. The machine decides when a process
//! runs and what a client's call meets, so that does not repeat.

use super::settings::Kind;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The random choices of one trial, or of one worker.
pub(super) struct Draws(pub(super) ChaCha8Rng);

impl Draws {
    pub(super) fn of_trial(seed: u64, kind: Kind, trial: u64) -> Self {
        Self::of_stream(seed, (kind.number() << 32) | trial)
    }

    pub(super) fn of_worker(seed: u64, worker: u64) -> Self {
        Self::of_stream(seed, (0xFF << 32) | worker)
    }

    pub(super) fn of_racer(seed: u64, racer: u64) -> Self {
        Self::of_stream(seed, (0xFE << 32) | racer)
    }

    fn of_stream(seed: u64, stream: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(stream);
        Self(rng)
    }

    /// True with a probability of `of / out_of`.
    pub(super) fn is(&mut self, of: u32, out_of: u32) -> bool {
        self.0.random_ratio(of, out_of)
    }

    pub(super) fn millis(&mut self, range: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.0.random_range(range))
    }

    /// Draws one of the items. There must be at least one.
    pub(super) fn one<T>(&mut self, of: impl IntoIterator<Item = T>) -> T {
        of.into_iter()
            .choose(&mut self.0)
            .expect("there is something to choose from")
    }
}
