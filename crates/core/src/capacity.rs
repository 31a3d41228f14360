//! How the keyrings share the limits of the cluster. As long as more than a quarter is free, each keyring gets what it
//! needs. After that, a keyring that has more than what is still free gets no more. So one tenant cannot take
//! everything, and a new tenant still finds room. Things that may be large also take a share of the memory.

use crate::limits::{
    ALIASES_MAX, CLOUD_KEYS_MAX, CLOUD_TARGETS_MAX, DATA_KEYS_MAX, ENTRIES_BYTES_MAX,
    ENTRY_BYTES_MAX, IMPORT_JOBS_MAX, KEYS_MAX, RULES_MAX, VERSIONS_MAX,
};
use crate::names::KeyringName;
use crate::refusal::{Refusal, SharedThing};
use std::collections::BTreeMap;

/// The rule applies when no more than one part in `PLENTY` is free.
const PLENTY: usize = 4;

fn max(what: SharedThing) -> usize {
    match what {
        SharedThing::Keys => KEYS_MAX,
        SharedThing::Versions => VERSIONS_MAX,
        SharedThing::DataKeys => DATA_KEYS_MAX,
        SharedThing::Aliases => ALIASES_MAX,
        SharedThing::ImportJobs => IMPORT_JOBS_MAX,
        SharedThing::Rules => RULES_MAX,
        SharedThing::Memory => ENTRIES_BYTES_MAX,
        SharedThing::CloudTargets => CLOUD_TARGETS_MAX,
        SharedThing::CloudKeys => CLOUD_KEYS_MAX,
    }
}

/// How many things there are, and the memory that they take. [`crate::access::Access`] counts the rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Capacity {
    /// The counts of each keyring, and under `None` the counts of all keyrings together. Counts of zero have no entry.
    counts: BTreeMap<(SharedThing, Option<KeyringName>), usize>,
}

impl Capacity {
    /// Checks that a keyring may have one more thing, even one of the maximum size.
    pub(crate) fn check_share(
        &self,
        what: SharedThing,
        keyring: &KeyringName,
    ) -> Result<(), Refusal> {
        self.check_part(what, keyring, 1)?;
        match what {
            SharedThing::Keys
            | SharedThing::Versions
            | SharedThing::DataKeys
            | SharedThing::CloudKeys => self.check_memory(keyring),
            SharedThing::Aliases
            | SharedThing::ImportJobs
            | SharedThing::Rules
            | SharedThing::CloudTargets
            | SharedThing::Memory => Ok(()),
        }
    }

    /// Checks that a keyring has memory left for a thing of the maximum size.
    pub(crate) fn check_memory(&self, keyring: &KeyringName) -> Result<(), Refusal> {
        self.check_part(SharedThing::Memory, keyring, ENTRY_BYTES_MAX)
    }

    /// The count of all keyrings together, and the limit.
    pub(crate) fn usage_of(&self, what: SharedThing) -> (usize, usize) {
        (self.count(&(what, None)), max(what))
    }

    fn check_part(
        &self,
        what: SharedThing,
        keyring: &KeyringName,
        more: usize,
    ) -> Result<(), Refusal> {
        let counts = [Some(keyring.clone()), None].map(|whose| self.count(&(what, whose)));
        check_room(what, keyring, counts.into(), more)
    }

    /// Counts one more thing. `bytes` is the memory that it takes, or 0 for small things.
    pub(crate) fn add(&mut self, what: SharedThing, keyring: &KeyringName, bytes: usize) {
        self.change(what, keyring, |count| count.saturating_add(1));
        self.resize(keyring, 0, bytes);
    }

    pub(crate) fn remove(&mut self, what: SharedThing, keyring: &KeyringName, bytes: usize) {
        self.change(what, keyring, |count| count.saturating_sub(1));
        self.resize(keyring, bytes, 0);
    }

    /// Changes the counted memory of a thing that has grown or shrunk.
    pub(crate) fn resize(&mut self, keyring: &KeyringName, from: usize, to: usize) {
        let resized = |count: usize| count.saturating_add(to).saturating_sub(from);
        self.change(SharedThing::Memory, keyring, resized);
    }

