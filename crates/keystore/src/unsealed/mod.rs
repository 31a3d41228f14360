//! The keys of an unsealed node, and the operations on them.
//!
//! Sealing drops these keys: the secret types wipe them in memory, and [`conclave_env::Hsm::clear`] removes them from
//! the HSM.

mod audit_key;
mod drawn;
mod generate;
mod home_credentials;
mod hsm_keks;
mod imports;
mod inside;
mod inside_imports;
mod keks;
mod loaded;
mod many;
mod messages;
mod pairs;
mod place;
mod ready;
mod receiving;
mod service;
mod sharing;
mod signers;
mod signing;
mod software_keks;
mod trial;
mod vault;

use crate::error::KeystoreError;
use crate::keystore::{Keystore, keep_from_swap};
use crate::limits::{
    HSM_PLACES, HSM_PLACES_EACH, HSM_PLACES_LONG, LOADED_VERSIONS_MAX, LONG_BATCHES_EACH,
};
pub use audit_key::LogToSign;
use conclave_core::{
    Algorithm, AuditTree, ClusterId, Custody, Generation, KekNumber, KeyId, KeyName, Protection,
    SetId, VersionNumber, Wrapped,
};
use conclave_crypto::import::fits;
use conclave_crypto::{AuditSigningSeed, Binding, IntegrityKey, Secret, SecretBytes, audit, root};
use conclave_env::hsm::WrappedPair;
use conclave_env::waiting::{Asker, Turns};
use conclave_env::{Hsm, HsmError, HsmKey, HsmKeyKind, Turn};
use drawn::Drawn;
pub use generate::is_made_of_primes;
pub use home_credentials::Lacking;
pub use hsm_keks::OwnKek;
pub use inside_imports::Imported;
pub use keks::{Keks, UnderRoot};
use keks::{check_tag, integrity_kind, unwrap_checked};
pub(crate) use keks::{create, renew, replace_audit_key};
pub use loaded::Forgotten;
use loaded::{Loaded, LoadedVersions};
pub use many::{Coded, Signed};
pub use messages::{Message, Plaintext};
use pairs::PairKind;
use parking_lot::RwLock;
pub use place::{VersionPlace, locked_in};
pub use ready::Ready;
pub use service::CredentialVerifier;
pub(crate) use service::{check_value, first_service, next_service};
pub use sharing::LinkKeys;
pub(crate) use signers::{anchor, check_anchor};
use signing::signing_kind;
use software_keks::SoftwareKeks;
use std::sync::Arc;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

/// Only the software KEK is ever replaced.
const FIRST_KEK: KekNumber = KekNumber(1);

pub struct Unsealed {
    cluster: ClusterId,
    set: SetId,
    pub(crate) keystore: Keystore,
    keks: Keks,
    known_keks: RwLock<hsm_keks::KnownKeks>,
    generation: Generation,
    software: RwLock<SoftwareKeks>,
    integrity: IntegrityKey,
    pub(crate) audit_seed: AuditSigningSeed,
    service: service::Service,
    linked: sharing::Linked,
    verified: signers::Verified,
    home_keys: home_credentials::HomeKeys,
    versions: Arc<LoadedVersions>,
    drawn: Drawn,
    at_hsm: Turns,
    long_batches: Turns,
    /// Closed when the node is sealed.
    life: Semaphore,
}

/// A key version to load.
#[derive(Clone, Copy)]
pub struct VersionRef<'a> {
    /// For errors.
    pub name: &'a KeyName,
    pub id: KeyId,
    pub number: VersionNumber,
    pub algorithm: Algorithm,
    pub protection: Protection,
    pub wrapped: &'a Wrapped,
    pub public: Option<&'a [u8]>,
    pub asker: &'a Asker,
}

