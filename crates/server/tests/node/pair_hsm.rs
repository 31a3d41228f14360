//! An HSM that adds RSA-OAEP decryption, imports and P-256 agreement to the in-process HSM, which has none of these.
//! SoftHSM cannot take its place: it knows OAEP only with SHA-1.

use async_trait::async_trait;
use conclave_crypto::agree::{self, AgreementKey, AgreementKind};
use conclave_crypto::oaep::{self, DecryptingKey};
use conclave_crypto::sign::{self, SigningKind};
use conclave_crypto::{KeyMaterial, PrivateMaterial, PublicKey, PublicKind, kwp, rsa_aes};
use conclave_env::hsm::{EcCurve, Hash, Imported, OaepHash, RsaSize, SignatureScheme, WrappedPair};
use conclave_env::limits::{KEK_BYTES, KEY_BYTES};
use conclave_env::{Hsm, HsmError, HsmKey, HsmKeyKind};
use conclave_hsm::SoftwareHsm;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Semaphore;

const OAEP: HsmKeyKind = HsmKeyKind::RsaDecrypt(RsaSize::Bits2048, OaepHash::Sha256);
const ECDH: HsmKeyKind = HsmKeyKind::Ecdh(EcCurve::P256);
const TRANSPORT: HsmKeyKind = HsmKeyKind::RsaUnwrap(RsaSize::Bits3072, OaepHash::Sha256);
const PAIRS: [HsmKeyKind; 3] = [OAEP, ECDH, TRANSPORT];
/// The handles of pairs are above those of the HSM behind.
const FIRST_PAIR: u64 = 1 << 32;

/// Gives out a name in place of each wrapped private key.
pub(crate) struct PairHsm {
    behind: Arc<SoftwareHsm>,
    keeps_keys: bool,
    draws: Option<Arc<Draws>>,
    pairs: Mutex<Pairs>,
}

/// Holds up the drawing of key pairs, decryptions and signatures.
pub(crate) struct Draws {
    /// One permit for each call that has begun.
    pub(crate) begun: Semaphore,
    /// One permit for each call that may end.
    pub(crate) may_end: Semaphore,
}

#[derive(Default)]
struct Pairs {
    /// The key that wraps secret keys.
    kek: [u8; KEY_BYTES],
    made: BTreeMap<Vec<u8>, Arc<PrivateMaterial>>,
    held: BTreeMap<HsmKey, (HsmKeyKind, Arc<PrivateMaterial>)>,
    last: u64,
}

impl PairHsm {
    pub(crate) fn before(behind: Arc<SoftwareHsm>) -> Arc<dyn Hsm> {
        Self::put_before(behind, true, None)
    }

    /// An HSM that draws key pairs, decrypts and signs as slowly as a test wants.
    pub(crate) fn held_up(behind: Arc<SoftwareHsm>, draws: Arc<Draws>) -> Arc<dyn Hsm> {
        Self::put_before(behind, true, Some(draws))
    }

    /// An HSM that lets keys out, and so must not be given any.
    pub(crate) fn leaky(behind: Arc<SoftwareHsm>) -> Arc<dyn Hsm> {
        Self::put_before(behind, false, None)
    }

    fn put_before(
        behind: Arc<SoftwareHsm>,
        keeps_keys: bool,
        draws: Option<Arc<Draws>>,
    ) -> Arc<dyn Hsm> {
        Arc::new(Self {
            behind,
            keeps_keys,
            draws,
            pairs: Mutex::default(),
        })
    }

    async fn hold_up(&self) {
        if let Some(draws) = &self.draws {
            draws.begun.add_permits(1);
            draws.may_end.acquire().await.unwrap().forget();
        }
    }

    async fn wrap_pair(&self, private: PrivateMaterial) -> Result<Vec<u8>, HsmError> {
        let mut name = vec![0; 32];
        self.behind.random(&mut name).await?;
        let made = &mut self.pairs.lock().made;
        made.insert(name.clone(), Arc::new(private));
        Ok(name)
    }

