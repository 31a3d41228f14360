//! Types for secrets. They are boxed, so that a move copies nothing, and wiped when they are
//! dropped. They have no `Debug`, `Clone`, `PartialEq` or `Serialize`, so that nobody reveals a
//! secret by accident.

use crate::error::{CryptoError, check_size};
use crate::limits::PRIVATE_MATERIAL_BYTES_MAX;
use std::array::TryFromSliceError;
use zeroize::Zeroizing;

pub struct Secret<const N: usize>(Box<Zeroizing<[u8; N]>>);

impl<const N: usize> Secret<N> {
    pub fn zeroed() -> Self {
        Self(Box::new(Zeroizing::new([0; N])))
    }

    /// Fills the secret in place, so that no copy remains elsewhere.
    pub fn from_fn(fill: impl FnOnce(&mut [u8; N])) -> Self {
        let mut secret = Self::zeroed();
        fill(secret.expose_mut());
        secret
    }

    pub fn try_from_fn<E>(fill: impl FnOnce(&mut [u8; N]) -> Result<(), E>) -> Result<Self, E> {
        let mut secret = Self::zeroed();
        fill(secret.expose_mut())?;
        Ok(secret)
    }

    /// Makes a copy. The caller must wipe `bytes`.
    pub fn from_slice(bytes: &[u8]) -> Result<Self, TryFromSliceError> {
        let bytes: &[u8; N] = bytes.try_into()?;
        Ok(Self::from_fn(|out| out.copy_from_slice(bytes)))
    }

    /// The address is stable until the drop, so that the page can be locked.
    pub fn expose(&self) -> &[u8; N] {
        &self.0
    }

    pub fn expose_mut(&mut self) -> &mut [u8; N] {
        &mut self.0
    }
}

pub struct SecretBytes(Zeroizing<Vec<u8>>);

impl SecretBytes {
    /// The whole capacity of the vector is wiped in the end.
    pub fn from_vec(bytes: Vec<u8>) -> Self {
        Self(Zeroizing::new(bytes))
    }

    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// For a result that leaves the node. It makes no copy.
    pub fn into_exposed(self) -> Zeroizing<Vec<u8>> {
        self.0
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn expose_mut(&mut self) -> &mut [u8] {
        &mut self.0
    }

    pub(crate) fn truncate(&mut self, len: usize) {
        self.0.truncate(len);
    }
}

/// The material of a key version with protection SOFTWARE. The kind of key decides the length: 1 to
/// [`PRIVATE_MATERIAL_BYTES_MAX`] bytes.
pub struct PrivateMaterial(SecretBytes);

impl PrivateMaterial {
    /// The bytes are wiped even after an error.
    pub fn new(bytes: SecretBytes) -> Result<Self, CryptoError> {
        check_size(
            "private key material",
            bytes.len(),
            PRIVATE_MATERIAL_BYTES_MAX,
        )?;
        if bytes.is_empty() {
            return Err(CryptoError::Truncated { have: 0, need: 1 });
        }
        Ok(Self(bytes))
    }

    /// Makes a copy. The caller must wipe `bytes`.
    pub fn from_slice(bytes: &[u8]) -> Result<Self, CryptoError> {
        Self::new(SecretBytes::from_vec(bytes.to_vec()))
    }

    pub fn expose(&self) -> &[u8] {
        self.0.expose()
    }
}

/// The material of a symmetric key, of any length.
pub trait Symmetric {
    fn bytes(&self) -> &[u8];
}

impl Symmetric for PrivateMaterial {
    fn bytes(&self) -> &[u8] {
        self.expose()
    }
}

impl Symmetric for KeyMaterial {
    fn bytes(&self) -> &[u8] {
        self.expose()
    }
}

macro_rules! secret {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        pub struct $name(Secret<32>);

        impl $name {
            pub fn new(secret: Secret<32>) -> Self {
                Self(secret)
            }

            /// Fills the secret in place, so that no copy remains elsewhere.
            pub fn from_fn(fill: impl FnOnce(&mut [u8; 32])) -> Self {
                Self(Secret::from_fn(fill))
            }

            pub fn try_from_fn<E>(
                fill: impl FnOnce(&mut [u8; 32]) -> Result<(), E>,
            ) -> Result<Self, E> {
                Secret::try_from_fn(fill).map(Self)
            }

            /// Makes a copy. The caller must wipe `bytes`.
            pub fn from_slice(bytes: &[u8]) -> Result<Self, TryFromSliceError> {
                Secret::from_slice(bytes).map(Self)
            }

            pub fn expose(&self) -> &[u8; 32] {
                self.0.expose()
            }
        }
    };
}

