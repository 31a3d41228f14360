//! The keys that verify home's credentials, on their way to a region and in its nodes (docs/internals/format/link.md).

use super::Unsealed;
use super::service::{CredentialVerifier, binding};
use crate::keystore::keep_from_swap;
use conclave_core::regions::{
    CredentialKeys, CredentialKeysFields, CredentialKeysId, Home, Request, Update,
};
use conclave_core::{ClusterId, CredentialId, Feature, KeyringName, Later, State};
use conclave_crypto::credential::ServiceKey;
use conclave_crypto::wrap::{unwrap_private, wrap_private};
use conclave_crypto::{Binding, CryptoError, PrivateMaterial, SoftwareKek, link};
use parking_lot::RwLock;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The keys that a region lacks.
pub struct Lacking(Parts);

enum Parts {
    /// Home has no keys by keyring.
    Whole,
    ByKeyring {
        id: CredentialKeysId,
        keyrings: Vec<KeyringName>,
        old: BTreeSet<CredentialId>,
        /// The standby gets them entire.
        is_standby: bool,
        /// The region's parts of the key of the other site, or of the former home.
        inherited: Vec<PrivateMaterial>,
        origin: [u8; 16],
    },
}

/// In a region: home's current and previous key, and that of its other site, as far as this node has needed them.
#[derive(Default)]
pub(super) struct HomeKeys([RwLock<Option<Loaded>>; 3]);

struct Loaded {
    /// The number of this cluster's secret that has opened the key, and the first of its wraps.
    from: (u32, Vec<u8>),
    key: Arc<CredentialVerifier>,
}

impl Unsealed {
    /// At home. `None` if the region has all that this node can give it.
    pub fn lacking_keys(&self, state: &State, request: &Request) -> Option<Lacking> {
        let (regions, custody) = (state.regions(), state.custody()?);
        let other = regions.home().filter(|_| state.has(Feature::Pairs));
        if custody.service().is_none() && other.is_none() {
            // A node whose state has lost the secret must not send a whole key.
            return (!request.has_service_key && self.service.is_whole)
                .then_some(Lacking(Parts::Whole));
        }
        let (_, link) = regions.link(request.link)?;
        let (listed, keyrings) = link.open_keyrings();
        let id = CredentialKeysId {
            listed,
            number: custody.service_number(),
            is_complete: custody.service_number() == self.service.number,
        };
        let (theirs, is_standby) = (request.later.credential_keys, regions.is_standby(link));
        let origin = regions.origin_of_keys(state.cluster(), link);
        let has_them = (theirs.listed, theirs.number) == (id.listed, id.number)
            && (theirs.is_complete || !id.is_complete)
            && request.later.origin_of_keys == origin;
        (!has_them).then(|| {
            Lacking(Parts::ByKeyring {
                inherited: (other.filter(|site| site.cluster != link.offer.region))
                    .and_then(|site| self.inherited_parts(site, &keyrings, id.number))
                    .unwrap_or_default(),
                id,
                keyrings,
                old: state.custodians().old_credentials().ids.clone(),
                is_standby,
                origin,
            })
        })
    }

    /// What a region with these keyrings needs of the key that this cluster has got as a region.
    fn inherited_parts(
        &self,
        home: &Home,
        keyrings: &[KeyringName],
        number: u32,
    ) -> Option<Vec<PrivateMaterial>> {
        let keys = home.credential_keys.as_deref();
        let wraps = keys.map_or(home.service_key.as_slice(), |keys| &keys.current);
        let parts = self.open_parts(home, wraps, number)?;
        let derived =
            ServiceKey::from_parts(&parts)?.parts(keyrings.iter().map(KeyringName::as_str));
        if !derived.is_empty() {
            return Some(derived);
        }
        // This cluster has only parts itself: the common key, and then one for each of its keyrings.
        let names = keys?.later.keyrings.iter();
        let is_needed = std::iter::once(true).chain(names.map(|name| keyrings.contains(name)));
        let needed = parts.into_iter().zip(is_needed);
        Some(
            needed
                .filter_map(|(part, is_needed)| is_needed.then_some(part))
                .collect(),
        )
    }

    fn open_parts(
        &self,
        home: &Home,
        wraps: &[Vec<u8>],
        number: u32,
    ) -> Option<Vec<PrivateMaterial>> {
        let storing = link::storing_key(&self.service.numbered(number)?.secret);
        let open = |blob: &Vec<u8>| unwrap_private(&storing, &place(home.first()), blob).ok();
        wraps.iter().map(open).collect()
    }

