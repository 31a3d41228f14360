//! Shares the last room on a node's disk, so that one tenant cannot take the cluster down for all (docs/adr/0021).
//!
//! While the disk is nearly full, the node counts what its callers add to the log. Nobody may add more than is still free.

use crate::error::ServiceError;
use crate::limits::{
    DISK_RESERVE_BYTES, DISK_RESERVE_PARTS, DISK_STEADY_AFTER, DISK_WEIGHT, EMERGENCY_BYTES,
};
use conclave_core::{KeyringName, PrincipalName};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use tokio::time::Instant;

/// A keyring, because its administrator can have any number of principals. A principal answers for all that is in no keyring.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tenant {
    Keyring(KeyringName),
    Principal(PrincipalName),
}

/// `None` while there is enough room.
#[derive(Default)]
pub(crate) struct DiskShares(Mutex<Option<Shortage>>);

struct Shortage {
    free_bytes: u64,
    /// The least room so far, and since when.
    least: (u64, Instant),
    added_bytes: BTreeMap<Tenant, u64>,
    /// What principals have changed although their tenant was refused.
    emergency_bytes: BTreeMap<PrincipalName, usize>,
}

impl DiskShares {
    /// The room below which a disk is nearly full, unless the configuration says otherwise. `key_bytes` is the size of all keys.
    pub(crate) fn usual_reserve(disk_bytes: u64, key_bytes: u64) -> u64 {
        (DISK_RESERVE_BYTES + 2 * key_bytes).min(disk_bytes / DISK_RESERVE_PARTS)
    }

    pub(crate) fn observe(&self, free: u64, reserve: u64) {
        let (mut shortage, now) = (self.0.lock(), Instant::now());
        let is_short = free < reserve;
        // With an archive, a disk can stay nearly full for ever, and nobody is to blame.
        shortage.take_if(|it| !is_short || now > it.least.1 + DISK_STEADY_AFTER);
        if !is_short {
            return;
        }
        let shortage = shortage.get_or_insert_with(|| Shortage {
            free_bytes: free,
            least: (free, now),
            added_bytes: BTreeMap::new(),
            emergency_bytes: BTreeMap::new(),
        });
        shortage.free_bytes = free;
        shortage.least = shortage.least.min((free, now));
    }

    pub(crate) fn take(
        &self,
        tenant: impl FnOnce() -> Tenant,
        bytes: usize,
    ) -> Result<(), ServiceError> {
        let Some(shortage) = &mut *self.0.lock() else {
            return Ok(());
        };
        let (tenant, free_bytes) = (tenant(), shortage.free_bytes);
        let added_bytes = shortage.added_bytes.entry(tenant.clone()).or_default();
        if *added_bytes > free_bytes {
            let tenant = tenant.to_string();
            return Err(ServiceError::DiskShareUsed { tenant });
        }
        *added_bytes += DISK_WEIGHT * bytes as u64;
        Ok(())
    }

    /// Each principal can always make a few changes. So a flood never keeps anybody from stopping it, or from unsealing a node.
    pub(crate) fn take_for_change(
        &self,
        principal: &PrincipalName,
        tenant: impl FnOnce() -> Tenant,
        bytes: usize,
    ) -> Result<(), ServiceError> {
        self.take(tenant, bytes).or_else(|refusal| {
            let Some(shortage) = &mut *self.0.lock() else {
                return Ok(());
            };
            let used = shortage
                .emergency_bytes
                .entry(principal.clone())
                .or_default();
            if *used >= EMERGENCY_BYTES {
                return Err(refusal);
            }
            *used += bytes;
            Ok(())
        })
    }
}

impl fmt::Display for Tenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Keyring(name) => write!(f, "keyring {name}"),
            Self::Principal(name) => write!(f, "principal {name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESERVE: u64 = 10_000;

    fn keyring(name: &str) -> Tenant {
        Tenant::Keyring(KeyringName::new(name).unwrap())
    }

    /// Adds 10 bytes at a time, until the keyring is refused or the disk is full. Returns what is free then.
    fn fill(disk: &DiskShares, name: &str, mut free: u64) -> u64 {
        disk.observe(free, RESERVE);
        while free > 0 && disk.take(|| keyring(name), 10).is_ok() {
            free -= 10 * DISK_WEIGHT;
            disk.observe(free, RESERVE);
        }
        free
    }

    #[tokio::test(start_paused = true)]
    async fn each_tenant_leaves_half_of_the_last_room_until_there_is_more_or_the_disk_is_steady() {
        let disk = DiskShares::default();
        assert_eq!(fill(&disk, "first", 80_000), 4_880);
        assert_eq!(fill(&disk, "second", 4_880), 2_400);
        assert_eq!(fill(&disk, "first", 2_400), 2_400);
        assert_eq!(fill(&disk, "first", 10_000), 4_880);

        tokio::time::advance(DISK_STEADY_AFTER).await;
        assert_eq!(fill(&disk, "first", 4_800), 4_800);
        tokio::time::advance(DISK_STEADY_AFTER).await;
        assert_eq!(fill(&disk, "first", 4_880), 4_880);
        tokio::time::advance(DISK_STEADY_AFTER).await;
        assert_eq!(fill(&disk, "first", 4_880), 2_400);
    }

    #[test]
    fn the_reserve_grows_with_the_keys_and_not_with_the_disk() {
        const GIB: u64 = 1 << 30;
        assert_eq!(DiskShares::usual_reserve(1_000 * GIB, 0), GIB);
        assert_eq!(DiskShares::usual_reserve(1_000 * GIB, 2 * GIB), 5 * GIB);
        assert_eq!(DiskShares::usual_reserve(5 * GIB, 2 * GIB), GIB / 2);
    }

    #[test]
    fn a_reserve_of_nothing_refuses_nobody() {
        let disk = DiskShares::default();
        disk.observe(0, 0);
        assert!((0..100).all(|_| disk.take(|| keyring("busy"), 1_000).is_ok()));
    }

    #[test]
    fn each_principal_can_make_a_few_changes_in_a_refused_keyring() {
        let disk = DiskShares::default();
        fill(&disk, "flooded", 8_000);
        let changes = |name| {
            let principal = PrincipalName::new(name).unwrap();
            let change = |_: &u32| {
                disk.take_for_change(&principal, || keyring("flooded"), EMERGENCY_BYTES / 4)
                    .is_ok()
            };
            (0..100).filter(change).count()
        };
        assert_eq!(
            [changes("thief"), changes("thief"), changes("admin")],
            [4, 0, 4]
        );
    }
}
