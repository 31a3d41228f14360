//! The level of the cluster: which commands and fields all its nodes understand (docs/adr/0024).

mod feature;

pub use feature::Feature;

use serde::{Deserialize, Serialize};
use std::fmt;

/// From 1. It only rises, by one at a time. Only tests and the table of [`Feature`] name a level above the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Level(u32);

impl Level {
    pub const FIRST: Self = Self(1);
    /// The level of release 0.1.0. It is frozen: nothing may change what a cluster writes at this level.
    pub const SECOND: Self = Self(2);
    /// The level of release 0.2.0. It is frozen, too.
    pub const THIRD: Self = Self(3);
    /// The level of release 0.3.0. It is frozen, too.
    pub const FOURTH: Self = Self(4);
    /// The open level. Everything that is new since release 0.3.0 belongs to it.
    pub const FIFTH: Self = Self(5);
    /// The highest level that this version of the program supports.
    #[cfg(not(feature = "next-level"))]
    pub const NEWEST: Self = Self::FIFTH;
    #[cfg(feature = "next-level")]
    pub const NEWEST: Self = Self::FIFTH.next();
    /// The row of the level in the table `Meta`. Missing at the first level. This row never changes its format, so that
    /// every version can read it.
    pub const ROW: &[u8] = b"level";

    pub fn new(number: u32) -> Option<Self> {
        (number > 0).then_some(Self(number))
    }

    pub fn number(self) -> u32 {
        self.0
    }

    /// Whether a cluster at this level may use the feature.
    pub fn has(self, feature: Feature) -> bool {
        self >= feature.level()
    }

    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The value of [`Self::ROW`].
    pub fn to_row(self) -> Vec<u8> {
        self.0.to_be_bytes().to_vec()
    }

    /// Reads the value of [`Self::ROW`].
    pub fn from_row(value: &[u8]) -> Option<Self> {
        Self::new(u32::from_be_bytes(value.try_into().ok()?))
    }
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
