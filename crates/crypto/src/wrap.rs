//! Wraps key material and binds it to its place, so that a node notices if two blobs on a disk were swapped.
//!
//! This module wraps SOFTWARE material and the HSM KEK. An HSM cannot bind a wrapped key to its place, so an HMAC under
//! the integrity key does this.

use crate::encoding::fields;
use crate::error::{CryptoError, check_size};
use crate::limits::PRIVATE_MATERIAL_BYTES_MAX;
use crate::root;
use crate::secret::{IntegrityKey, PrivateMaterial, RootKey, Secret, SecretBytes, SoftwareKek};
use conclave_types::{ClusterId, Generation, KekNumber, KeyId, VersionNumber};
use ring::{aead, hmac};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// Format, nonce, tag.
pub const WRAP_OVERHEAD_BYTES: usize = 1 + aead::NONCE_LEN + 16;
pub const PRIVATE_WRAPPED_BYTES_MAX: usize = WRAP_OVERHEAD_BYTES + PRIVATE_MATERIAL_BYTES_MAX;

/// One AES-256 key wraps secret keys, and one wraps private keys.
pub const HSM_KEK_BYTES: usize = 64;

const FORMAT: u8 = 1;
const VERSION_LABEL: &[u8] = b"conclave/1/bind-version";
const KEK_LABEL: &[u8] = b"conclave/1/bind-kek";
const WRAP_LABEL: &[u8] = b"conclave/1/wrap-material";
const WRAP_KEK_LABEL: &[u8] = b"conclave/1/wrap-kek";
const TAG_LABEL: &[u8] = b"conclave/1/bind-tag";

/// The place that a wrapped key version is bound to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Binding<'a> {
    pub cluster: ClusterId,
    pub key: KeyId,
    pub version: VersionNumber,
    pub algorithm: &'a str,
    pub protection: &'a str,
    pub purpose: &'a str,
}

impl Binding<'_> {
    pub fn encode(&self) -> Vec<u8> {
        fields(&[
            VERSION_LABEL,
            self.cluster.as_bytes(),
            self.key.as_bytes(),
            &self.version.0.to_be_bytes(),
            // In capitals, as docs/internals/format/wrap.md says.
            self.algorithm.to_ascii_uppercase().as_bytes(),
            self.protection.as_bytes(),
            self.purpose.as_bytes(),
        ])
    }

    fn wrapping(&self) -> Vec<u8> {
        fields(&[WRAP_LABEL, &[FORMAT], &self.encode()])
    }
}

/// The place that a wrapped KEK or service key is bound to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KekBinding<'a> {
    pub cluster: ClusterId,
    /// `HSM KEK`, `software KEK`, `integrity key` or `audit signing key`.
    pub kind: &'a str,
    pub number: KekNumber,
    /// The generation of the root key that wraps this key.
    pub generation: Generation,
}

impl KekBinding<'_> {
    pub fn encode(&self) -> Vec<u8> {
        fields(&[
            KEK_LABEL,
            self.cluster.as_bytes(),
            self.kind.as_bytes(),
            &self.number.0.to_be_bytes(),
            &self.generation.0.to_be_bytes(),
        ])
    }

    fn wrapping(&self) -> Vec<u8> {
        fields(&[WRAP_KEK_LABEL, &[FORMAT], &self.encode()])
    }
}

/// `nonce` must be 12 fresh random bytes. One KEK may wrap at most 2^32 versions, far more than a cluster can have.
pub fn wrap_private(
    kek: &SoftwareKek,
    nonce: [u8; aead::NONCE_LEN],
    binding: &Binding<'_>,
    material: &PrivateMaterial,
) -> Vec<u8> {
    encrypt(kek.expose(), nonce, &binding.wrapping(), material.expose())
}

pub fn unwrap_private(
    kek: &SoftwareKek,
    binding: &Binding<'_>,
    wrapped: &[u8],
) -> Result<PrivateMaterial, CryptoError> {
    check_size(
        "wrapped private key",
        wrapped.len(),
        PRIVATE_WRAPPED_BYTES_MAX,
    )?;
    let material = open(kek.expose(), &binding.wrapping(), wrapped)?;
    PrivateMaterial::new(material).map_err(|_| CryptoError::TamperedWrap)
}

