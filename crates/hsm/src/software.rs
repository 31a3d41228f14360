//! A module inside the process: real cryptography, no protection.
//!
//! It offers the keys that `ring` can make from our own random bytes: secret keys and Ed25519. For ECDSA `ring` needs
//! the public key too, and it cannot make RSA keys.

use crate::kwp;
use aes_kw::KwpAes256;
use async_trait::async_trait;
use conclave_env::hsm::{
    Hash, Imported, SignatureScheme, WrappedPair, check_length, check_offered,
};
use conclave_env::limits::{KEK_BYTES, KEY_BYTES};
use conclave_env::{Entropy, Hsm, HsmError, HsmKey, HsmKeyKind};
use parking_lot::Mutex;
use ring::hmac;
use ring::signature::{Ed25519KeyPair, KeyPair};
use std::collections::BTreeMap;
use std::sync::Arc;
use zeroize::Zeroizing;

/// The bytes before the seed in the PKCS#8 of an Ed25519 key (RFC 8410, section 7, without the public key).
const ED25519_PKCS8: [u8; 16] = [
    0x30, 0x2E, 2, 1, 0, 0x30, 5, 6, 3, 0x2B, 0x65, 0x70, 4, 0x22, 4, 0x20,
];
/// The bytes before the public key in an Ed25519 `SubjectPublicKeyInfo` (RFC 8410, section 4).
const ED25519_SPKI: [u8; 12] = [0x30, 0x2A, 0x30, 5, 6, 3, 0x2B, 0x65, 0x70, 3, 0x21, 0];

/// Keeps its keys in the memory of this process. Wrapped keys are interchangeable with those of a hardware module that has the same
/// KEKs, because both use RFC 5649.
pub struct SoftwareHsm {
    entropy: Arc<dyn Entropy>,
    state: Mutex<State>,
}

struct State {
    is_connected: bool,
    /// While this is set, every call gives this error.
    failing: Option<HsmError>,
    /// The number of the last key. Numbers are never used again, so that no old handle names a new key.
    last: u64,
    keys: BTreeMap<HsmKey, Stored>,
    /// KEKs and their labels. `None` without token residency.
    token: Option<Vec<(String, Stored)>>,
}

#[derive(Clone)]
struct Stored {
    role: Role,
    /// A KEK, a secret key, or an Ed25519 seed.
    bytes: Zeroizing<Vec<u8>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    SecretsKek,
    Kek,
    Key(HsmKeyKind),
}

impl SoftwareHsm {
    pub fn new(entropy: Arc<dyn Entropy>) -> Self {
        let state = State {
            is_connected: true,
            failing: None,
            last: 0,
            keys: BTreeMap::new(),
            token: None,
        };
        Self {
            entropy,
            state: Mutex::new(state),
        }
    }

    /// From now on, KEKs survive the end of the session and of the node, as long as the process lives (token residency).
    pub fn keep_keks(&self) {
        self.state.lock().token = Some(Vec::new());
    }

    /// The session is lost, as after a reset of the device: every handle gives [`HsmError::KeyGone`].
    pub fn lose(&self) {
        self.state.lock().keys.clear();
    }

    /// Unplugs the device, which destroys the keys of the session, or plugs it in again.
    pub fn set_connected(&self, is_connected: bool) {
        let mut state = self.state.lock();
        state.is_connected = is_connected;
        if !is_connected {
            state.keys.clear();
        }
    }

    /// From now on every call gives this error; `None` ends this. Keys stay.
    pub fn fail(&self, error: Option<HsmError>) {
        self.state.lock().failing = error;
    }

    fn find(&self, key: HsmKey) -> Result<Stored, HsmError> {
        let state = self.state.lock();
        check_working(&state)?;
        state.keys.get(&key).cloned().ok_or(HsmError::KeyGone)
    }

    /// The half of a KEK that wraps keys of this kind.
    fn find_kek(
        &self,
        key: HsmKey,
        kind: HsmKeyKind,
        operation: &'static str,
    ) -> Result<KwpAes256, HsmError> {
        let stored = self.find(key)?;
        check_role(&stored, Role::Kek, operation)?;
        let (secret_keys, private_keys) = stored.bytes.split_at(KEY_BYTES);
        let half = if kind.is_pair() {
            private_keys
        } else {
            secret_keys
        };
        Ok(kwp::key(half))
    }

    fn import(&self, label: &str, role: Role, kek: &[u8]) -> Result<HsmKey, HsmError> {
        let bytes = Zeroizing::new(kek.to_vec());
        let key = self.add(role, bytes.clone())?;
        if let Some(token) = &mut self.state.lock().token {
            token.retain(|(name, stored)| name != label || stored.role != role);
            token.push((label.to_owned(), Stored { role, bytes }));
        }
        Ok(key)
    }

