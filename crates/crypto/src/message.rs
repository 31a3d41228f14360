//! The message format (`docs/internals/format/message.md`): each message has its own derived key, and commits to that key.
//!
//! A key version never encrypts a message directly. Software or an HSM makes a pseudorandom key from
//! the version and a random salt. This module expands that key to message key, nonce and commitment.

use crate::context;
use crate::encoding::put_field;
use crate::error::{CryptoError, check_size};
use crate::hkdf;
use crate::limits::{AAD_BYTES_MAX, PLAINTEXT_BYTES_MAX};
use crate::secret::{MessagePrk, Secret, SecretBytes, Symmetric};
use conclave_types::{EncryptionContext, KeyId, VersionNumber};
use ring::aead;
use subtle::ConstantTimeEq;

/// The first byte of every message.
pub const FORMAT: u8 = 1;
/// Format, suite, key id, version, salt, commitment.
pub const HEADER_BYTES: usize = 1 + 1 + 16 + 4 + 32 + 32;
pub const OVERHEAD_BYTES: usize = HEADER_BYTES + TAG_BYTES;

const TAG_BYTES: usize = 16;
const HSM_PRK_LABEL: &[u8] = b"conclave/1/hsm-prk";
const EXPAND_LABEL: &[u8] = b"conclave/1/encrypt";
const DERIVED_BYTES: usize = 32 + aead::NONCE_LEN + 32;

/// How the pseudorandom key is made, and which cipher encrypts. The rest of the format is the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suite {
    Aes256GcmHkdf = 1,
    /// HMAC inside an HSM makes the pseudorandom key.
    Aes256GcmHsm = 2,
    /// The cipher is specified in RFC 8439.
    ChaCha20Poly1305Hkdf = 3,
    /// RFC 8452, with a salt of zeros. So equal inputs give equal messages.
    Aes256GcmSivHkdf = 4,
}

impl Suite {
    pub fn to_byte(self) -> u8 {
        self as u8
    }

    pub fn from_byte(byte: u8) -> Result<Self, CryptoError> {
        match byte {
            1 => Ok(Self::Aes256GcmHkdf),
            2 => Ok(Self::Aes256GcmHsm),
            3 => Ok(Self::ChaCha20Poly1305Hkdf),
            4 => Ok(Self::Aes256GcmSivHkdf),
            other => Err(CryptoError::UnknownSuite(other)),
        }
    }

    /// Whether each message needs a fresh salt. Otherwise the salt is zeros.
    pub fn is_salted(self) -> bool {
        self != Self::Aes256GcmSivHkdf
    }
}

/// The header is authentic only after [`open`] has succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    pub suite: Suite,
    pub key_id: KeyId,
    pub version: VersionNumber,
    salt: [u8; 32],
    commitment: [u8; 32],
}

impl Header {
    /// `blob` must have at least [`OVERHEAD_BYTES`] bytes.
    pub fn parse(blob: &[u8]) -> Result<Self, CryptoError> {
        Self::split(blob).map(|(header, _, _)| header)
    }

    /// The random bytes that make the message key unique.
    pub fn salt(&self) -> &[u8; 32] {
        &self.salt
    }

    /// Returns the parsed header, the header's bytes, and the ciphertext with the tag.
    fn split(blob: &[u8]) -> Result<(Self, &[u8; HEADER_BYTES], &[u8]), CryptoError> {
        let short = CryptoError::Truncated {
            have: blob.len(),
            need: OVERHEAD_BYTES,
        };
        match blob.first() {
            None => return Err(short),
            Some(&FORMAT) => {}
            Some(&other) => return Err(CryptoError::UnknownFormat(other)),
        }
        if blob.len() < OVERHEAD_BYTES {
            return Err(short);
        }
        let (bytes, body) = blob.split_first_chunk::<HEADER_BYTES>().ok_or(short)?;
        Self::from_bytes(bytes).map(|header| (header, bytes, body))
    }

    fn from_bytes(bytes: &[u8; HEADER_BYTES]) -> Result<Self, CryptoError> {
        let mut rest = bytes.as_slice();
        let [_, suite] = take(&mut rest);
        let header = Self {
            suite: Suite::from_byte(suite)?,
            key_id: KeyId(take(&mut rest)),
            version: VersionNumber(u32::from_be_bytes(take(&mut rest))),
            salt: take(&mut rest),
            commitment: take(&mut rest),
        };
        if header.version.0 == 0 {
            return Err(CryptoError::NoVersion);
        }
        Ok(header)
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&[FORMAT, self.suite.to_byte()]);
        out.extend_from_slice(self.key_id.as_bytes());
        out.extend_from_slice(&self.version.0.to_be_bytes());
        out.extend_from_slice(&self.salt);
        out.extend_from_slice(&self.commitment);
    }
}

