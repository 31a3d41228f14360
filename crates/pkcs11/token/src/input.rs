//! [`Input`]: the parts that an operation has got so far.

use crate::error::{Error, Result};
use crate::mechanism::Hash;
use cryptoki_sys::CK_RV;
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use zeroize::Zeroizing;

#[derive(Clone)]
pub(crate) enum Input {
    Whole {
        bytes: Zeroizing<Vec<u8>>,
        bytes_max: usize,
        too_long: CK_RV,
    },
    Sha256(Sha256),
    Sha384(Sha384),
    Sha512(Sha512),
}

impl Input {
    /// Only input without a hash has a limit.
    pub(crate) fn new(hash: Option<Hash>, bytes_max: usize, too_long: CK_RV) -> Self {
        match hash {
            Some(Hash::Sha256) => Self::Sha256(Sha256::new()),
            Some(Hash::Sha384) => Self::Sha384(Sha384::new()),
            Some(Hash::Sha512) => Self::Sha512(Sha512::new()),
            None => Self::Whole {
                bytes: Zeroizing::default(),
                bytes_max,
                too_long,
            },
        }
    }

    pub(crate) fn add(&mut self, part: &[u8]) -> Result<()> {
        match self {
            Self::Sha256(hash) => hash.update(part),
            Self::Sha384(hash) => hash.update(part),
            Self::Sha512(hash) => hash.update(part),
            Self::Whole {
                bytes,
                bytes_max,
                too_long,
            } => {
                if part.len() > *bytes_max - bytes.len() {
                    let problem = format!("this mechanism and key take at most {bytes_max} bytes");
                    return Err(Error::explained(*too_long, problem));
                }
                // A vector that grows by itself would leave its old bytes behind, unwiped.
                if part.len() > bytes.capacity() - bytes.len() {
                    let mut larger = Vec::with_capacity(2 * bytes.len() + part.len());
                    larger.extend_from_slice(bytes);
                    *bytes = larger.into();
                }
                bytes.extend_from_slice(part);
            }
        }
        Ok(())
    }

    /// The digest, or the whole input.
    pub(crate) fn finish(self) -> Zeroizing<Vec<u8>> {
        match self {
            Self::Sha256(hash) => hash.finalize().to_vec().into(),
            Self::Sha384(hash) => hash.finalize().to_vec().into(),
            Self::Sha512(hash) => hash.finalize().to_vec().into(),
            Self::Whole { bytes, .. } => bytes,
        }
    }
}
