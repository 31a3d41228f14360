//! The keys that verify home's credentials, on their way to a region and in its nodes (docs/internals/format/link.md).

use super::service::binding;
use super::{Unsealed, keep_from_swap};
use conclave_core::regions::{CredentialKeys, CredentialKeysId, Home, Request, Update};
use conclave_core::{ClusterId, CredentialId, KeyringName, State};
use conclave_crypto::credential::ServiceKey;
use conclave_crypto::wrap::{unwrap_private, wrap_private};
use conclave_crypto::{Binding, CryptoError, SoftwareKek, link};
use conclave_env::Entropy;
use parking_lot::RwLock;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The keys that a region lacks.
pub(crate) enum Lacking {
    /// Home has no keys by keyring.
    Whole,
    ByKeyring {
        id: CredentialKeysId,
        keyrings: Vec<KeyringName>,
        old: BTreeSet<CredentialId>,
    },
}

/// In a region: home's current and previous key, as far as this node has needed them.
#[derive(Default)]
pub(super) struct HomeKeys([RwLock<Option<Loaded>>; 2]);

struct Loaded {
    /// The number of this cluster's secret that has opened the key, and the first of its wraps.
    from: (u32, Vec<u8>),
    key: Arc<ServiceKey>,
}

impl Unsealed {
    /// At home. `None` if the region has all that this node can give it.
    pub(crate) fn lacking_keys(&self, state: &State, request: &Request) -> Option<Lacking> {
        let Some(service) = state.custody()?.service() else {
            // A node whose state has lost the secret must not send a whole key.
            return (!request.has_service_key && self.service.is_whole).then_some(Lacking::Whole);
        };
        let (listed, keyrings) = state.regions().link(request.link)?.1.open_keyrings();
        let id = CredentialKeysId {
            listed,
            number: service.number,
            is_complete: service.number == self.service.number,
        };
        let theirs = request.later.credential_keys;
        let has_them = (theirs.listed, theirs.number) == (id.listed, id.number)
            && (theirs.is_complete || !id.is_complete);
        (!has_them).then(|| Lacking::ByKeyring {
            id,
            keyrings,
            old: state.custodians().old_credentials().ids.clone(),
        })
    }

    /// At home: wraps the keys under the key of a reply.
    pub(super) fn wrap_credential_keys(
        &self,
        (entropy, kek): (&dyn Entropy, &SoftwareKek),
        lacking: Lacking,
    ) -> Update {
        let wrapped = |key: Option<&ServiceKey>, keyrings: &[KeyringName]| {
            let parts = key.map(|it| it.parts(keyrings.iter().map(KeyringName::as_str)));
            let wrap = |part| wrap_private(kek, entropy.draw(), &place(self.cluster), part);
            parts.iter().flatten().map(wrap).collect::<Vec<_>>()
        };
        match lacking {
            Lacking::Whole => {
                Update::ServiceKey(wrapped(Some(&self.service.current.key), &[]).concat())
            }
            Lacking::ByKeyring { id, keyrings, old } => {
                let previous = id.number.checked_sub(1).filter(|_| !old.is_empty());
                Update::CredentialKeys(Box::new(CredentialKeys {
                    id,
                    current: wrapped(self.service_key(id.number), &keyrings),
                    previous: wrapped(previous.and_then(|it| self.service_key(it)), &keyrings),
                    old,
                    ..CredentialKeys::default()
                }))
            }
        }
    }

    /// In a region: moves the keys in an update from the key of a reply under this cluster's storing key.
    pub(super) fn store_credential_keys(
        &self,
        (entropy, kek): (&dyn Entropy, &SoftwareKek),
        home: ClusterId,
        update: &mut Update,
    ) -> Result<(), CryptoError> {
        let wraps: Vec<_> = if let Update::ServiceKey(wrapped) = update {
            vec![wrapped]
        } else if let Update::CredentialKeys(keys) = update {
            keys.current.iter_mut().chain(&mut keys.previous).collect()
        } else {
            return Ok(());
        };
        let storing = link::storing_key(&self.service.current.secret);
        for wrapped in wraps {
            let part = unwrap_private(kek, &place(home), wrapped)?;
            *wrapped = wrap_private(&storing, entropy.draw(), &place(home), &part);
        }
        Ok(())
    }

    /// In a region: the key of home that proves this credential. `None` unless this cluster's secret of this `number` opens it. So after a
    /// takeover, home's key ends with the secret under which it came.
    pub(crate) fn key_of_home(
        &self,
        home: &Home,
        id: CredentialId,
        number: u32,
    ) -> Option<Arc<ServiceKey>> {
        let [current, previous] = &self.home_keys.0;
        let (slot, wraps) = match home.credential_keys.as_deref() {
            Some(keys) if keys.old.contains(&id) => (previous, keys.previous.as_slice()),
            Some(keys) => (current, keys.current.as_slice()),
            None => (current, home.service_key.as_slice()),
        };
        let first = wraps.first()?;
        let is_current = |it: &&Loaded| (it.from.0, &it.from.1) == (number, first);
        if let Some(loaded) = slot.read().as_ref().filter(is_current) {
            return Some(loaded.key.clone());
        }
        let storing = link::storing_key(&self.service.numbered(number)?.secret);
        let open = |it: &Vec<u8>| unwrap_private(&storing, &place(home.cluster), it).ok();
        let parts: Vec<_> = wraps.iter().map(open).collect::<Option<_>>()?;
        let key = Arc::new(ServiceKey::from_parts(&parts)?);
        key.expose().for_each(|it| keep_from_swap(it));
        *slot.write() = Some(Loaded {
            from: (number, first.clone()),
            key: key.clone(),
        });
        Some(key)
    }

    /// Wipes the keys that the state no longer has.
    pub(crate) fn follow_service_key(&self, home: Option<&Home>) {
        let keys = home.and_then(|it| it.credential_keys.as_deref());
        let firsts = [
            home.and_then(|it| it.service_key.as_ref()),
            keys.and_then(|it| it.current.first()),
            keys.and_then(|it| it.previous.first()),
        ];
        for slot in &self.home_keys.0 {
            slot.write()
                .take_if(|it| !firsts.contains(&Some(&it.from.1)));
        }
    }
}

fn place(home: ClusterId) -> Binding<'static> {
    binding(home, "service-key")
}
