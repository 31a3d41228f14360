//! An HSM KEK in clear, and its way to another cluster (docs/adr/0080). A node has one only while it has the root key. The KEK gives the
//! key that receives other KEKs, and the key that stores them. So no HSM and no unsealed node can open either wrap.

use crate::error::CryptoError;
use crate::kem::{DecapsulationKey, KemSet, SEED_BYTES};
use crate::link::encapsulate;
use crate::root::derive;
use crate::secret::{PrivateMaterial, Secret, SecretBytes, SoftwareKek};
use crate::wrap::{Binding, HSM_KEK_BYTES, unwrap_private, wrap_private};
use conclave_types::{ClusterId, KeyId, VersionNumber};

const RECEIVING_LABEL: &[u8] = b"conclave/1/hsm-kek-receiving";
const STORING_LABEL: &[u8] = b"conclave/1/hsm-kek-storing";
const SET: KemSet = KemSet::Kem768;

/// Each wrapping key has only this use, so the place need not name anything.
const PLACE: Binding<'static> = Binding {
    cluster: ClusterId([0; 16]),
    key: KeyId([0; 16]),
    version: VersionNumber(0),
    algorithm: "",
    protection: "",
    purpose: "hsm-kek",
};

pub struct HsmKek(Secret<HSM_KEK_BYTES>);

impl HsmKek {
    pub fn new(secret: Secret<HSM_KEK_BYTES>) -> Self {
        Self(secret)
    }

    pub fn expose(&self) -> &[u8; HSM_KEK_BYTES] {
        self.0.expose()
    }

    /// The public key of ML-KEM-768 for which other clusters wrap their KEKs.
    pub fn receiving_key(&self) -> Result<Vec<u8>, CryptoError> {
        Ok(self.receiving()?.public_key().raw().to_vec())
    }

    /// Wraps this KEK, and then the others, for the owner of a receiving key. `nonce` must be fresh and random.
    pub fn wrap_for(
        &self,
        receiving_key: &[u8],
        nonce: [u8; 12],
        others: &[Self],
    ) -> Result<Vec<u8>, CryptoError> {
        let all = std::iter::once(self).chain(others);
        let all: Vec<_> = all.map(|it| it.expose().as_slice()).collect();
        let material = PrivateMaterial::new(SecretBytes::from_vec(all.concat()))?;
        let (encapsulated, key) = encapsulate(receiving_key)?;
        Ok([encapsulated, wrap_private(&key, nonce, &PLACE, &material)].concat())
    }

    /// Opens what [`Self::wrap_for`] has made for this KEK's receiving key. Anybody can make that, so check whose KEK comes first.
    pub fn receive(&self, wrapped: &[u8]) -> Result<Vec<Self>, CryptoError> {
        let parts = wrapped.split_at_checked(SET.ciphertext_bytes());
        let (encapsulated, wrapped) = parts.ok_or(CryptoError::TamperedWrap)?;
        let key = SoftwareKek::new(self.receiving()?.decapsulate(encapsulated)?);
        let all = unwrap_private(&key, &PLACE, wrapped)?;
        all.expose().chunks(HSM_KEK_BYTES).map(Self::of).collect()
    }

    /// Wraps another cluster's KEK for this cluster's state. `nonce` must be fresh and random.
    pub fn store(&self, nonce: [u8; 12], other: &Self) -> Result<Vec<u8>, CryptoError> {
        let material = PrivateMaterial::from_slice(other.expose())?;
        Ok(wrap_private(&self.storing(), nonce, &PLACE, &material))
    }

    /// Opens what [`Self::store`] has made.
    pub fn fetch(&self, stored: &[u8]) -> Result<Self, CryptoError> {
        Self::of(unwrap_private(&self.storing(), &PLACE, stored)?.expose())
    }

    fn of(bytes: &[u8]) -> Result<Self, CryptoError> {
        let secret = Secret::from_slice(bytes);
        secret.map(Self).map_err(|_| CryptoError::TamperedWrap)
    }

    fn receiving(&self) -> Result<DecapsulationKey, CryptoError> {
        let seed: Secret<SEED_BYTES> = derive(&[], self.expose(), RECEIVING_LABEL);
        DecapsulationKey::new(SET, &PrivateMaterial::from_slice(seed.expose())?)
    }

    fn storing(&self) -> SoftwareKek {
        SoftwareKek::new(derive(&[], self.expose(), STORING_LABEL))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kek(byte: u8) -> HsmKek {
        HsmKek::new(Secret::from_fn(|it| it.fill(byte)))
    }

    #[test]
    fn only_the_named_receiver_gets_the_keks() {
        let receiving_key = kek(2).receiving_key().unwrap();
        let mut wrapped = kek(1).wrap_for(&receiving_key, [0; 12], &[kek(3)]).unwrap();
        let received = kek(2).receive(&wrapped).unwrap();
        let received: Vec<_> = received.iter().map(|it| *it.expose()).collect();
        assert_eq!(received, [[1; HSM_KEK_BYTES], [3; HSM_KEK_BYTES]]);
        assert!(kek(1).receive(&wrapped).is_err());
        assert!(kek(2).receive(&wrapped[..100]).is_err());
        *wrapped.last_mut().unwrap() ^= 1;
        assert!(kek(2).receive(&wrapped).is_err());
    }

    #[test]
    fn a_stored_kek_opens_only_with_the_own_one() {
        let stored = kek(2).store([0; 12], &kek(1)).unwrap();
        assert_eq!(kek(2).fetch(&stored).unwrap().expose(), kek(1).expose());
        assert!(kek(1).fetch(&stored).is_err());
    }
}
