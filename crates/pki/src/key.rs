//! Private keys that sign certificates: in memory, in an encrypted file, or in a PKCS#11 token.

use crate::certificate::pem;
use crate::error::PkiError;
use crate::limits::PASSPHRASE_ROUNDS;
use conclave_env::os::OsEntropy;
use conclave_env::{Entropy as _, Hsm};
use conclave_hsm::{Import, Owner, Pin, Pkcs11Config, Pkcs11Hsm, Residency};
use conclave_input::{Input, Kind};
use conclave_tls::{AuthorityKey, CertificateKey};
use pkcs8::PrivateKeyInfoRef;
use pkcs8::pkcs5::pbes2::Parameters;
use rcgen::{KeyPair, PublicKeyData, SignatureAlgorithm, SigningKey};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zeroize::Zeroizing;

/// The least that [`Pkcs11Hsm`] works with. The authority only signs.
const QUEUE_MAX: usize = 16;
const KEYS_MAX: usize = 8;

pub struct Signer {
    key: Key,
    /// The error of `rcgen` has no room for a cause.
    failure: Cell<Option<io::Error>>,
}

enum Key {
    InMemory(Box<KeyPair>),
    InHsm(CertificateKey),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub module: PathBuf,
    pub label: String,
}

impl Signer {
    /// ECDSA on P-256.
    pub fn generate() -> Result<Self, PkiError> {
        Ok(Self::of(Key::InMemory(
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?.into(),
        )))
    }

    pub fn in_hsm(key: CertificateKey) -> Self {
        Self::of(Key::InHsm(key))
    }

    /// An encrypted file needs the passphrase of this process.
    pub fn read(path: &Path) -> Result<Self, PkiError> {
        Self::from_pkcs8(&Input::read(path, Kind::KEY)?.private_key()?)
    }

    pub(crate) fn from_pkcs8(der: &[u8]) -> Result<Self, PkiError> {
        Ok(Self::of(Key::InMemory(KeyPair::try_from(der)?.into())))
    }

    /// A `SubjectPublicKeyInfo`.
    pub fn public_key(&self) -> Vec<u8> {
        self.subject_public_key_info()
    }

    /// Not encrypted. Empty for a key in an HSM.
    pub fn pem(&self) -> Zeroizing<String> {
        pem("PRIVATE KEY", self.pkcs8()).into()
    }

    /// Empty for a key in an HSM.
    pub(crate) fn pkcs8(&self) -> &[u8] {
        match &self.key {
            Key::InMemory(pair) => pair.serialized_der(),
            Key::InHsm(_) => &[],
        }
    }

    /// PKCS#8 with PBES2, which other tools can read, too.
    pub(crate) fn encrypted_pem(&self, passphrase: &str) -> Result<String, PkiError> {
        let failed = |why: &dyn std::fmt::Display| PkiError::Library(why.to_string());
        let (salt, iv) = (random(), random());
        let how = Parameters::generate_pbkdf2_sha256_aes256cbc(PASSPHRASE_ROUNDS, &salt, iv);
        let key = PrivateKeyInfoRef::try_from(self.pkcs8()).map_err(|why| failed(&why))?;
        let encrypted = key.encrypt_with_params(how.map_err(|why| failed(&why))?, passphrase);
        Ok(pem(
            "ENCRYPTED PRIVATE KEY",
            encrypted.map_err(|why| failed(&why))?.as_bytes(),
        ))
    }

    pub(crate) fn for_tls(&self) -> AuthorityKey<'_> {
        match &self.key {
            Key::InMemory(pair) => AuthorityKey::Pkcs8(pair.serialized_der()),
            Key::InHsm(key) => AuthorityKey::InHsm(key),
        }
    }

    /// For `map_err` on what this key has signed.
    pub(crate) fn explain(&self, error: rcgen::Error) -> PkiError {
        let cause = self.failure.take();
        cause.map_or_else(|| error.into(), |cause| PkiError::Token(cause.to_string()))
    }

    fn of(key: Key) -> Self {
        let failure = Cell::default();
        Self { key, failure }
    }
}

impl Token {
    pub(crate) async fn open(&self, pin: &str) -> Result<Arc<dyn Hsm>, PkiError> {
        let token = Pkcs11Hsm::load(Pkcs11Config {
            module: self.module.clone(),
            token: self.label.clone(),
            pin: Pin::new(pin.to_owned()),
            owner: Owner::new("authority", ""),
            residency: Residency::Session,
            import: Import::Auto,
            sealed_kek: PathBuf::new(),
            threads: 1,
            queue_max: QUEUE_MAX,
            keys_max: KEYS_MAX,
        })?;
        token.ping().await?;
        // The token stays open until the process ends. Connections hold it, and the last one would unload the module on another
        // thread while the process exits, which crashes SoftHSM.
        let token = Arc::new(token);
        std::mem::forget(token.clone());
        Ok(token)
    }
}

impl PublicKeyData for Signer {
    fn der_bytes(&self) -> &[u8] {
        match &self.key {
            Key::InMemory(pair) => pair.der_bytes(),
            Key::InHsm(key) => key.point(),
        }
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        match &self.key {
            Key::InMemory(pair) => pair.algorithm(),
            Key::InHsm(_) => &rcgen::PKCS_ECDSA_P256_SHA256,
        }
    }
}

impl SigningKey for Signer {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        match &self.key {
            Key::InMemory(pair) => pair.sign(message),
            Key::InHsm(key) => key.sign_and_verify(message).map_err(|failure| {
                self.failure.set(Some(failure));
                rcgen::Error::RemoteKeyError
            }),
        }
    }
}

pub(crate) fn random() -> [u8; 16] {
    let mut bytes = [0; 16];
    OsEntropy::new().fill(&mut bytes);
    bytes
}
