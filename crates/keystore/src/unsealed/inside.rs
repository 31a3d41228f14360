//! Uses of keys inside the HSM.

use super::Ready;
use super::loaded::Loaded;
use crate::error::KeystoreError;
use crate::limits::{HSM_MESSAGE_BYTES_MAX, HSM_PLACES_LONG, HSM_RELOADS_MAX};
use conclave_crypto::sign::{self, EcdsaForm, Hash, Input, Scheme, SigningKind};
use conclave_crypto::{CryptoError, SecretBytes};
use conclave_env::hsm::SignatureScheme;
use conclave_env::{HsmError, HsmKey, Turn};
use zeroize::Zeroizing;

fn check_length(message: &[u8]) -> Result<(), KeystoreError> {
    if message.len() <= HSM_MESSAGE_BYTES_MAX {
        return Ok(());
    }
    let rule = format!(
        "a key with protection HSM takes at most {HSM_MESSAGE_BYTES_MAX} bytes: use the message's digest"
    );
    Err(KeystoreError::invalid("message", rule))
}

/// The scheme and input for the HSM.
fn to_sign(
    kind: SigningKind,
    scheme: Scheme,
    input: Input<'_>,
) -> Result<(SignatureScheme, Vec<u8>), CryptoError> {
    let other = || CryptoError::OtherScheme {
        kind: kind.name(),
        scheme: scheme.name(),
    };
    match (kind, scheme) {
        (SigningKind::Ed25519, Scheme::Ed25519) => match input {
            Input::Message(message) => Ok((SignatureScheme::Ed25519, message.to_vec())),
            Input::Digest(_) => Err(CryptoError::NoDigest { kind: kind.name() }),
        },
        (_, Scheme::Ecdsa(_)) => {
            let hash = kind.curve().ok_or_else(other)?.hash();
            Ok((SignatureScheme::Ecdsa, input.digest_bytes(hash)?))
        }
        (
            SigningKind::Rsa2048 | SigningKind::Rsa3072 | SigningKind::Rsa4096,
            Scheme::RsaPkcs1(hash),
        ) => {
            let scheme = SignatureScheme::RsaPkcs1(hash);
            Ok((scheme, input.digest_bytes(hash)?))
        }
        (
            SigningKind::Rsa2048 | SigningKind::Rsa3072 | SigningKind::Rsa4096,
            Scheme::RsaPss(hash),
        ) => {
            let scheme = SignatureScheme::RsaPss(hash);
            Ok((scheme, input.digest_bytes(hash)?))
        }
        _ => Err(other()),
    }
}

impl Ready<'_> {
    async fn turn(&self, places: usize) -> Result<Turn, KeystoreError> {
        let turn = self.unsealed.turn_at_hsm(self.version.asker, places);
        turn.await
    }

    /// Loads the version again, within the turn that the caller has: another use may have pushed the version out of the
    /// HSM meanwhile.
    async fn reload(&self, gone: HsmKey, reloads: &mut usize) -> Result<HsmKey, KeystoreError> {
        *reloads += 1;
        if *reloads > HSM_RELOADS_MAX {
            return Err(HsmError::Busy.into());
        }
        let (unsealed, version) = (self.unsealed, self.version);
        unsealed.versions.forget(version.id, version.number, gone);
        match &*unsealed.load(version, None).await? {
            Loaded::Hsm(key, _) => Ok(*key),
            Loaded::Software(_) | Loaded::Signing(_) | Loaded::Receiving(_) => {
                unreachable!("a version at protection HSM is loaded into the HSM")
            }
        }
    }

    pub(super) async fn mac_inside(
        &self,
        key: HsmKey,
        hash: Hash,
        message: &[u8],
    ) -> Result<Vec<u8>, KeystoreError> {
        check_length(message)?;
        let mut out = vec![0; hash.bytes()];
        self.hmac(key, hash, &[message], &mut out).await?;
        Ok(out)
    }

    /// Writes the codes into `out`, one after the other.
    pub(super) async fn hmac(
        &self,
        key: HsmKey,
        hash: Hash,
        messages: &[&[u8]],
        out: &mut [u8],
    ) -> Result<(), KeystoreError> {
        let _turn = self.turn(messages.len()).await?;
        let hsm = &*self.unsealed.keystore.hsm;
        let (mut key, mut reloads) = (key, 0);
        loop {
            match hsm.hmac_each(key, hash, messages, out).await {
                Err(HsmError::KeyGone) => key = self.reload(key, &mut reloads).await?,
                answer => return Ok(answer?),
            }
        }
    }

    pub(super) async fn sign_inside(
        &self,
        key: HsmKey,
        kind: SigningKind,
        scheme: Scheme,
        input: Input<'_>,
    ) -> Result<Vec<u8>, KeystoreError> {
        let (how, what) = to_sign(kind, scheme, input).map_err(|error| self.not_signed(&error))?;
        check_length(&what)?;
        let _turn = self.turn(HSM_PLACES_LONG).await?;
        let hsm = &*self.unsealed.keystore.hsm;
        let (mut key, mut reloads) = (key, 0);
        let made = loop {
            match hsm.sign(key, how, &what).await {
                Err(HsmError::KeyGone) => key = self.reload(key, &mut reloads).await?,
                answer => break answer?,
            }
        };
        if scheme == Scheme::Ecdsa(EcdsaForm::Der) {
            return sign::raw_to_der(kind, &made).map_err(|error| self.not_signed(&error));
        }
        Ok(made)
    }

    /// Decrypts an RSA-OAEP ciphertext inside the HSM; `None` if it does not open.
    pub(super) async fn decrypt_inside(
        &self,
        key: HsmKey,
        ciphertext: &[u8],
        label: &[u8],
    ) -> Result<Option<SecretBytes>, KeystoreError> {
        let _turn = self.turn(HSM_PLACES_LONG).await?;
        let hsm = &*self.unsealed.keystore.hsm;
        let mut plaintext = Zeroizing::new(vec![0; ciphertext.len()]);
        let out = plaintext.as_mut_slice();
        let (mut key, mut reloads) = (key, 0);
        let read = loop {
            match hsm.decrypt_oaep(key, label, ciphertext, out).await {
                Err(HsmError::KeyGone) => key = self.reload(key, &mut reloads).await?,
                answer => break answer,
            }
        };
        match read {
            Ok(bytes) => {
                plaintext.truncate(bytes);
                Ok(Some(SecretBytes::from_vec(std::mem::take(&mut *plaintext))))
            }
            Err(HsmError::Refused { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Computes the secret shared with the owner of `point`, inside the HSM; `None` if the HSM refuses the point.
    pub(super) async fn agree_inside(
        &self,
        key: HsmKey,
        point: &[u8],
    ) -> Result<Option<SecretBytes>, KeystoreError> {
        let _turn = self.turn(HSM_PLACES_LONG).await?;
        let hsm = &*self.unsealed.keystore.hsm;
        let mut shared = Zeroizing::new(vec![0; point.len() / 2]);
        let out = shared.as_mut_slice();
        let (mut key, mut reloads) = (key, 0);
        let agreed = loop {
            match hsm.derive_ecdh(key, point, out).await {
                Err(HsmError::KeyGone) => key = self.reload(key, &mut reloads).await?,
                answer => break answer,
            }
        };
        match agreed {
            Ok(()) => Ok(Some(SecretBytes::from_vec(std::mem::take(&mut *shared)))),
            Err(HsmError::Refused { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}