secret!(
    /// The top of the key hierarchy. It is in clear only during a ceremony or an unseal.
    RootKey
);
secret!(
    /// The material of a key version with protection SOFTWARE, if it has 32 bytes.
    KeyMaterial
);
secret!(
    /// Wraps key versions with protection SOFTWARE.
    SoftwareKek
);
secret!(
    /// Binds keys that an HSM wrapped to their place.
    IntegrityKey
);
secret!(
    /// Gives the service key, and the keys of links. A cluster without one uses its integrity key in its place.
    ServiceSecret
);
secret!(
    /// The Ed25519 seed that signs the audit log's checkpoints.
    AuditSigningSeed
);
secret!(
    /// The pseudorandom key of one message.
    MessagePrk
);
secret!(
    /// Encrypts data at a client. A key version wraps it.
    DataKey
);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agree::AgreementKey;
    use crate::kem::DecapsulationKey;
    use crate::oaep::DecryptingKey;
    use crate::share::Share;
    use crate::share_file::ShareFile;
    use crate::sign::SigningKey;
    use crate::stream::{StreamEncrypter, StreamOpener};
    use static_assertions::{assert_impl_all, assert_not_impl_any};
    use std::fmt::{Debug, Display};
    use zeroize::ZeroizeOnDrop;

    macro_rules! assert_secret {
        ($($type:ty),+ $(,)?) => {
            $(assert_not_impl_any!(
                $type: Debug, Display, Clone, Copy, PartialEq, PartialOrd, std::hash::Hash,
                serde::Serialize, AsRef<[u8]>, std::ops::Deref
            );
            assert_impl_all!($type: Send, Sync);)+
        };
    }

    assert_secret!(
        Secret<1>,
        Secret<32>,
        Secret<113>,
        SecretBytes,
        crate::credential::ServiceKey,
        RootKey,
        KeyMaterial,
        SoftwareKek,
        IntegrityKey,
        ServiceSecret,
        AuditSigningSeed,
        MessagePrk,
        DataKey,
        PrivateMaterial,
        SigningKey,
        AgreementKey,
        DecapsulationKey,
        DecryptingKey,
        Share,
        ShareFile,
        StreamEncrypter,
        StreamOpener,
    );
    // The types inside wipe themselves.
    assert_impl_all!(Zeroizing<[u8; 32]>: ZeroizeOnDrop);
    assert_impl_all!(Zeroizing<Vec<u8>>: ZeroizeOnDrop);

    #[test]
    fn moving_a_secret_leaves_its_bytes_where_they_are() {
        let secret = Secret::<32>::from_fn(|out| out.fill(7));
        let at = secret.expose().as_ptr();
        let key = RootKey::new(secret);
        let boxed = Box::new(key);
        assert_eq!(at, boxed.expose().as_ptr());
    }

    #[test]
    fn lengths_are_checked() {
        assert!(DataKey::from_slice(&[1; 32]).is_ok());
        assert!(DataKey::from_slice(&[1; 31]).is_err());
        assert!(Secret::<5>::from_slice(&[1; 6]).is_err());
        let failed: Result<Secret<4>, u8> = Secret::try_from_fn(|_| Err(9));
        assert_eq!(failed.err(), Some(9));
    }

    #[test]
    fn private_material_has_1_to_4000_bytes() {
        assert!(PrivateMaterial::from_slice(&[1]).is_ok());
        assert!(PrivateMaterial::from_slice(&[1; PRIVATE_MATERIAL_BYTES_MAX]).is_ok());
        let none = PrivateMaterial::from_slice(&[]).err();
        assert_eq!(none, Some(CryptoError::Truncated { have: 0, need: 1 }));
        let large = PrivateMaterial::from_slice(&[1; PRIVATE_MATERIAL_BYTES_MAX + 1]).err();
        assert!(matches!(large, Some(CryptoError::TooLarge { .. })));
    }
}
