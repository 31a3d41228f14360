//! Only for takeovers at level 4, and for replaying their entries. From level 5, [blocks](super::version_blocks) replace this.

use super::key::Key;
use crate::ids::{TimeMs, VersionNumber};
use crate::limits::{TAKEOVER_SKIPPED_VERSIONS, VERSIONS_PER_KEY_MAX};

/// Home may have made versions that this region never got, and their numbers must get no other material. At least half of
/// the free numbers stay free.
pub(super) fn last_possible_version(key: &Key, now: TimeMs) -> VersionNumber {
    let newest = key.versions.iter().map(|(_, it)| it.created_at).max();
    let age_ms = now.0.saturating_sub(newest.unwrap_or(now).0);
    let missed = key
        .info
        .rotate_every
        .and_then(|it| age_ms.checked_div(it.as_ms()));
    let skipped = u32::try_from(missed.unwrap_or(0))
        .unwrap_or(u32::MAX)
        .saturating_add(TAKEOVER_SKIPPED_VERSIONS);
    let last = key.next_version().0.saturating_sub(1);
    VersionNumber(last.saturating_add(skipped.min(VERSIONS_PER_KEY_MAX.saturating_sub(last) / 2)))
}