    fn find_on_token(&self, label: &str, role: Role) -> Result<Option<HsmKey>, HsmError> {
        let kept = {
            let state = self.state.lock();
            check_working(&state)?;
            let mut kept = state.token.iter().flatten();
            let found = kept.find(|(name, stored)| name == label && stored.role == role);
            found.map(|(_, stored)| stored.bytes.clone())
        };
        kept.map(|bytes| self.add(role, bytes)).transpose()
    }

    fn draw(&self, bytes: usize) -> Zeroizing<Vec<u8>> {
        let mut drawn = Zeroizing::new(vec![0; bytes]);
        self.entropy.fill(&mut drawn);
        drawn
    }

    fn add(&self, role: Role, bytes: Zeroizing<Vec<u8>>) -> Result<HsmKey, HsmError> {
        let mut state = self.state.lock();
        check_working(&state)?;
        state.last += 1;
        let key = HsmKey(state.last);
        state.keys.insert(key, Stored { role, bytes });
        Ok(key)
    }
}

fn check_working(state: &State) -> Result<(), HsmError> {
    if !state.is_connected {
        return Err(HsmError::Lost {
            detail: "the simulated device is unplugged".to_owned(),
        });
    }
    state.failing.clone().map_or(Ok(()), Err)
}

fn check_role(stored: &Stored, role: Role, operation: &'static str) -> Result<(), HsmError> {
    if stored.role == role {
        Ok(())
    } else {
        Err(HsmError::wrong_kind(operation))
    }
}

/// The mechanism that a kind lacks; `None` if the kind is offered.
fn lacking(kind: HsmKeyKind) -> Option<&'static str> {
    match kind {
        HsmKeyKind::Mac | HsmKeyKind::MacSha384 | HsmKeyKind::MacSha512 | HsmKeyKind::Ed25519 => {
            None
        }
        HsmKeyKind::Ecdsa(_) => Some("CKM_ECDSA"),
        HsmKeyKind::Ecdh(_) => Some("CKM_ECDH1_DERIVE"),
        HsmKeyKind::RsaSign(_) => Some("CKM_RSA_PKCS"),
        HsmKeyKind::RsaDecrypt(..) | HsmKeyKind::RsaUnwrap(..) => Some("CKM_RSA_PKCS_OAEP"),
    }
}

/// When a key of this kind is wrapped, these bytes come before its seed or secret.
fn prefix(kind: HsmKeyKind) -> &'static [u8] {
    if kind == HsmKeyKind::Ed25519 {
        &ED25519_PKCS8
    } else {
        &[]
    }
}

fn ed25519(seed: &[u8]) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(seed).expect("a seed has 256 bits")
}

#[async_trait]
impl Hsm for SoftwareHsm {
    fn description(&self) -> String {
        "in-process module (software, no protection by hardware)".to_owned()
    }

    fn keeps_keys(&self) -> bool {
        true
    }

    fn offers(&self, kind: HsmKeyKind) -> bool {
        lacking(kind).is_none()
    }

    async fn random(&self, out: &mut [u8]) -> Result<(), HsmError> {
        check_working(&self.state.lock())?;
        self.entropy.fill(out);
        Ok(())
    }

    async fn import_secrets_kek(
        &self,
        label: &str,
        kek: &[u8; KEY_BYTES],
    ) -> Result<HsmKey, HsmError> {
        self.import(label, Role::SecretsKek, kek)
    }

    async fn import_kek(&self, label: &str, kek: &[u8; KEK_BYTES]) -> Result<HsmKey, HsmError> {
        self.import(label, Role::Kek, kek)
    }

    async fn find_secrets_kek(&self, label: &str) -> Result<Option<HsmKey>, HsmError> {
        self.find_on_token(label, Role::SecretsKek)
    }

    async fn find_kek(&self, label: &str) -> Result<Option<HsmKey>, HsmError> {
        self.find_on_token(label, Role::Kek)
    }

    async fn generate_wrapped(&self, under: HsmKey, kind: HsmKeyKind) -> Result<Vec<u8>, HsmError> {
        let operation = "generate a key";
        check_offered(&[kind], lacking)?;
        let bytes = kind.secret_bytes();
        let bytes = bytes.ok_or_else(|| HsmError::wrong_kind(operation))?;
        let kek = self.find_kek(under, kind, operation)?;
        Ok(kwp::wrap(&kek, &self.draw(bytes)))
    }

    async fn generate_pair_wrapped(
        &self,
        under: HsmKey,
        kind: HsmKeyKind,
    ) -> Result<WrappedPair, HsmError> {
        let operation = "generate a pair of keys";
        check_offered(&[kind], lacking)?;
        if kind != HsmKeyKind::Ed25519 {
            return Err(HsmError::wrong_kind(operation));
        }
        let kek = self.find_kek(under, kind, operation)?;
        let seed = self.draw(KEY_BYTES);
        let pkcs8 = Zeroizing::new([&ED25519_PKCS8, &seed[..]].concat());
        Ok(WrappedPair {
            private: kwp::wrap(&kek, &pkcs8),
            public: [&ED25519_SPKI, ed25519(&seed).public_key().as_ref()].concat(),
        })
    }

