//! A change that home has made, but must not acknowledge yet.

use conclave_core::{KeyringName, RegionName};
use std::fmt::Write as _;

/// An error names no more of them.
const NAMED_MAX: usize = 4;

#[derive(Clone, Debug)]
pub struct Pending {
    pub region: RegionName,
    pub keyring: KeyringName,
    /// How long the change waits if the region stays silent.
    pub left_ms: u64,
}

pub(super) fn describe(all: &[Pending]) -> String {
    let mut text = String::new();
    for Pending {
        region,
        keyring,
        left_ms,
    } in all.iter().take(NAMED_MAX)
    {
        let seconds = left_ms.div_ceil(1_000).max(1);
        write!(
            text,
            "; region {region} may use keyring {keyring} without it for {seconds} s more"
        )
        .expect("a string takes all");
    }
    if all.len() > NAMED_MAX {
        write!(text, "; and {} more", all.len() - NAMED_MAX).expect("a string takes all");
    }
    text
}
