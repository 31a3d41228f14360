//! A bounded cache of unwrapped versions. It evicts by the clock algorithm: a use only sets a flag, so uses do not
//! wait for each other.

use crate::limits::HSM_BUSY_PAUSE;
use conclave_core::{KeyId, VersionNumber};
use conclave_crypto::agree::AgreementKey;
use conclave_crypto::kem::DecapsulationKey;
use conclave_crypto::oaep::DecryptingKey;
use conclave_crypto::sign::{SigningKey, VerifyingKey};
use conclave_crypto::{PrivateMaterial, PublicKey};
use conclave_env::{Hsm, HsmError, HsmKey};
use parking_lot::RwLock;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::time::sleep;

/// A version's material, ready to be used.
pub(crate) enum Loaded {
    /// In locked memory, wiped when dropped.
    Software(PrivateMaterial),
    Signing(Box<Signing>),
    /// A private key for decryption, decapsulation or agreement.
    Receiving(Box<Receiving>),
    /// Inside the HSM. A signing key also has its public half, because verifying needs no HSM.
    Hsm(HsmKey, Option<Box<VerifyingKey>>),
}

/// The library wipes the secret parts when the value is dropped.
pub(crate) struct Signing {
    pub(crate) key: SigningKey,
    pub(crate) verifier: VerifyingKey,
}

/// The library wipes the secret parts when the value is dropped.
pub(crate) enum Receiving {
    Oaep(DecryptingKey),
    Kem(DecapsulationKey),
    Agreement(AgreementKey),
}

impl Receiving {
    pub(super) fn public_key(&self) -> &PublicKey {
        match self {
            Self::Oaep(key) => key.public_key(),
            Self::Kem(key) => key.public_key(),
            Self::Agreement(key) => key.public_key(),
        }
    }
}

type Name = (KeyId, VersionNumber);

struct Entry {
    loaded: Arc<Loaded>,
    was_used: AtomicBool,
}

#[derive(Default)]
struct Table {
    versions: HashMap<Name, Entry>,
    /// Each version once. The hand of the clock points to the front.
    clock: VecDeque<Name>,
}

impl Table {
    /// Takes out a version that was not used since the hand last passed it.
    fn evict(&mut self) -> Option<Arc<Loaded>> {
        // After one turn every flag is down, so the second turn finds a version.
        for _ in 0..=2 * self.clock.len() {
            let name = self.clock.pop_front()?;
            let Some(entry) = self.versions.get_mut(&name) else {
                continue;
            };
            if std::mem::take(entry.was_used.get_mut()) {
                self.clock.push_back(name);
            } else {
                return self.versions.remove(&name).map(|entry| entry.loaded);
            }
        }
        None
    }
}

pub(crate) struct LoadedVersions {
    table: RwLock<Table>,
    max: usize,
    hsm: Arc<dyn Hsm>,
}

impl LoadedVersions {
    pub(crate) fn new(max: usize, hsm: Arc<dyn Hsm>) -> Self {
        Self {
            table: RwLock::default(),
            max: max.max(1),
            hsm,
        }
    }

    pub(crate) fn find(&self, id: KeyId, number: VersionNumber) -> Option<Arc<Loaded>> {
        let table = self.table.read();
        let entry = table.versions.get(&(id, number))?;
        entry.was_used.store(true, Ordering::Relaxed);
        Some(Arc::clone(&entry.loaded))
    }

    /// Keeps a version and returns it. If another use has already loaded the version, keeps and returns that one.
    pub(crate) fn insert(&self, id: KeyId, number: VersionNumber, loaded: Loaded) -> Arc<Loaded> {
        let (kept, surplus) = {
            let table = &mut *self.table.write();
            let loaded = Arc::new(loaded);
            if let Some(earlier) = table.versions.get(&(id, number)) {
                (Arc::clone(&earlier.loaded), Some(loaded))
            } else {
                let is_full = table.versions.len() >= self.max;
                let evicted = if is_full { table.evict() } else { None };
                let entry = Entry {
                    loaded: Arc::clone(&loaded),
                    was_used: AtomicBool::new(false),
                };
                table.versions.insert((id, number), entry);
                table.clock.push_back((id, number));
                (loaded, evicted)
            }
        };
        if let Some(surplus) = surplus {
            Forgotten::of(self.hsm.clone(), [surplus]).remove();
        }
        kept
    }

    /// Forgets a version whose key is `gone` from the HSM, unless another use has loaded it again.
    pub(crate) fn forget(&self, id: KeyId, number: VersionNumber, gone: HsmKey) {
        let mut table = self.table.write();
        let is_it = |entry: &Entry| matches!(&*entry.loaded, Loaded::Hsm(key, _) if *key == gone);
        if table.versions.get(&(id, number)).is_some_and(is_it) {
            table.versions.remove(&(id, number));
            table.clock.retain(|name| *name != (id, number));
        }
    }