/// Makes the pseudorandom key of a message for all suites but 2.
pub fn prk_software(material: &impl Symmetric, salt: &[u8; 32]) -> MessagePrk {
    MessagePrk::from_fn(|out| hkdf::extract(salt, material.bytes(), out))
}

/// For suite 2: the HSM computes HMAC-SHA-256 of this input, under the version's key.
pub fn prk_hsm_message(salt: &[u8; 32]) -> Vec<u8> {
    [HSM_PRK_LABEL, salt].concat()
}

/// Encrypts messages under one version and context.
pub struct Encrypting {
    suite: Suite,
    key_id: KeyId,
    version: VersionNumber,
    context: [u8; 32],
}

impl Encrypting {
    pub fn new(
        suite: Suite,
        key_id: KeyId,
        version: VersionNumber,
        context: &EncryptionContext,
    ) -> Result<Self, CryptoError> {
        if version.0 == 0 {
            return Err(CryptoError::NoVersion);
        }
        Ok(Self {
            suite,
            key_id,
            version,
            context: context::digest(context),
        })
    }

    /// `salt` must be the same that `prk` was made with: 32 fresh random bytes if the suite [is salted](Suite::is_salted).
    pub fn encrypt(
        &self,
        prk: &MessagePrk,
        salt: &[u8; 32],
        aad: &[u8],
        plaintext: &[u8],
    ) -> Result<Vec<u8>, CryptoError> {
        check_size("plaintext", plaintext.len(), PLAINTEXT_BYTES_MAX)?;
        check_size("additional data", aad.len(), AAD_BYTES_MAX)?;
        let derived = Derived::new(prk, self.suite, self.key_id, self.version);
        let header = Header {
            suite: self.suite,
            key_id: self.key_id,
            version: self.version,
            salt: *salt,
            commitment: *derived.commitment(),
        };
        // Reserves the whole length at once: a vector that grows would leave plaintext behind in freed memory.
        let mut blob = Vec::with_capacity(plaintext.len().saturating_add(OVERHEAD_BYTES));
        header.write(&mut blob);
        let aad = bound_data(&blob, &self.context, aad);
        blob.extend_from_slice(plaintext);
        let body = blob
            .get_mut(HEADER_BYTES..)
            .expect("the header was written");
        let tag = derived
            .seal(&aad, body)
            .expect("the plaintext is below the cipher's limit");
        blob.extend_from_slice(&tag);
        Ok(blob)
    }
}

/// Like [`Encrypting::encrypt`], for a single message.
#[expect(
    clippy::too_many_arguments,
    reason = "all of them are bound into the message"
)]
pub fn encrypt(
    prk: &MessagePrk,
    suite: Suite,
    key_id: KeyId,
    version: VersionNumber,
    salt: &[u8; 32],
    context: &EncryptionContext,
    aad: &[u8],
    plaintext: &[u8],
) -> Result<Vec<u8>, CryptoError> {
    Encrypting::new(suite, key_id, version, context)?.encrypt(prk, salt, aad, plaintext)
}

/// Compares the commitment first, in constant time, so the message opens under no other key.
pub fn open(
    prk: &MessagePrk,
    blob: &[u8],
    context: &EncryptionContext,
    aad: &[u8],
) -> Result<SecretBytes, CryptoError> {
    check_size(
        "ciphertext",
        blob.len(),
        PLAINTEXT_BYTES_MAX.saturating_add(OVERHEAD_BYTES),
    )?;
    check_size("additional data", aad.len(), AAD_BYTES_MAX)?;
    let (header, header_bytes, body) = Header::split(blob)?;
    let derived = Derived::new(prk, header.suite, header.key_id, header.version);
    if !bool::from(derived.commitment().ct_eq(&header.commitment)) {
        return Err(CryptoError::DoesNotOpen);
    }
    let aad = bound_data(header_bytes, &context::digest(context), aad);
    let mut plaintext = SecretBytes::from_vec(body.to_vec());
    let len = derived
        .open(&aad, plaintext.expose_mut())
        .ok_or(CryptoError::DoesNotOpen)?;
    plaintext.truncate(len);
    Ok(plaintext)
}

/// A message without its header but the salt, for protocols that have no room for more (docs/internals/format/foreign.md).
pub struct Bare<'a> {
    pub salt: &'a [u8; 32],
    /// The ciphertext and the tag.
    body: &'a [u8],
}

