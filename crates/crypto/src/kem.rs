//! Encapsulation of a shared secret by ML-KEM (FIPS 203), for asymmetric key versions with protection SOFTWARE.
//!
//! Private keys are stored as the seed d ‖ z, 64 bytes. `aws-lc-rs` encapsulates and decapsulates,
//! but accepts no seed, so `ml-kem` expands the seed. Encapsulation draws random bytes inside the
//! library, so each call gives another secret.

use crate::error::CryptoError;
use crate::public_key::{PublicKey, PublicKind};
use crate::secret::{PrivateMaterial, Secret, SecretBytes};
use aws_lc_rs::kem::{self, AlgorithmId, Ciphertext, ML_KEM_768, ML_KEM_1024};
pub use conclave_types::algorithm::KemSet;
use ml_kem::{DecapsulationKey768, DecapsulationKey1024, KeyExport as _, Seed};
use zeroize::Zeroize;

pub const SEED_BYTES: usize = 64;
pub const SECRET_BYTES: usize = 32;

/// `seed` must be 64 fresh random bytes. The same seed makes the same key. The caller must wipe `seed`.
pub fn generate(set: KemSet, seed: &[u8]) -> Result<PrivateMaterial, CryptoError> {
    if seed.len() != SEED_BYTES {
        return Err(CryptoError::SeedLength {
            kind: set.name(),
            expected: SEED_BYTES,
            actual: seed.len(),
        });
    }
    PrivateMaterial::from_slice(seed)
}

/// Load a key once, then use it in many threads. The library wipes its copy when the key is dropped.
pub struct DecapsulationKey {
    set: KemSet,
    key: kem::DecapsulationKey<AlgorithmId>,
    public: PublicKey,
}

impl DecapsulationKey {
    pub fn new(set: KemSet, material: &PrivateMaterial) -> Result<Self, CryptoError> {
        let damaged = CryptoError::PrivateKey { kind: set.name() };
        let (expanded, public) = expand(set, material.expose()).ok_or_else(|| damaged.clone())?;
        let key = kem::DecapsulationKey::new(algorithm(set), expanded.expose());
        Ok(Self {
            set,
            key: key.map_err(|_| damaged)?,
            public: PublicKey::from_raw(PublicKind::MlKem(set), &public)?,
        })
    }

    pub fn public_key(&self) -> &PublicKey {
        &self.public
    }

    /// A ciphertext for another key gives no error, but a secret that nobody else has (FIPS 203, section 6.3).
    pub fn decapsulate(&self, ciphertext: &[u8]) -> Result<Secret<SECRET_BYTES>, CryptoError> {
        if ciphertext.len() != self.set.ciphertext_bytes() {
            return Err(CryptoError::CiphertextLength {
                kind: self.set.name(),
                expected: self.set.ciphertext_bytes(),
                actual: ciphertext.len(),
            });
        }
        let operation = "decapsulate";
        let failed = || CryptoError::Library { operation };
        let shared = self.key.decapsulate(Ciphertext::from(ciphertext));
        Secret::from_slice(shared.map_err(|_| failed())?.as_ref()).map_err(|_| failed())
    }
}

pub struct EncapsulationKey(kem::EncapsulationKey<AlgorithmId>);

impl EncapsulationKey {
    pub fn new(public: &PublicKey) -> Result<Self, CryptoError> {
        let PublicKind::MlKem(set) = public.kind() else {
            return Err(CryptoError::OtherKind {
                expected: "ML-KEM",
                actual: public.kind().name(),
            });
        };
        kem::EncapsulationKey::new(algorithm(set), public.raw())
            .map(Self)
            .map_err(|_| CryptoError::PublicValue { kind: set.name() })
    }

    pub fn encapsulate(&self) -> Result<(Vec<u8>, Secret<SECRET_BYTES>), CryptoError> {
        let operation = "encapsulate";
        let failed = || CryptoError::Library { operation };
        let (ciphertext, shared) = self.0.encapsulate().map_err(|_| failed())?;
        let shared = Secret::from_slice(shared.as_ref()).map_err(|_| failed())?;
        Ok((ciphertext.as_ref().to_vec(), shared))
    }
}

fn algorithm(set: KemSet) -> &'static kem::Algorithm<AlgorithmId> {
    match set {
        KemSet::Kem768 => &ML_KEM_768,
        KemSet::Kem1024 => &ML_KEM_1024,
    }
}

/// Returns the private and the public key, in the encoding of FIPS 203.
#[expect(deprecated, reason = "`aws-lc-rs` takes only the expanded key")]
fn expand(set: KemSet, seed: &[u8]) -> Option<(SecretBytes, Vec<u8>)> {
    use ml_kem::ExpandedKeyEncoding as _;
    let taken = |expanded: &mut [u8]| {
        let copy = SecretBytes::from_vec(expanded.to_vec());
        expanded.zeroize();
        copy
    };
    let mut seed = Seed::try_from(seed).ok()?;
    let both = match set {
        KemSet::Kem768 => {
            let key = DecapsulationKey768::from_seed(seed);
            (
                taken(&mut key.to_expanded_bytes()),
                key.encapsulation_key().to_bytes().to_vec(),
            )
        }
        KemSet::Kem1024 => {
            let key = DecapsulationKey1024::from_seed(seed);
            (
                taken(&mut key.to_expanded_bytes()),
                key.encapsulation_key().to_bytes().to_vec(),
            )
        }
    };
    seed.as_mut_slice().zeroize();
    Some(both)
}
