//! The keys of an unsealed node, and every operation that needs a key in clear or inside the HSM.
//!
//! Sealing drops these keys: the secret types wipe them in memory, and [`conclave_env::Hsm::clear`] removes them from
//! the HSM.

mod attempt;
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
mod pairs;
mod place;
mod ready;
mod receiving;
mod seal;
mod service;
mod sharing;
mod signers;
mod signing;
mod software_keks;
mod trial;
mod vault;

use crate::callers::{Asker, Turn, Turns};
use crate::error::ServiceError;
use crate::limits::{
    HSM_PLACES, HSM_PLACES_EACH, HSM_PLACES_LONG, LOADED_VERSIONS_MAX, LONG_BATCHES_EACH,
};
pub(crate) use attempt::Attempt;
pub(crate) use audit_key::LogToSign;
use conclave_core::{
    Algorithm, AuditTree, ClusterId, Custody, Generation, KekNumber, KeyId, KeyName, Protection,
    SetId, VersionNumber, Wrapped,
};
use conclave_crypto::import::fits;
use conclave_crypto::{AuditSigningSeed, Binding, IntegrityKey, Secret, SecretBytes, audit, root};
use conclave_env::hsm::WrappedPair;
use conclave_env::os::lock_for_life;
use conclave_env::{Env, Hsm, HsmError, HsmKey, HsmKeyKind};
use drawn::Drawn;
pub(crate) use generate::is_made_of_primes;
pub(crate) use home_credentials::Lacking;
pub(crate) use hsm_keks::{give_hsm_keks, own_hsm_kek};
pub use keks::UnderRoot;
pub(crate) use keks::{Keks, create, renew, replace_audit_key};
use keks::{check_tag, integrity_kind, unwrap_checked};
use loaded::{Forgotten, Loaded, LoadedVersions};
pub(crate) use many::{Coded, Signed};
use pairs::PairKind;
use parking_lot::RwLock;
pub use place::{VersionPlace, locked_in};
pub(crate) use ready::Ready;
pub(crate) use receiving::Receiving;
pub(crate) use seal::{Closings, Seal};
pub(crate) use service::{check_value, first_service, next_service};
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
    hsm: Arc<dyn Hsm>,
    keks: Keks,
    known_keks: RwLock<hsm_keks::KnownKeks>,
    generation: Generation,
    software: RwLock<SoftwareKeks>,
    integrity: IntegrityKey,
    audit_seed: AuditSigningSeed,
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
    pub(crate) asker: &'a Asker,
}

impl Unsealed {
    /// Unwraps the secrets of `custody` with the KEKs in the HSM, and checks each secret. Fails with
    /// [`HsmError::Refused`] if the KEKs are of another root key.
    pub async fn open(
        env: &Env,
        cluster: ClusterId,
        custody: &Custody,
        keks: Keks,
    ) -> Result<Self, ServiceError> {
        let hsm = env.hsm.clone();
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
            &*hsm,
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
            service: service::Service::open((&*hsm, keks), cluster, custody, &integrity).await?,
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
            hsm,
        };
        let oldest = custody.old_kek().unwrap_or(&wrapped.software_kek);
        unsealed.follow(custody, oldest.kek).await?;
        Ok(unsealed)
    }

    /// A data key: randomness of the HSM mixed with that of the operating system, so that neither source alone decides
    /// the key. One call to the HSM draws randomness for many data keys.
    pub async fn data_key(&self, env: &Env, bytes: usize) -> Result<SecretBytes, ServiceError> {
        let mut key = Zeroizing::new(Vec::with_capacity(bytes));
        while key.len() < bytes {
            let from_hsm = self.drawn.take(&*self.hsm).await?;
            let mut from_os: Secret<32> = Secret::zeroed();
            env.entropy.fill(from_os.expose_mut());
            let block: Secret<64> = root::mix_entropy(&from_hsm, &from_os, b"conclave/1/data-key");
            let missing = bytes - key.len();
            key.extend(block.expose().iter().take(missing));
        }
        Ok(SecretBytes::from_vec(std::mem::take(&mut key)))
    }

    pub(crate) fn forget_versions(&self, gone: impl Fn(KeyId, VersionNumber) -> bool) -> Forgotten {
        self.versions.forget_all(gone)
    }

    /// Wakes everybody who waits for [`Unsealed::ended`].
    pub(crate) fn end(&self) {
        self.life.close();
    }

    /// Waits until the node is sealed.
    pub(crate) async fn ended(&self) {
        let closed = self.life.acquire().await;
        drop(closed);
    }

    /// Of the root key.
    pub(crate) fn generation(&self) -> Generation {
        self.generation
    }

    /// See [`Custody::first_set`].
    pub fn set(&self) -> SetId {
        self.set
    }

    /// Waits for places at the HSM, so that nobody's calls fill its queue.
    pub(crate) async fn turn_at_hsm(
        &self,
        asker: &Asker,
        places: usize,
    ) -> Result<Turn, ServiceError> {
        self.at_hsm.take(asker, places).await
    }

    /// The kind of HSM key for an algorithm, if this HSM offers it.
    fn offered(&self, algorithm: Algorithm) -> Result<HsmKeyKind, ServiceError> {
        let kind = algorithm.hsm_kind().filter(|kind| self.hsm.offers(*kind));
        kind.ok_or_else(|| ServiceError::NotOffered {
            hsm: self.hsm.description(),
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
    pub async fn ready<'a>(&'a self, version: VersionRef<'a>) -> Result<Ready<'a>, ServiceError> {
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
    ) -> Result<Arc<Loaded>, ServiceError> {
        if let Some(loaded) = self.versions.find(version.id, version.number) {
            return Ok(loaded);
        }
        let tampered = || ServiceError::Tampered {
            key: version.name.to_string(),
            version: version.number.0,
        };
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
                let (hsm, versions) = (self.hsm.clone(), self.versions.clone());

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

    pub(crate) fn manifest(&self, log: &AuditTree, lines: &str) -> String {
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
        self.hsm.check(self.keks.secrets).await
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

/// Locks the page of a long-lived secret into memory. Logs once if this fails.
pub(crate) fn keep_from_swap(secret: &[u8]) {
    static SAID: std::sync::Once = std::sync::Once::new();
    if !lock_for_life(secret) {
        SAID.call_once(|| {
            tracing::warn!(
                "secrets cannot be locked in memory and may be swapped out: raise the limit of \
                 locked memory (ulimit -l, LimitMEMLOCK)"
            );
        });
    }
}

/// A long-lived secret: randomness of the HSM mixed with that of the operating system, so that neither source alone
/// decides the secret.
pub(crate) async fn random<const N: usize>(
    env: &Env,
    label: &[u8],
) -> Result<Secret<N>, ServiceError> {
    let mut from_hsm: Secret<32> = Secret::zeroed();
    env.hsm.random(from_hsm.expose_mut()).await?;
    let mut from_os: Secret<32> = Secret::zeroed();
    env.entropy.fill(from_os.expose_mut());
    Ok(root::mix_entropy(&from_hsm, &from_os, label))
}
