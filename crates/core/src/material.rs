//! Key material as the state holds it: always wrapped.

use crate::algorithm::Purpose;
use crate::codec::Later;
use crate::ids::{Fingerprint, KekNumber};
use crate::limits::{PUBLIC_KEY_BYTES_MAX, WRAPPED_BYTES_MAX};
use serde::{Deserialize, Serialize};

const HMAC_BYTES: usize = 32;

/// Wrapped key material. It is safe on any disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wrapped {
    /// The software KEK that wraps the blob. For a key that depends directly on the root key: its own number.
    pub kek: KekNumber,
    pub blob: Vec<u8>,
    /// For blobs that an HSM wrapped: an HMAC under the integrity key, which binds the blob to its key and version.
    /// Empty for SOFTWARE, where the AEAD does this. The name of the HSM KEK may follow it.
    pub tag: Vec<u8>,
}

impl Wrapped {
    /// Placeholder in a request, because a node makes material only after the request is allowed.
    pub fn nothing() -> Self {
        Self {
            kek: KekNumber(0),
            blob: Vec::new(),
            tag: Vec::new(),
        }
    }

    pub fn is_bounded(&self) -> bool {
        (1..=WRAPPED_BYTES_MAX).contains(&self.blob.len()) && self.tag.len() <= WRAPPED_BYTES_MAX
    }

    /// The HSM KEK that wraps a key of protection HSM. `None` is this cluster's own, which other sites call by its fingerprint.
    pub fn hsm_kek(&self) -> Option<Fingerprint> {
        Fingerprint::from_slice(self.tag.get(HMAC_BYTES..)?)
    }

    /// The tag without the name of the HSM KEK.
    pub fn hmac(&self) -> &[u8] {
        let named = self.hsm_kek().and_then(|_| self.tag.get(..HMAC_BYTES));
        named.unwrap_or(&self.tag)
    }

    #[must_use]
    pub fn under_hsm_kek(mut self, kek: Option<Fingerprint>) -> Self {
        if let Some(kek) = kek {
            self.tag.resize(HMAC_BYTES, 0);
            self.tag.extend(kek.0);
        }
        self
    }
}

/// The material that a proposer makes for a new version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Material {
    /// The wrapped secret: the whole symmetric key, or the private half of a pair.
    pub wrapped: Wrapped,
    /// The public half, as `SubjectPublicKeyInfo` in DER (RFC 5280). `None` if the key has no public half.
    pub public: Option<Box<[u8]>>,
    pub later: Later<MaterialFields>,
}

/// The fields that material has since the fourth level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaterialFields {
    pub import: Option<ImportMarks>,
    pub later: Later<()>,
}

/// What the proposer of an import has found in the wrapped key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportMarks {
    /// An HMAC of the material and the key's name under the integrity key. It is the same however the material was wrapped.
    pub fingerprint: [u8; 32],
    /// A digest of the wrapped key. Only somebody who can open the wrapped key can get another digest for its material.
    pub wrapping: [u8; 16],
}

impl Material {
    pub fn fits(&self, purpose: Purpose) -> bool {
        let bounded = |key: &[u8]| (1..=PUBLIC_KEY_BYTES_MAX).contains(&key.len());
        self.wrapped.is_bounded()
            && self.public.is_some() == purpose.has_public_key()
            && self.public.as_deref().is_none_or(bounded)
    }
}

/// For keys without a public half.
impl From<Wrapped> for Material {
    fn from(wrapped: Wrapped) -> Self {
        Self {
            wrapped,
            public: None,
            later: Later::default(),
        }
    }
}