    fn find(&self, key: HsmKey, kind: HsmKeyKind) -> Result<Arc<PrivateMaterial>, HsmError> {
        let pairs = self.pairs.lock();
        let held = pairs.held.get(&key).filter(|held| held.0 == kind);
        held.map(|held| held.1.clone()).ok_or(HsmError::KeyGone)
    }
}

fn decrypting(size: RsaSize, private: &PrivateMaterial) -> DecryptingKey {
    DecryptingKey::new(size, private).ok().unwrap()
}

fn make(kind: HsmKeyKind) -> (PrivateMaterial, PublicKey) {
    if kind != ECDH {
        let size = if kind == OAEP {
            RsaSize::Bits2048
        } else {
            RsaSize::Bits3072
        };
        let private = oaep::generate(size).ok().unwrap();
        let public = decrypting(size, &private).public_key().clone();
        return (private, public);
    }
    let private = agree::generate(AgreementKind::EcdhP256, &[9; 32])
        .ok()
        .unwrap();
    let key = AgreementKey::new(AgreementKind::EcdhP256, &private)
        .ok()
        .unwrap();
    (private, key.public_key().clone())
}

#[async_trait]
impl Hsm for PairHsm {
    fn description(&self) -> String {
        self.behind.description()
    }

    fn keeps_keys(&self) -> bool {
        self.keeps_keys
    }

    fn offers(&self, kind: HsmKeyKind) -> bool {
        self.keeps_keys && (PAIRS.contains(&kind) || self.behind.offers(kind))
    }

    async fn random(&self, out: &mut [u8]) -> Result<(), HsmError> {
        self.behind.random(out).await
    }

    async fn import_secrets_kek(
        &self,
        label: &str,
        kek: &[u8; KEY_BYTES],
    ) -> Result<HsmKey, HsmError> {
        self.behind.import_secrets_kek(label, kek).await
    }

    async fn import_kek(&self, label: &str, kek: &[u8; KEK_BYTES]) -> Result<HsmKey, HsmError> {
        assert!(self.keeps_keys, "it would let the KEK out");
        self.pairs.lock().kek.copy_from_slice(&kek[..KEY_BYTES]);
        self.behind.import_kek(label, kek).await
    }

    async fn find_secrets_kek(&self, label: &str) -> Result<Option<HsmKey>, HsmError> {
        self.behind.find_secrets_kek(label).await
    }

    async fn find_kek(&self, label: &str) -> Result<Option<HsmKey>, HsmError> {
        self.behind.find_kek(label).await
    }

    async fn generate_wrapped(&self, under: HsmKey, kind: HsmKeyKind) -> Result<Vec<u8>, HsmError> {
        self.behind.generate_wrapped(under, kind).await
    }

    async fn generate_pair_wrapped(
        &self,
        under: HsmKey,
        kind: HsmKeyKind,
    ) -> Result<WrappedPair, HsmError> {
        if !PAIRS.contains(&kind) {
            return self.behind.generate_pair_wrapped(under, kind).await;
        }
        self.hold_up().await;
        let (private, public) = make(kind);
        Ok(WrappedPair {
            private: self.wrap_pair(private).await?,
            public: public.spki(),
        })
    }

    async fn unwrap(
        &self,
        under: HsmKey,
        wrapped: &[u8],
        kind: HsmKeyKind,
    ) -> Result<HsmKey, HsmError> {
        if !PAIRS.contains(&kind) {
            return self.behind.unwrap(under, wrapped, kind).await;
        }
        let pairs = &mut *self.pairs.lock();
        let operation = "unwrap a key";
        let private = pairs.made.get(wrapped).cloned();
        let private = private.ok_or(HsmError::Refused { operation })?;
        pairs.last += 1;
        let key = HsmKey(FIRST_PAIR + pairs.last);
        pairs.held.insert(key, (kind, private));
        Ok(key)
    }

    async fn unwrap_secret(
        &self,
        under: HsmKey,
        wrapped: &[u8],
        out: &mut [u8; KEY_BYTES],
    ) -> Result<(), HsmError> {
        self.behind.unwrap_secret(under, wrapped, out).await
    }