    async fn unwrap(
        &self,
        under: HsmKey,
        wrapped: &[u8],
        kind: HsmKeyKind,
    ) -> Result<HsmKey, HsmError> {
        let operation = "unwrap a key";
        check_offered(&[kind], lacking)?;
        let kek = self.find_kek(under, kind, operation)?;
        let prefix = prefix(kind);
        let length = prefix.len() + kind.secret_bytes().unwrap_or(KEY_BYTES);
        let mut bytes = Zeroizing::new(vec![0; length]);
        kwp::unwrap(&kek, wrapped, &mut bytes, operation)?;
        let secret = bytes.strip_prefix(prefix);
        let secret = secret.ok_or(HsmError::Refused { operation })?;
        self.add(Role::Key(kind), Zeroizing::new(secret.to_vec()))
    }

    fn imports(&self, _: HsmKeyKind) -> bool {
        false
    }

    async fn import_wrapped(
        &self,
        _: HsmKey,
        _: HsmKey,
        _: &[u8],
        _: HsmKeyKind,
    ) -> Result<Imported, HsmError> {
        let mechanism = "CKM_RSA_PKCS_OAEP";
        Err(HsmError::Unsupported { mechanism })
    }

    async fn unwrap_secret(
        &self,
        under: HsmKey,
        wrapped: &[u8],
        out: &mut [u8; KEY_BYTES],
    ) -> Result<(), HsmError> {
        let operation = "unwrap a secret";
        let stored = self.find(under)?;
        check_role(&stored, Role::SecretsKek, operation)?;
        kwp::unwrap(&kwp::key(&stored.bytes), wrapped, out, operation)
    }

    async fn rewrap_secret(
        &self,
        from: HsmKey,
        wrapped: &[u8],
        under: HsmKey,
    ) -> Result<Vec<u8>, HsmError> {
        let mut secret = Zeroizing::new([0; KEY_BYTES]);
        self.unwrap_secret(from, wrapped, &mut secret).await?;
        let stored = self.find(under)?;
        check_role(&stored, Role::Kek, "wrap a secret again")?;
        let halves = stored.bytes.chunks(KEY_BYTES);
        Ok(halves
            .flat_map(|half| kwp::wrap(&kwp::key(half), &*secret))
            .collect())
    }

    async fn hmac(
        &self,
        key: HsmKey,
        hash: Hash,
        message: &[u8],
        out: &mut [u8],
    ) -> Result<(), HsmError> {
        let operation = "compute an HMAC";
        check_length(operation, out.len(), hash.bytes())?;
        let stored = self.find(key)?;
        check_role(&stored, Role::Key(HsmKeyKind::of_mac(hash)), operation)?;
        let algorithm = match hash {
            Hash::Sha256 => hmac::HMAC_SHA256,
            Hash::Sha384 => hmac::HMAC_SHA384,
            Hash::Sha512 => hmac::HMAC_SHA512,
        };
        let key = hmac::Key::new(algorithm, &stored.bytes);
        out.copy_from_slice(hmac::sign(&key, message).as_ref());
        Ok(())
    }

    async fn sign(
        &self,
        key: HsmKey,
        scheme: SignatureScheme,
        input: &[u8],
    ) -> Result<Vec<u8>, HsmError> {
        check_offered(scheme.kinds(), lacking)?;
        let stored = self.find(key)?;
        let Role::Key(kind) = stored.role else {
            return Err(HsmError::wrong_kind("sign"));
        };
        scheme.check_input(kind, input, "sign")?;
        Ok(ed25519(&stored.bytes).sign(input).as_ref().to_vec())
    }

    fn takes_labels(&self) -> bool {
        false
    }

    async fn decrypt_oaep(
        &self,
        _: HsmKey,
        _: &[u8],
        _: &[u8],
        _: &mut [u8],
    ) -> Result<usize, HsmError> {
        check_offered(&HsmKeyKind::RSA_DECRYPT, lacking).map(|()| 0)
    }

    async fn derive_ecdh(&self, _: HsmKey, _: &[u8], _: &mut [u8]) -> Result<(), HsmError> {
        check_offered(&HsmKeyKind::ECDH, lacking)
    }

    async fn destroy(&self, key: HsmKey) -> Result<(), HsmError> {
        self.state.lock().keys.remove(&key);
        Ok(())
    }

    async fn clear(&self) -> Result<(), HsmError> {
        let mut state = self.state.lock();
        state.keys.clear();
        check_working(&state)?;
        state.token.iter_mut().for_each(Vec::clear);
        Ok(())
    }

    async fn check(&self, key: HsmKey) -> Result<(), HsmError> {
        self.find(key).map(|_| ())
    }

    async fn ping(&self) -> Result<(), HsmError> {
        check_working(&self.state.lock())
    }
}