    pub(crate) fn forget_all(&self, gone: impl Fn(KeyId, VersionNumber) -> bool) -> Forgotten {
        let is_gone = |name: &Name| gone(name.0, name.1);
        let table = &mut *self.table.write();
        table.clock.retain(|name| !is_gone(name));
        let removed = table.versions.extract_if(|name, _| is_gone(name));
        let removed = removed.map(|(_, entry)| entry.loaded);
        Forgotten::of(self.hsm.clone(), removed)
    }
}

/// Keys that are still in the HSM although no use can find them any more.
#[must_use]
pub struct Forgotten {
    hsm: Arc<dyn Hsm>,
    keys: Vec<HsmKey>,
}

impl Forgotten {
    fn of(hsm: Arc<dyn Hsm>, versions: impl IntoIterator<Item = Arc<Loaded>>) -> Self {
        let key = |loaded: Arc<Loaded>| match &*loaded {
            Loaded::Hsm(key, _) => Some(*key),
            Loaded::Software(_) | Loaded::Signing(_) | Loaded::Receiving(_) => None,
        };
        let keys = versions.into_iter().filter_map(key).collect();
        Self { hsm, keys }
    }

    /// Removes the keys from the HSM in the background. A use that still has a handle gets `KeyGone` and loads the
    /// version again.
    pub fn remove(self) {
        if self.keys.is_empty() {
            return;
        }
        tokio::spawn(async move {
            for key in self.keys {
                let mut destroyed = self.hsm.destroy(key).await;
                while destroyed == Err(HsmError::Busy) {
                    sleep(HSM_BUSY_PAUSE).await;
                    destroyed = self.hsm.destroy(key).await;
                }
                if let Err(error) = destroyed {
                    tracing::warn!(%error, "a key that is not needed any more stays in the HSM until this node is sealed");
                }
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_hsm::SoftwareHsm;
    use conclave_mem::MemEntropy;

    fn table(max: usize) -> LoadedVersions {
        LoadedVersions::new(
            max,
            Arc::new(SoftwareHsm::new(Arc::new(MemEntropy::new(1)))),
        )
    }

    fn insert(table: &LoadedVersions, number: u32) -> Arc<Loaded> {
        let material = Loaded::Software(PrivateMaterial::from_slice(&[0; 32]).unwrap());
        table.insert(KeyId([1; 16]), VersionNumber(number), material)
    }

    fn holds(table: &LoadedVersions, number: u32) -> bool {
        let name = (KeyId([1; 16]), VersionNumber(number));
        table.table.read().versions.contains_key(&name)
    }

    fn touch(table: &LoadedVersions, number: u32) {
        assert!(table.find(KeyId([1; 16]), VersionNumber(number)).is_some());
    }

    #[test]
    fn is_bounded_and_keeps_what_is_used() {
        let table = table(4);
        for number in 1..=4 {
            insert(&table, number);
        }
        for number in 5..100 {
            touch(&table, 2);
            insert(&table, number);
            let sizes = {
                let table = table.table.read();
                (table.versions.len(), table.clock.len())
            };
            assert_eq!(sizes, (4, 4));
            assert!(holds(&table, 2), "after {number}");
            assert!(holds(&table, number));
        }
    }

    #[test]
    fn the_first_of_two_that_load_the_same_is_kept() {
        let table = table(4);
        let first = insert(&table, 1);
        assert!(Arc::ptr_eq(&first, &insert(&table, 1)));
    }

    /// Otherwise each item of a batch would load the key again, and would forget the keys of other items without
    /// removing them from the HSM.
    #[test]
    fn only_the_key_that_is_gone_is_forgotten() {
        let table = table(4);
        let (id, number) = (KeyId([1; 16]), VersionNumber(1));
        table.insert(id, number, Loaded::Hsm(HsmKey(7), None));
        table.forget(id, number, HsmKey(6));
        assert!(holds(&table, 1));
        table.forget(id, number, HsmKey(7));
        assert!(!holds(&table, 1));
    }

    #[test]
    fn what_is_gone_is_forgotten() {
        let table = table(4);
        for number in 1..=3 {
            insert(&table, number);
        }
        drop(table.forget_all(|id, number| id == KeyId([1; 16]) && number.0 != 2));
        assert_eq!(
            [1, 2, 3].map(|number| holds(&table, number)),
            [false, true, false]
        );
        assert_eq!(table.table.read().clock.len(), 1);
        for number in 4..=6 {
            insert(&table, number);
        }
        assert!(holds(&table, 2) && holds(&table, 6), "there is room again");
    }

    #[test]
    fn room_is_found_when_all_were_used() {
        let table = table(3);
        for number in 1..=3 {
            insert(&table, number);
            touch(&table, number);
        }
        insert(&table, 4);
        assert!(!holds(&table, 1) && holds(&table, 4));
    }
}