    async fn rewrap_secret(
        &self,
        from: HsmKey,
        wrapped: &[u8],
        under: HsmKey,
    ) -> Result<Vec<u8>, HsmError> {
        self.behind.rewrap_secret(from, wrapped, under).await
    }

    async fn hmac(
        &self,
        key: HsmKey,
        hash: Hash,
        message: &[u8],
        out: &mut [u8],
    ) -> Result<(), HsmError> {
        self.behind.hmac(key, hash, message, out).await
    }

    async fn sign(
        &self,
        key: HsmKey,
        scheme: SignatureScheme,
        input: &[u8],
    ) -> Result<Vec<u8>, HsmError> {
        self.hold_up().await;
        self.behind.sign(key, scheme, input).await
    }

    fn imports(&self, kind: HsmKeyKind) -> bool {
        [HsmKeyKind::Mac, ECDH].contains(&kind)
    }

    async fn import_wrapped(
        &self,
        transport: HsmKey,
        _: HsmKey,
        wrapped: &[u8],
        kind: HsmKeyKind,
    ) -> Result<Imported, HsmError> {
        let operation = "import a key";
        let refused = || HsmError::Refused { operation };
        let private = self.find(transport, TRANSPORT)?;
        let key = decrypting(RsaSize::Bits3072, &private);
        let key = rsa_aes::unwrap(&key, wrapped).map_err(|_| refused())?;
        if kind == HsmKeyKind::Mac {
            if key.expose().len() != KEY_BYTES {
                return Err(refused());
            }
            let kek = KeyMaterial::from_slice(&self.pairs.lock().kek).unwrap();
            return Ok(Imported {
                wrapped: kwp::wrap(&kek, &key).ok().unwrap(),
                public: None,
            });
        }
        let stored = sign::import(SigningKind::EcdsaP256, &key).map_err(|_| refused())?;
        let key = AgreementKey::new(AgreementKind::EcdhP256, &stored).map_err(|_| refused())?;
        let public = Some(key.public_key().spki());
        let wrapped = self.wrap_pair(stored).await?;
        Ok(Imported { wrapped, public })
    }

    fn takes_labels(&self) -> bool {
        true
    }

    async fn decrypt_oaep(
        &self,
        key: HsmKey,
        label: &[u8],
        ciphertext: &[u8],
        out: &mut [u8],
    ) -> Result<usize, HsmError> {
        self.hold_up().await;
        let private = self.find(key, OAEP)?;
        let key = decrypting(RsaSize::Bits2048, &private);
        let operation = "decrypt";
        let opened = key.decrypt_labelled(ciphertext, label);
        let opened = opened.map_err(|_| HsmError::Refused { operation })?;
        let plaintext = opened.expose();
        out[..plaintext.len()].copy_from_slice(plaintext);
        Ok(plaintext.len())
    }

    async fn derive_ecdh(&self, key: HsmKey, peer: &[u8], out: &mut [u8]) -> Result<(), HsmError> {
        let private = self.find(key, ECDH)?;
        let key = AgreementKey::new(AgreementKind::EcdhP256, &private)
            .ok()
            .unwrap();
        let peer = PublicKey::from_raw(PublicKind::P256, peer).unwrap();
        out.copy_from_slice(key.agree(&peer).ok().unwrap().expose());
        Ok(())
    }

    async fn destroy(&self, key: HsmKey) -> Result<(), HsmError> {
        self.pairs.lock().held.remove(&key);
        self.behind.destroy(key).await
    }

    async fn clear(&self) -> Result<(), HsmError> {
        self.pairs.lock().held.clear();
        self.behind.clear().await
    }

    async fn check(&self, key: HsmKey) -> Result<(), HsmError> {
        self.behind.check(key).await
    }

    async fn ping(&self) -> Result<(), HsmError> {
        // Forgets the pairs but not the other keys, as some modules do. The next use loads its pair again.
        self.pairs.lock().held.clear();
        self.behind.ping().await
    }
}