/// Wraps the HSM KEK under a key that is derived from the root key. No HSM has this key, because an HSM would unwrap
/// the KEK for everybody, without the template that protects its keys. `nonce` must be 12 fresh random bytes.
pub fn wrap_hsm_kek(
    root: &RootKey,
    nonce: [u8; aead::NONCE_LEN],
    binding: &KekBinding<'_>,
    kek: &Secret<HSM_KEK_BYTES>,
) -> Vec<u8> {
    let wrapper = root::hsm_kek_wrapper(root);
    encrypt(wrapper.expose(), nonce, &binding.wrapping(), kek.expose())
}

pub fn unwrap_hsm_kek(
    root: &RootKey,
    binding: &KekBinding<'_>,
    wrapped: &[u8],
) -> Result<Secret<HSM_KEK_BYTES>, CryptoError> {
    let under = root::hsm_kek_wrapper(root);
    let kek = open(under.expose(), &binding.wrapping(), wrapped)?;
    Secret::from_slice(kek.expose()).map_err(|_| CryptoError::TamperedWrap)
}

/// Binds a blob that an HSM wrapped to its place. `binding` is an encoded [`Binding`] or [`KekBinding`].
pub fn bind_tag(integrity: &IntegrityKey, binding: &[u8], wrapped: &[u8]) -> [u8; 32] {
    let key = hmac::Key::new(hmac::HMAC_SHA256, integrity.expose());
    let tag = hmac::sign(&key, &fields(&[TAG_LABEL, &[FORMAT], binding, wrapped]));
    tag.as_ref().try_into().expect("HMAC-SHA-256 has 32 bytes")
}

/// Checks, in constant time, that `wrapped` belongs to `binding`.
pub fn verify_tag(
    integrity: &IntegrityKey,
    binding: &[u8],
    wrapped: &[u8],
    tag: &[u8],
) -> Result<(), CryptoError> {
    if bind_tag(integrity, binding, wrapped)
        .as_slice()
        .ct_eq(tag)
        .into()
    {
        Ok(())
    } else {
        Err(CryptoError::TamperedWrap)
    }
}

fn encrypt(
    kek: &[u8; 32],
    nonce: [u8; aead::NONCE_LEN],
    associated_data: &[u8],
    material: &[u8],
) -> Vec<u8> {
    let mut body = Zeroizing::new(material.to_vec());
    let tag = encrypting_key(kek)
        .seal_in_place_separate_tag(
            aead::Nonce::assume_unique_for_key(nonce),
            aead::Aad::from(associated_data),
            body.as_mut_slice(),
        )
        .expect("material is far below AES-GCM's limit");
    [&[FORMAT], nonce.as_slice(), body.as_slice(), tag.as_ref()].concat()
}

fn open(
    kek: &[u8; 32],
    associated_data: &[u8],
    wrapped: &[u8],
) -> Result<SecretBytes, CryptoError> {
    let (format, rest) = wrapped.split_first().ok_or(CryptoError::TamperedWrap)?;
    if *format != FORMAT {
        return Err(CryptoError::UnknownFormat(*format));
    }
    let (nonce, body) = rest.split_first_chunk().ok_or(CryptoError::TamperedWrap)?;
    let mut body = SecretBytes::from_vec(body.to_vec());
    let opened = encrypting_key(kek)
        .open_in_place(
            aead::Nonce::assume_unique_for_key(*nonce),
            aead::Aad::from(associated_data),
            body.expose_mut(),
        )
        .map_err(|_| CryptoError::TamperedWrap)?;
    let len = opened.len();
    body.truncate(len);
    Ok(body)
}

fn encrypting_key(kek: &[u8; 32]) -> aead::LessSafeKey {
    let key = aead::UnboundKey::new(&aead::AES_256_GCM, kek);
    aead::LessSafeKey::new(key.expect("32 bytes are an AES-256 key"))
}

#[cfg(test)]
mod tests;