    /// At home: wraps the keys under the key of a reply.
    pub(crate) fn wrap_credential_keys(&self, kek: &SoftwareKek, lacking: Lacking) -> Update {
        let wrapped = |parts: Vec<PrivateMaterial>| {
            let wrap = |part| {
                wrap_private(
                    kek,
                    self.keystore.entropy.draw(),
                    &place(self.cluster),
                    part,
                )
            };
            parts.iter().map(wrap).collect::<Vec<_>>()
        };
        let Parts::ByKeyring {
            id,
            keyrings,
            old,
            is_standby,
            inherited,
            origin,
        } = lacking.0
        else {
            return Update::ServiceKey(wrapped(self.service.current.verifier.0.entire()).concat());
        };
        let parts = |number: Option<u32>| match number.and_then(|number| self.service_key(number)) {
            Some(CredentialVerifier(key)) if is_standby => key.entire(),
            Some(CredentialVerifier(key)) => key.parts(keyrings.iter().map(KeyringName::as_str)),
            None => Vec::new(),
        };
        let previous = id.number.checked_sub(1).filter(|_| !old.is_empty());
        let (current, previous) = (wrapped(parts(Some(id.number))), wrapped(parts(previous)));
        Update::CredentialKeys(Box::new(CredentialKeys {
            id,
            current,
            previous,
            old,
            later: Later(CredentialKeysFields {
                keyrings,
                inherited: wrapped(inherited),
                origin,
                later: Later::default(),
            }),
        }))
    }

    /// In a region: moves the keys in an update from the key of a reply under this cluster's storing key.
    pub(super) fn store_credential_keys(
        &self,
        kek: &SoftwareKek,
        (home, first): (ClusterId, ClusterId),
        update: &mut Update,
    ) -> Result<(), CryptoError> {
        let wraps: Vec<_> = if let Update::ServiceKey(wrapped) = update {
            vec![wrapped]
        } else if let Update::CredentialKeys(keys) = update {
            let keys = &mut **keys;
            let all = [
                &mut keys.current,
                &mut keys.previous,
                &mut keys.later.inherited,
            ];
            all.into_iter().flatten().collect()
        } else {
            return Ok(());
        };
        let storing = link::storing_key(&self.service.current.secret);
        for wrapped in wraps {
            let part = unwrap_private(kek, &place(home), wrapped)?;
            *wrapped = wrap_private(&storing, self.keystore.entropy.draw(), &place(first), &part);
        }
        Ok(())
    }

    /// In a region: the keys of home, and of its other site, that may prove this credential. This cluster's secret of this `number` must
    /// open them. So after a takeover, home's key ends with the secret under which it came.
    pub fn keys_of_home(
        &self,
        home: &Home,
        id: CredentialId,
        number: u32,
    ) -> [Option<Arc<CredentialVerifier>>; 2] {
        let ([current, previous, other], keys) =
            (&self.home_keys.0, home.credential_keys.as_deref());
        let own = match keys {
            Some(keys) if keys.old.contains(&id) => (previous, keys.previous.as_slice()),
            Some(keys) => (current, keys.current.as_slice()),
            None => (current, home.service_key.as_slice()),
        };
        let inherited = (other, keys.map_or(&[][..], |keys| &keys.later.inherited));
        [own, inherited].map(|(slot, wraps)| self.load_key(slot, (home, wraps), number))
    }

    fn load_key(
        &self,
        slot: &RwLock<Option<Loaded>>,
        (home, wraps): (&Home, &[Vec<u8>]),
        number: u32,
    ) -> Option<Arc<CredentialVerifier>> {
        let first = wraps.first()?;
        let is_current = |loaded: &&Loaded| (loaded.from.0, &loaded.from.1) == (number, first);
        if let Some(loaded) = slot.read().as_ref().filter(is_current) {
            return Some(loaded.key.clone());
        }
        let parts = self.open_parts(home, wraps, number)?;
        let key = Arc::new(CredentialVerifier(ServiceKey::from_parts(&parts)?));
        key.0.expose().for_each(|secret| keep_from_swap(secret));
        *slot.write() = Some(Loaded {
            from: (number, first.clone()),
            key: key.clone(),
        });
        Some(key)
    }

    /// Wipes the keys that the state no longer has.
    pub fn follow_service_key(&self, home: Option<&Home>) {
        let keys = home.and_then(|home| home.credential_keys.as_deref());
        let firsts = [
            home.and_then(|home| home.service_key.as_ref()),
            keys.and_then(|keys| keys.current.first()),
            keys.and_then(|keys| keys.previous.first()),
            keys.and_then(|keys| keys.later.inherited.first()),
        ];
        for slot in &self.home_keys.0 {
            slot.write()
                .take_if(|loaded| !firsts.contains(&Some(&loaded.from.1)));
        }
    }
}

fn place(home: ClusterId) -> Binding<'static> {
    binding(home, "service-key")
}