impl<'a> Bare<'a> {
    pub fn parse(bytes: &'a [u8]) -> Result<Self, CryptoError> {
        let (salt, body) = bytes.split_first_chunk().ok_or(CryptoError::DoesNotOpen)?;
        Ok(Self { salt, body })
    }

    /// Makes the header again, so its commitment proves nothing. Only the tag shows that the message is right.
    pub fn open(
        &self,
        prk: &MessagePrk,
        (suite, key_id, version): (Suite, KeyId, VersionNumber),
        context: &EncryptionContext,
        aad: &[u8],
    ) -> Result<SecretBytes, CryptoError> {
        let header = Header {
            suite,
            key_id,
            version,
            salt: *self.salt,
            commitment: *Derived::new(prk, suite, key_id, version).commitment(),
        };
        let mut blob = Vec::with_capacity(self.body.len().saturating_add(HEADER_BYTES));
        header.write(&mut blob);
        blob.extend_from_slice(self.body);
        open(prk, &blob, context, aad).map_err(|_| CryptoError::DoesNotOpen)
    }
}

/// `ring` lacks AES-GCM-SIV. `aws-lc-rs` has it, with the same calls but other types. All ciphers have keys of 32 bytes, nonces of 12 and
/// tags of 16.
macro_rules! with_cipher {
    ($derived:expr, $bytes:expr, |$key:ident, $nonce:ident, $aad:ident| $call:expr) => {{
        macro_rules! of {
            ($library:ident, $cipher:ident) => {{
                let (key, nonce, _) = $derived.parts();
                let $key = $library::aead::LessSafeKey::new(
                    $library::aead::UnboundKey::new(&$library::aead::$cipher, key).ok()?,
                );
                let ($nonce, $aad) = (
                    $library::aead::Nonce::assume_unique_for_key(*nonce),
                    $library::aead::Aad::from($bytes),
                );
                $call
            }};
        }
        match $derived.suite {
            Suite::Aes256GcmHkdf | Suite::Aes256GcmHsm => of!(ring, AES_256_GCM),
            Suite::ChaCha20Poly1305Hkdf => of!(ring, CHACHA20_POLY1305),
            Suite::Aes256GcmSivHkdf => of!(aws_lc_rs, AES_256_GCM_SIV),
        }
    }};
}

struct Derived {
    suite: Suite,
    bytes: Secret<DERIVED_BYTES>,
}

impl Derived {
    fn new(prk: &MessagePrk, suite: Suite, key_id: KeyId, version: VersionNumber) -> Self {
        let (named, version) = ([suite.to_byte()], version.0.to_be_bytes());
        let info = [EXPAND_LABEL, &named, key_id.as_bytes(), &version];
        let bytes = Secret::from_fn(|out| hkdf::expand(prk.expose(), &info, out));
        Self { suite, bytes }
    }

    fn parts(&self) -> (&[u8; 32], &[u8; aead::NONCE_LEN], &[u8; 32]) {
        let bytes = self.bytes.expose();
        let key = bytes.first_chunk().expect("76 bytes begin with 32");
        let commitment = bytes.last_chunk().expect("76 bytes end with 32");
        let nonce = bytes.get(32..44).and_then(|nonce| nonce.try_into().ok());
        (key, nonce.expect("76 bytes hold 12 between"), commitment)
    }

    /// Returns the tag.
    fn seal(&self, aad: &[u8], body: &mut [u8]) -> Option<[u8; TAG_BYTES]> {
        with_cipher!(self, aad, |key, nonce, aad| key
            .seal_in_place_separate_tag(nonce, aad, body)
            .ok()?
            .as_ref()
            .try_into()
            .ok())
    }

    /// Returns the length of the plaintext.
    fn open(&self, aad: &[u8], body: &mut [u8]) -> Option<usize> {
        with_cipher!(self, aad, |key, nonce, aad| Some(
            key.open_in_place(nonce, aad, body).ok()?.len()
        ))
    }

    fn commitment(&self) -> &[u8; 32] {
        self.parts().2
    }
}

fn bound_data(header: &[u8], context: &[u8; 32], aad: &[u8]) -> Vec<u8> {
    let fixed = HEADER_BYTES + 32 + 3 * 8;
    let mut out = Vec::with_capacity(aad.len().saturating_add(fixed));
    put_field(&mut out, header);
    put_field(&mut out, context);
    put_field(&mut out, aad);
    out
}

/// Cannot fail, because all lengths are constants.
fn take<const N: usize>(rest: &mut &[u8]) -> [u8; N] {
    let (taken, behind) = rest
        .split_first_chunk::<N>()
        .expect("the header has 86 bytes");
    *rest = behind;
    *taken
}

#[cfg(test)]
mod tests;
