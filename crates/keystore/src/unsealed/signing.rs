//! Private keys for signatures.

use super::loaded::Signing;
use super::{Ready, Unsealed};
use crate::error::{KeystoreError, failed};
use crate::keystore::Keystore;
use crate::parallel;
use conclave_core::Algorithm;
use conclave_core::algorithm::Mechanism;
use conclave_crypto::sign::{self, SigningKey, SigningKind, VerifyingKey};
use conclave_crypto::{CryptoError, PrivateMaterial, PublicKey, Secret};
use conclave_env::waiting::Asker;

/// `None` for algorithms that do not sign.
pub(crate) fn signing_kind(algorithm: Algorithm) -> Option<SigningKind> {
    match algorithm.mechanism() {
        Mechanism::Sign(kind) => Some(kind),
        Mechanism::Aes128Gcm
        | Mechanism::Aes256Gcm
        | Mechanism::ChaCha20Poly1305
        | Mechanism::XChaCha20Poly1305
        | Mechanism::Aes256GcmSiv
        | Mechanism::Mac(_)
        | Mechanism::Receive(_) => None,
    }
}

/// A new private key, and its public half in DER. The randomness comes from the HSM and the operating system, mixed.
/// For RSA it comes from the operating system alone, because the library draws the primes.
pub(super) async fn generate(
    keystore: &Keystore,
    kind: SigningKind,
) -> Result<(PrivateMaterial, Vec<u8>), KeystoreError> {
    let private = match kind.seed_bytes() {
        None => parallel::block_in_place(|| sign::generate_rsa(kind)).map_err(failed)?,
        Some(bytes) => loop {
            let seed: Secret<{ SigningKind::SEED_BYTES_MAX }> =
                keystore.random(b"conclave/1/signing-key").await?;
            let seed = seed.expose().get(..bytes).unwrap_or_default();
            match sign::generate(kind, seed) {
                // Not a valid scalar of the curve: this happens once in 2^32 draws.
                Err(CryptoError::DrawAgain) => {}
                made => break made.map_err(failed)?,
            }
        },
    };
    let signing = SigningKey::new(kind, &private).map_err(failed)?;
    Ok((private, signing.public_key().spki()))
}

impl Unsealed {
    /// A new key pair in the form that other systems read: PKCS#8 and `SubjectPublicKeyInfo`, both in DER.
    pub async fn pair_for_outside(
        &self,
        algorithm: Algorithm,
        asker: &Asker,
    ) -> Result<(PrivateMaterial, Vec<u8>), KeystoreError> {
        let kind = signing_kind(algorithm).filter(|_| algorithm.makes_data_key_pairs());
        let kind = kind.ok_or_else(|| {
            let possible = Algorithm::ALL
                .iter()
                .filter(|algorithm| algorithm.makes_data_key_pairs());
            let names: Vec<_> = possible.map(|algorithm| algorithm.as_str()).collect();
            let rule = format!("a data key pair is one of {}", names.join(", "));
            KeystoreError::invalid("algorithm", rule)
        })?;
        let _turn = self.turn_to_draw(algorithm, asker).await?;
        let (stored, public) = generate(&self.keystore, kind).await?;
        let private = sign::export(kind, &stored).map_err(failed)?;
        Ok((private, public))
    }
}

pub(super) fn prepare(
    kind: SigningKind,
    private: &PrivateMaterial,
) -> Result<Signing, CryptoError> {
    let key = SigningKey::new(kind, private)?;
    let verifier = VerifyingKey::new(kind, key.public_key())?;
    Ok(Signing { key, verifier })
}

pub(super) fn verifier(kind: SigningKind, spki: &[u8]) -> Result<VerifyingKey, CryptoError> {
    VerifyingKey::new(kind, &PublicKey::from_spki(spki)?)
}

impl Ready<'_> {
    /// Whether a signature takes about a millisecond or more.
    pub(super) fn signs_long(&self) -> bool {
        let quick = [Algorithm::Ed25519, Algorithm::EcdsaP256];
        !quick.contains(&self.version.algorithm)
    }

    pub(super) fn verifies_long(&self) -> bool {
        signing_kind(self.version.algorithm).is_some_and(SigningKind::verifies_long)
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "all others are of a scheme that is not the key's"
    )]
    pub(super) fn not_signed(&self, error: &CryptoError) -> KeystoreError {
        match error {
            CryptoError::WrongSignature | CryptoError::SignatureForm { .. } => {
                KeystoreError::SignatureInvalid {
                    key: self.version.name.to_string(),
                    version: self.version.number.0,
                }
            }
            CryptoError::DigestLength { .. } | CryptoError::NoDigest { .. } => {
                KeystoreError::invalid("digest", error)
            }
            CryptoError::TooLarge { .. } => KeystoreError::invalid("message", error),
            _ => KeystoreError::invalid("scheme", error),
        }
    }
}