impl Unsealed {
    /// Unwraps the secrets of `custody` with the KEKs in the HSM, and checks each secret. Fails with
    /// [`HsmError::Refused`] if the KEKs are of another root key.
    pub async fn open(
        keystore: &Keystore,
        cluster: ClusterId,
        custody: &Custody,
        keks: Keks,
    ) -> Result<Self, KeystoreError> {
        keystore.assert_is(keks.hsm_id);
        let hsm = &keystore.hsm;
        let wrapped = &custody.wrapped;
        let mut secret = Secret::zeroed();
        hsm.unwrap_secret(
            keks.secrets,
            &wrapped.integrity_key.blob,
            secret.expose_mut(),
        )
        .await?;
        let (integrity, generation) = (IntegrityKey::new(secret), custody.generation);
        let check = |kind, part: &Wrapped, bound: &[u8]| {
            check_tag(&integrity, (cluster, generation, kind), part, bound)
        };
        for (kind, part) in [
            (SOFTWARE_KEK, &wrapped.software_kek),
            (integrity_kind(custody), &wrapped.integrity_key),
        ] {
            check(kind, part, &part.blob)?;
        }
        if let Some(keys) = keks.keys {
            // A thief who knows the token's PIN may have replaced our KEK with his own. Nobody can read a KEK, but two
            // KEKs wrap the same secret differently.
            let known = &wrapped.software_kek.blob;
            let wraps = hsm.rewrap_secret(keks.secrets, known, keys).await?;
            check(HSM_KEK, &wrapped.hsm_kek, &wraps)?;
        }
        let audit_seed = unwrap_checked(
            &**hsm,
            keks,
            &integrity,
            (cluster, generation, AUDIT),
            &wrapped.audit_signing_key,
        );
        let audit_seed = AuditSigningSeed::new(audit_seed.await?);
        keep_from_swap(audit_seed.expose());
        keep_from_swap(integrity.expose());
        let unsealed = Self {
            cluster,
            set: custody.first_set(),
            keks,
            known_keks: RwLock::default(),
            generation,
            software: RwLock::default(),
            audit_seed,
            service: service::Service::open((&**hsm, keks), cluster, custody, &integrity).await?,
            home_keys: home_credentials::HomeKeys::default(),
            linked: sharing::Linked::default(),
            verified: signers::Verified::default(),
            integrity,
            versions: Arc::new(LoadedVersions::new(LOADED_VERSIONS_MAX, hsm.clone())),
            drawn: Drawn::new(),
            at_hsm: Turns::new(
                "calls that came first kept the HSM busy",
                HSM_PLACES_EACH,
                Some(HSM_PLACES),
            ),
            long_batches: Turns::new(
                "earlier batches of the same caller came first",
                LONG_BATCHES_EACH,
                None,
            ),
            life: Semaphore::new(0),
            keystore: keystore.clone(),
        };
        let oldest = custody.old_kek().unwrap_or(&wrapped.software_kek);
        unsealed.follow(custody, oldest.kek).await?;
        Ok(unsealed)
    }

    /// A data key: randomness of the HSM mixed with that of the operating system, so that neither source alone decides
    /// the key. One call to the HSM draws randomness for many data keys.
    pub async fn data_key(&self, bytes: usize) -> Result<SecretBytes, KeystoreError> {
        let mut key = Zeroizing::new(Vec::with_capacity(bytes));
        while key.len() < bytes {
            let from_hsm = self.drawn.take(&*self.keystore.hsm).await?;
            let mut from_os: Secret<32> = Secret::zeroed();
            self.keystore.entropy.fill(from_os.expose_mut());
            let block: Secret<64> = root::mix_entropy(&from_hsm, &from_os, b"conclave/1/data-key");
            let missing = bytes - key.len();
            key.extend(block.expose().iter().take(missing));
        }
        Ok(SecretBytes::from_vec(std::mem::take(&mut key)))
    }

    /// Random bytes for a caller. Each block costs a call to the HSM.
    pub async fn random_bytes(
        &self,
        asker: &Asker,
        bytes: usize,
    ) -> Result<SecretBytes, KeystoreError> {
        let _turn = self.turn_at_hsm(asker, 1).await?;
        let mut random = Vec::with_capacity(bytes);
        while random.len() < bytes {
            let block: Secret<64> = self.keystore.random(b"conclave/1/generate-random").await?;
            let missing = bytes - random.len();
            random.extend(block.expose().iter().take(missing));
        }
        Ok(SecretBytes::from_vec(random))
    }

    pub fn forget_versions(&self, gone: impl Fn(KeyId, VersionNumber) -> bool) -> Forgotten {
        self.versions.forget_all(gone)
    }

    /// Wakes everybody who waits for [`Unsealed::ended`].
    pub fn end(&self) {
        self.life.close();
    }

    /// Waits until the node is sealed.
    pub async fn ended(&self) {
        let closed = self.life.acquire().await;
        drop(closed);
    }

    /// Of the root key.
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// See [`Custody::first_set`].
    pub fn set(&self) -> SetId {
        self.set
    }

    /// Waits for places at the HSM, so that nobody's calls fill its queue.
    pub async fn turn_at_hsm(&self, asker: &Asker, places: usize) -> Result<Turn, KeystoreError> {
        Ok(self.at_hsm.take(asker, places).await?)
    }

    /// The kind of HSM key for an algorithm, if this HSM offers it.
    fn offered(&self, algorithm: Algorithm) -> Result<HsmKeyKind, KeystoreError> {
        let kind = algorithm
            .hsm_kind()
            .filter(|kind| self.keystore.hsm.offers(*kind));
        kind.ok_or_else(|| KeystoreError::NotOffered {
            hsm: self.keystore.hsm.description(),
            algorithm: algorithm.as_str(),
        })
    }

    /// The HSM KEK. An HSM without this KEK [offers](Self::offered) no keys.
    fn hsm_kek(&self) -> Result<HsmKey, HsmError> {
        self.keks.keys.ok_or(HsmError::KeyGone)
    }