    fn change(
        &mut self,
        what: SharedThing,
        keyring: &KeyringName,
        change: impl Fn(usize) -> usize,
    ) {
        for whose in [None, Some(keyring.clone())] {
            let place = (what, whose);
            match change(self.count(&place)) {
                0 => self.counts.remove(&place),
                count => self.counts.insert(place, count),
            };
        }
    }

    fn count(&self, place: &(SharedThing, Option<KeyringName>)) -> usize {
        self.counts.get(place).copied().unwrap_or(0)
    }
}

/// Checks that a keyring that has `held` of `all` things may have `more`.
pub(crate) fn check_room(
    what: SharedThing,
    keyring: &KeyringName,
    (held, all): (usize, usize),
    more: usize,
) -> Result<(), Refusal> {
    let max = max(what);
    let free = max.saturating_sub(all);
    if free > max / PLENTY || held.saturating_add(more) <= free {
        return Ok(());
    }
    let number = |it: usize| {
        let is_memory = what == SharedThing::Memory;
        let number = if is_memory { it / 1024 } else { it };
        u64::try_from(number).unwrap_or(u64::MAX)
    };
    Err(Refusal::KeyringFull {
        keyring: keyring.clone(),
        what,
        held: number(held),
        free: number(free),
    })
}

#[cfg(test)]
impl Capacity {
    pub(crate) fn fill(&mut self, what: SharedThing, keyring: &KeyringName) {
        self.change(what, keyring, |_| max(what));
    }

    pub(crate) fn memory_of(&self, keyring: &KeyringName) -> usize {
        self.count(&(SharedThing::Memory, Some(keyring.clone())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(n: usize) -> KeyringName {
        KeyringName::new(&format!("tenant-{n}")).unwrap()
    }

    /// Adds import jobs until the keyring may have no more. Returns how many were added.
    fn fill(capacity: &mut Capacity, keyring: &KeyringName) -> usize {
        let what = SharedThing::ImportJobs;
        let mut taken = 0;
        while capacity.check_share(what, keyring).is_ok() {
            capacity.add(what, keyring, 0);
            taken += 1;
        }
        taken
    }

    #[test]
    fn greedy_keyrings_leave_room_for_others() {
        let mut capacity = Capacity::default();
        assert_eq!(fill(&mut capacity, &name(0)), 750);
        let taken: Vec<usize> = (1..4).map(|n| fill(&mut capacity, &name(n))).collect();
        assert_eq!(taken, [125, 63, 31]);
        let refusal = capacity.check_share(SharedThing::ImportJobs, &name(0));
        assert!(matches!(refusal, Err(Refusal::KeyringFull { held, .. }) if held == 750));
        for _ in 0..750 {
            capacity.remove(SharedThing::ImportJobs, &name(0), 0);
        }
        assert!(
            fill(&mut capacity, &name(0)) > 0,
            "what was given back is free"
        );
    }

    /// Keyrings with large data keys reach the memory limit long before the limit for the number of data keys.
    #[test]
    fn large_things_take_a_share_of_the_memory() {
        let mut capacity = Capacity::default();
        let large = ENTRY_BYTES_MAX;
        for n in 0..3 {
            while capacity
                .check_share(SharedThing::DataKeys, &name(n))
                .is_ok()
            {
                capacity.add(SharedThing::DataKeys, &name(n), large);
            }
        }
        let count = |what| capacity.count(&(what, None));
        let taken = count(SharedThing::Memory);
        assert!(taken > ENTRIES_BYTES_MAX / 8 * 7 && taken <= ENTRIES_BYTES_MAX);
        assert!(count(SharedThing::DataKeys) < DATA_KEYS_MAX / 8);
        let refusal = capacity.check_share(SharedThing::Versions, &name(0));
        let error = refusal.unwrap_err().to_string();
        let said = "tenant-0 has 1572864 KiB of keys, data keys, labels and encryption contexts";
        assert!(error.contains(said), "{error}");
    }
}
