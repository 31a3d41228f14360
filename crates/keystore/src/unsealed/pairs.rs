//! Makes and loads asymmetric keys at protection SOFTWARE.

use super::loaded::Loaded;
use super::receiving::{self, receiving_kind};
use super::signing::{self, signing_kind};
use crate::error::KeystoreError;
use crate::keystore::Keystore;
use conclave_core::Algorithm;
use conclave_core::algorithm::{ReceivingKind, SigningKind};
use conclave_crypto::{CryptoError, PrivateMaterial};

#[derive(Clone, Copy)]
pub(super) enum PairKind {
    Signs(SigningKind),
    Receives(ReceivingKind),
}

impl PairKind {
    /// `None` for symmetric algorithms.
    pub(super) fn of(algorithm: Algorithm) -> Option<Self> {
        let signs = signing_kind(algorithm).map(Self::Signs);
        signs.or_else(|| receiving_kind(algorithm).map(Self::Receives))
    }

    /// Whether a private key is made of primes, which take long to draw.
    pub(super) fn is_of_primes(self) -> bool {
        match self {
            Self::Signs(kind) => kind.seed_bytes().is_none(),
            Self::Receives(kind) => matches!(kind, ReceivingKind::Oaep(..)),
        }
    }

    /// A new private key, and its public half in DER.
    pub(super) async fn generate(
        self,
        keystore: &Keystore,
    ) -> Result<(PrivateMaterial, Vec<u8>), KeystoreError> {
        match self {
            Self::Signs(kind) => signing::generate(keystore, kind).await,
            Self::Receives(kind) => receiving::generate(keystore, kind).await,
        }
    }

    /// Loads a private key, and checks that `public` is its public half.
    pub(super) fn prepare(
        self,
        private: &PrivateMaterial,
        public: Option<&[u8]>,
    ) -> Result<Loaded, CryptoError> {
        let (spki, loaded) = match self {
            Self::Signs(kind) => {
                let signing = signing::prepare(kind, private)?;
                let spki = signing.key.public_key().spki();
                (spki, Loaded::Signing(Box::new(signing)))
            }
            Self::Receives(kind) => {
                let receiving = receiving::prepare(kind, private)?;
                let spki = receiving.public_key().spki();
                (spki, Loaded::Receiving(Box::new(receiving)))
            }
        };
        if Some(spki.as_slice()) == public {
            Ok(loaded)
        } else {
            Err(CryptoError::TamperedWrap)
        }
    }
}
