//! The keys of the link between a region and its home (docs/internals/format/link.md). The region signs its requests, and home wraps
//! the secrets of each reply under a fresh key that only the region can get.

use crate::encoding::fields;
use crate::error::CryptoError;
use crate::kem::{DecapsulationKey, EncapsulationKey, KemSet, SEED_BYTES};
use crate::public_key::{PublicKey, PublicKind};
use crate::root::derive;
use crate::secret::{PrivateMaterial, Secret, ServiceSecret, SoftwareKek};
use crate::sign::{Input, Scheme, SigningKey, SigningKind, VerifyingKey};

const SIGNING_LABEL: &[u8] = b"conclave/1/link-signing";
const RECEIVING_LABEL: &[u8] = b"conclave/1/link-receiving";
const STORING_LABEL: &[u8] = b"conclave/1/link-storing";
const REQUEST_LABEL: &[u8] = b"conclave/1/link-request";
const DIGEST_LABEL: &[u8] = b"conclave/1/link-digest";
const SET: KemSet = KemSet::Kem768;

/// Each unsealed node of a region derives the same keys.
pub struct RegionKeys {
    signing: SigningKey,
    receiving: DecapsulationKey,
}

impl RegionKeys {
    /// Another `salt` gives the keys of another link.
    pub fn new(secret: &ServiceSecret, salt: &[u8]) -> Result<Self, CryptoError> {
        let signing: Secret<32> = derive(salt, secret.expose(), SIGNING_LABEL);
        let receiving: Secret<SEED_BYTES> = derive(salt, secret.expose(), RECEIVING_LABEL);
        Ok(Self {
            signing: SigningKey::new(
                SigningKind::Ed25519,
                &PrivateMaterial::from_slice(signing.expose())?,
            )?,
            receiving: DecapsulationKey::new(
                SET,
                &PrivateMaterial::from_slice(receiving.expose())?,
            )?,
        })
    }

    pub fn signing_key(&self) -> [u8; 32] {
        let public = self.signing.public_key().raw();
        public.try_into().expect("an Ed25519 key has 32 bytes")
    }

    pub fn receiving_key(&self) -> Vec<u8> {
        self.receiving.public_key().raw().to_vec()
    }

    pub fn sign(&self, request: &[u8]) -> Result<Vec<u8>, CryptoError> {
        let message = fields(&[REQUEST_LABEL, request]);
        self.signing.sign(Scheme::Ed25519, Input::Message(&message))
    }

    /// The key that [`encapsulate`] has made.
    pub fn decapsulate(&self, encapsulated: &[u8]) -> Result<SoftwareKek, CryptoError> {
        self.receiving
            .decapsulate(encapsulated)
            .map(SoftwareKek::new)
    }
}

pub fn verify(signing_key: &[u8; 32], request: &[u8], signature: &[u8]) -> Result<(), CryptoError> {
    let public = PublicKey::from_raw(PublicKind::Ed25519, signing_key)?;
    let message = fields(&[REQUEST_LABEL, request]);
    VerifyingKey::new(SigningKind::Ed25519, &public)?.verify(
        Scheme::Ed25519,
        Input::Message(&message),
        signature,
    )
}

/// Makes the key for one reply. Returns what the region needs to get it, and the key.
pub fn encapsulate(receiving_key: &[u8]) -> Result<(Vec<u8>, SoftwareKek), CryptoError> {
    let public = PublicKey::from_raw(PublicKind::MlKem(SET), receiving_key)?;
    let (encapsulated, key) = EncapsulationKey::new(&public)?.encapsulate()?;
    Ok((encapsulated, SoftwareKek::new(key)))
}

/// Stands for the material of a version, when a region asks whether its home has the same. `place` names the key and the version.
pub fn digest(place: &[u8], material: &PrivateMaterial) -> [u8; 32] {
    *derive::<32>(place, material.expose(), DIGEST_LABEL).expose()
}

/// Wraps the keys of home's credentials in a region's state, and the service secret before this one.
pub fn storing_key(secret: &ServiceSecret) -> SoftwareKek {
    SoftwareKek::new(derive(&[], secret.expose(), STORING_LABEL))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_secret_and_salt_give_the_same_link() {
        let keys = |secret, salt: &[u8]| {
            RegionKeys::new(&ServiceSecret::from_fn(|it| it.fill(secret)), salt).unwrap()
        };
        let ours = keys(1, b"a");
        let (encapsulated, sent) = encapsulate(&ours.receiving_key()).unwrap();
        for (other, is_same) in [
            (keys(1, b"a"), true),
            (keys(1, b"b"), false),
            (keys(2, b"a"), false),
        ] {
            let signature = other.sign(b"request").unwrap();
            assert_eq!(
                verify(&ours.signing_key(), b"request", &signature).is_ok(),
                is_same
            );
            assert!(verify(&ours.signing_key(), b"another", &signature).is_err());
            let received = other.decapsulate(&encapsulated).unwrap();
            assert_eq!(received.expose() == sent.expose(), is_same);
        }
    }
}
