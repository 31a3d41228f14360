//! Vault's names of hash functions, and the operation `hash`, which the door does by itself.

use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::params::Params;
use crate::random::Format;
use conclave_door_kit::Answer;
use sha2::{Digest as _, Sha224, Sha256, Sha384, Sha512};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hash {
    Sha224,
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    /// The path counts before the parameters. `algorithm` is the older name of `hash_algorithm`.
    pub(crate) fn read(params: &mut Params, in_path: Option<&str>) -> Result<Self> {
        let named = params.text("hash_algorithm")?.or(params.text("algorithm")?);
        match in_path.or(named.as_deref().map(String::as_str)) {
            Some("sha2-224") => Ok(Self::Sha224),
            Some("sha2-256") | None => Ok(Self::Sha256),
            Some("sha2-384") => Ok(Self::Sha384),
            Some("sha2-512") => Ok(Self::Sha512),
            Some(_) => Err(DoorError::Hash(
                "choose sha2-224, sha2-256, sha2-384 or sha2-512",
            )),
        }
    }

    pub(crate) fn digest_bytes(self) -> usize {
        match self {
            Self::Sha224 => 28,
            Self::Sha256 => 32,
            Self::Sha384 => 48,
            Self::Sha512 => 64,
        }
    }

    pub(crate) fn digest(self, input: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha224 => Sha224::digest(input).to_vec(),
            Self::Sha256 => Sha256::digest(input).to_vec(),
            Self::Sha384 => Sha384::digest(input).to_vec(),
            Self::Sha512 => Sha512::digest(input).to_vec(),
        }
    }
}

impl Exchange<'_> {
    pub(crate) fn hash(&mut self, mount: &str, in_path: Option<&str>) -> Result<Answer> {
        self.check_scope(mount)?;
        let hash = Hash::read(&mut self.params, in_path)?;
        let format = Format::read(&mut self.params, Format::Hex)?;
        let input = self.params.long_bytes("input")?;
        let sum = hash.digest(&input.ok_or(DoorError::Missing("input"))?);
        Ok(self.answer(&BTreeMap::from([("sum", format.write(&sum))])))
    }
}
