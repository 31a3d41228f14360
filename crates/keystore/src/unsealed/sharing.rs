//! Secrets on their way between home and a region. They are in clear only here, between two wraps (docs/internals/format/link.md).
//! A key of protection HSM is not: it stays under its HSM KEK all the way.

use super::{Unsealed, locked_in};
use crate::error::{KeystoreError, failed};
use conclave_core::keys::KeyCopy;
use conclave_core::limits::POSSESSION_PROOFS_MAX;
use conclave_core::refusal::RegionRefusal;
use conclave_core::regions::{PossessionProof, Reply, Update};
use conclave_core::{
    ClusterId, Fingerprint, Key, KeyInfo, Keys, Protection, Refusal, Revision, VersionNumber,
    Wrapped,
};
use conclave_crypto::link::{self, RegionKeys};
use conclave_crypto::wrap::{unwrap_private, wrap_private};
use conclave_crypto::{Binding, CryptoError, SoftwareKek, mac};
use parking_lot::Mutex;
use std::sync::Arc;

/// What an unsealed node of a region has for its link.
#[derive(Default)]
pub(super) struct Linked {
    /// By [`conclave_core::regions::Home::salt`].
    keys: Mutex<Option<(Revision, Arc<LinkKeys>)>>,
}

/// The keys of this cluster for one link. Only [`Unsealed::unwrap_reply`] opens what is sent to them.
pub struct LinkKeys {
    salt: Vec<u8>,
    keys: RegionKeys,
}

impl LinkKeys {
    pub fn signing_key(&self) -> [u8; 32] {
        self.keys.signing_key()
    }

    pub fn receiving_key(&self) -> Vec<u8> {
        self.keys.receiving_key()
    }

    pub fn sign(&self, request: &[u8]) -> Result<Vec<u8>, CryptoError> {
        self.keys.sign(request)
    }
}

impl Unsealed {
    /// A restored cluster has another `incarnation`, so it never speaks for the cluster from which it was copied.
    pub fn region_keys(
        &self,
        since: Revision,
        incarnation: ClusterId,
    ) -> Result<Arc<LinkKeys>, KeystoreError> {
        let mut known = self.linked.keys.lock();
        if let Some((_, keys)) = known
            .as_ref()
            .filter(|(known_since, _)| *known_since == since)
        {
            return Ok(keys.clone());
        }
        let salt = [incarnation.as_bytes().as_slice(), &since.0.to_be_bytes()].concat();
        let keys = Arc::new(self.link_keys(salt)?);
        Ok(known.insert((since, keys)).1.clone())
    }

    /// At home: the keys for which a region wraps what it hands back. The salt is shorter than that of any region.
    pub fn hand_back_keys(&self, link: Fingerprint) -> Result<LinkKeys, KeystoreError> {
        self.link_keys(link.0.to_vec())
    }

    fn link_keys(&self, salt: Vec<u8>) -> Result<LinkKeys, KeystoreError> {
        let keys = RegionKeys::new(&self.service.current.secret, &salt).map_err(failed)?;
        Ok(LinkKeys { salt, keys })
    }

    /// In a region: replaces the material of each version by its digest.
    pub fn put_digests(&self, items: &mut [Update]) -> Result<(), KeystoreError> {
        for item in items {
            let Update::Key(copy) = item else { continue };
            let KeyCopy { info, versions, .. } = &mut **copy;
            for (number, version) in versions {
                if let Some(wrapped) = &mut version.wrapped {
                    let blob = self.digest_of((info, *number), wrapped)?.into();
                    *wrapped = Wrapped {
                        blob,
                        ..Wrapped::nothing()
                    };
                }
            }
        }
        Ok(())
    }

    /// In a region: proofs for the primary versions of some of home's keys.
    pub fn prove_possession(&self, keys: &Keys) -> Vec<PossessionProof> {
        let of_home = keys.list("", None).filter(|key| key.info.is_of_home());
        let proofs = of_home.filter_map(|key| self.proof_of(key, key.info.primary));
        proofs.take(POSSESSION_PROOFS_MAX).collect()
    }

    /// At home: whether the sender of these proofs has one of this cluster's keys.
    pub fn is_possession_proved(&self, keys: &Keys, proofs: &[PossessionProof]) -> bool {
        proofs.iter().take(POSSESSION_PROOFS_MAX).any(|theirs| {
            let key = keys.by_id(theirs.key).filter(|key| !key.info.is_of_home());
            let ours = key.and_then(|key| self.proof_of(key, theirs.version));
            ours.is_some_and(|ours| mac::compare(&ours.digest, &theirs.digest).is_ok())
        })
    }

    fn proof_of(&self, key: &Key, version: VersionNumber) -> Option<PossessionProof> {
        let wrapped = key.versions.get(version)?.wrapped.as_ref()?;
        Some(PossessionProof {
            key: key.info.id,
            version,
            digest: self.digest_of((&key.info, version), wrapped).ok()?,
        })
    }