    fn binding(
        &self,
        key: KeyId,
        version: VersionNumber,
        algorithm: Algorithm,
        protection: Protection,
    ) -> Binding<'static> {
        Binding {
            cluster: self.cluster,
            key,
            version,
            algorithm: algorithm.as_str(),
            protection: protection.as_str(),
            purpose: algorithm.purpose().as_str(),
        }
    }

    /// Loads a version if it is not loaded yet.
    pub async fn ready<'a>(&'a self, version: VersionRef<'a>) -> Result<Ready<'a>, KeystoreError> {
        let loaded = if let Some(loaded) = self.versions.find(version.id, version.number) {
            loaded
        } else {
            let turn = self.turn_at_hsm(version.asker, HSM_PLACES_LONG).await?;
            Box::pin(self.load(version, Some(turn))).await?
        };
        Ok(Ready {
            unsealed: self,
            version,
            loaded,
        })
    }

    /// Loads a version in its turn, unless somebody else just did.
    async fn load(
        &self,
        version: VersionRef<'_>,
        turn: Option<Turn>,
    ) -> Result<Arc<Loaded>, KeystoreError> {
        if let Some(loaded) = self.versions.find(version.id, version.number) {
            return Ok(loaded);
        }
        let tampered = || KeystoreError::tampered(version.name, version.number);
        let VersionRef {
            id,
            number,
            algorithm,
            protection,
            wrapped,
            public,
            ..
        } = version;
        let binding = self.binding(id, number, algorithm, protection);
        let loaded = match (protection, PairKind::of(algorithm)) {
            (Protection::Software, kind) => {
                let material = self.stored(version)?.material;
                match kind {
                    Some(kind) => kind.prepare(&material, public).map_err(|_| tampered())?,
                    None if !fits(algorithm, protection, &material) => return Err(tampered()),
                    None => {
                        keep_from_swap(material.expose());
                        Loaded::Software(material)
                    }
                }
            }
            (Protection::Hsm, _) => {
                let blob = self
                    .unwrap_inside(&binding, public, wrapped)?
                    .ok_or_else(tampered)?;
                let verifier = signing_kind(algorithm)
                    .map(|kind| signing::verifier(kind, public.unwrap_or_default()));
                let verifier = verifier.transpose().map_err(|_| tampered())?;
                let kind = self.offered(algorithm)?;
                let kek = self.hsm_kek_named(wrapped.hsm_kek())?;
                let (hsm, versions) = (self.keystore.hsm.clone(), self.versions.clone());

                let loading = finish(async move {
                    let key = hsm.unwrap(kek, blob.expose(), kind).await?;
                    drop(turn);
                    Ok(versions.insert(id, number, Loaded::Hsm(key, verifier.map(Box::new))))
                });
                let refused = |e: &HsmError| matches!(e, HsmError::Refused { .. });
                let loaded = loading.await;
                return loaded.map_err(|e| if refused(&e) { tampered() } else { e.into() });
            }
        };
        Ok(self.versions.insert(id, number, loaded))
    }

    /// A signed checkpoint of the audit log.
    pub fn checkpoint(&self, size: u64, root: &[u8; 32]) -> String {
        audit::checkpoint(&self.audit_seed, &origin(self.cluster), size, root).expect(GOOD_ORIGIN)
    }

    pub fn manifest(&self, log: &AuditTree, lines: &str) -> String {
        audit::extended_checkpoint(
            &self.audit_seed,
            &origin(self.cluster),
            log.size(),
            &log.root(),
            lines,
        )
        .expect(GOOD_ORIGIN)
    }

    /// Checks that the HSM still holds the KEKs.
    pub async fn check_hsm(&self) -> Result<(), HsmError> {
        self.keystore.hsm.check(self.keks.secrets).await
    }
}

/// Finishes the work even if the caller goes away. Otherwise nobody would know of a key that the HSM has made
/// meanwhile.
async fn finish<T: Send + 'static>(
    work: impl Future<Output = Result<T, HsmError>> + Send + 'static,
) -> Result<T, HsmError> {
    // The text of a panic is not for callers. The panic hook has printed it.
    let lost = |_| HsmError::Lost {
        detail: "the node's call to the HSM ended early".to_owned(),
    };
    tokio::spawn(work).await.map_err(lost)?
}

/// The turn ends when the HSM is done, even if the caller has gone.
async fn pair_inside(
    hsm: Arc<dyn Hsm>,
    under: HsmKey,
    kind: HsmKeyKind,
    turn: Turn,
) -> Result<WrappedPair, HsmError> {
    finish(async move {
        let pair = hsm.generate_pair_wrapped(under, kind).await;
        drop(turn);
        pair
    })
    .await
}

/// The bytes that a key wrapped by the HSM is bound to: its place, and its public half if it has one.
fn bind_public(binding: &Binding<'_>, public: Option<&[u8]>) -> Vec<u8> {
    // The encoded place shows its own length, so the two parts cannot be confused.
    [&binding.encode(), public.unwrap_or_default()].concat()
}

const HSM_KEK: &str = "HSM KEK";
const SOFTWARE_KEK: &str = "software KEK";
const INTEGRITY: &str = "integrity key";
const AUDIT: &str = "audit signing key";

const GOOD_ORIGIN: &str = "the origin is made of letters, digits and slashes";

/// The origin line of the audit log's checkpoints.
fn origin(cluster: ClusterId) -> String {
    format!("conclave/audit/{cluster}")
}