    /// The same in all clusters that have this material in this place.
    pub fn digest_of(
        &self,
        (info, number): (&KeyInfo, VersionNumber),
        wrapped: &Wrapped,
    ) -> Result<[u8; 32], KeystoreError> {
        let binding = self.binding(info.id, number, info.algorithm, info.protection);
        let tampered = || KeystoreError::tampered(&info.name, number);
        let material = self.unwrap(&binding, wrapped)?.ok_or_else(tampered)?;
        Ok(link::digest(
            &[info.id.as_bytes().as_slice(), &number.0.to_be_bytes()].concat(),
            &material,
        ))
    }

    /// Moves the material of the keys in a reply under a fresh key for the other cluster, and returns this key.
    pub(crate) fn wrap_items(
        &self,
        reply: &mut Reply,
        receiving_key: &[u8],
    ) -> Result<SoftwareKek, KeystoreError> {
        let key;
        (reply.encapsulated, key) = link::encapsulate(receiving_key).map_err(failed)?;
        self.each_version(reply, |binding, (info, public), wrapped| {
            let (opened, hsm_kek) = if info.protection == Protection::Hsm {
                let inside = self.unwrap_inside(&binding, public, wrapped)?;
                let name = self.public_name(wrapped.hsm_kek())?;
                (inside.map(|blob| (binding, blob)), Some(name))
            } else {
                (self.unwrap_either(&binding, wrapped)?, None)
            };
            let (binding, material) =
                opened.ok_or_else(|| KeystoreError::tampered(&info.name, binding.version))?;
            let sent = Wrapped {
                kek: wrapped.kek,
                blob: wrap_private(&key, self.keystore.entropy.draw(), &binding, &material),
                tag: Vec::new(),
            };
            Ok(sent.under_hsm_kek(hsm_kek))
        })?;
        Ok(key)
    }

    /// Moves the material in a reply of the cluster `home` under this cluster's keys. What was locked in there stays locked in. The keys
    /// of credentials are stored for the region's `first` home.
    pub fn unwrap_reply(
        &self,
        reply: &mut Reply,
        keys: &LinkKeys,
        home: ClusterId,
        first: ClusterId,
    ) -> Result<(), KeystoreError> {
        let has_secret = |update: &Update| {
            matches!(
                update,
                Update::Key(_) | Update::ServiceKey(_) | Update::CredentialKeys(_)
            )
        };
        if !reply.updates.iter().any(has_secret) {
            return Ok(());
        }
        let misfit =
            |what: &str| Refusal::from(RegionRefusal::Misfit(format!("the wrap of {what}")));
        // Derived again, so that no other `Unsealed`, whose KEK the caller may know, can open the reply.
        let own = self.link_keys(keys.salt.clone())?;
        let key = own
            .keys
            .decapsulate(&reply.encapsulated)
            .map_err(|_| misfit("the reply"))?;
        for update in &mut reply.updates {
            self.store_credential_keys(&key, (home, first), update)
                .map_err(|_| misfit("the service key"))?;
        }
        self.each_version(reply, |ours, (info, public), wrapped| {
            let open = |binding: Binding<'static>| {
                let theirs = Binding {
                    cluster: home,
                    ..binding
                };
                Some((binding, unwrap_private(&key, &theirs, &wrapped.blob).ok()?))
            };
            let opened = locked_in(&ours).into_iter().chain([ours]).find_map(open);
            let (binding, material) = opened.ok_or_else(|| misfit(info.name.as_str()))?;
            if info.protection == Protection::Software {
                return self.wrap(&binding, material.expose());
            }
            let hsm_kek = wrapped
                .hsm_kek()
                .ok_or_else(|| misfit(info.name.as_str()))?;
            let inside = self.wrap_inside(&binding, public, material.expose())?;
            Ok(inside.under_hsm_kek(Some(hsm_kek)))
        })
    }

    /// `rewrap` also gets the key, and the public half of the version.
    fn each_version(
        &self,
        reply: &mut Reply,
        rewrap: impl Fn(
            Binding<'static>,
            (&KeyInfo, Option<&[u8]>),
            &Wrapped,
        ) -> Result<Wrapped, KeystoreError>,
    ) -> Result<(), KeystoreError> {
        for update in &mut reply.updates {
            let Update::Key(copy) = update else { continue };
            let KeyCopy { info, versions, .. } = &mut **copy;
            for (number, version) in versions {
                if let Some(wrapped) = &mut version.wrapped {
                    let binding = self.binding(info.id, *number, info.algorithm, info.protection);
                    *wrapped = rewrap(binding, (&*info, version.public.as_deref()), wrapped)?;
                }
            }
        }
        Ok(())
    }
}
