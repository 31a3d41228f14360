//! Vault's names of hash functions, and the operation `hash`, which the door does by itself.

use crate::error::{DoorError, Result};
use crate::exchange::Exchange;
use crate::params::Params;
use crate::random::Format;
use conclave_door_kit::Answer;
use sha2::{Digest as _, Sha224, Sha256, Sha384, Sha512};
use std::collections::BTreeMap;

pub(crate) const DIGEST_BYTES_MAX: usize = 64;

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

    /// Returns the part of `room` that has the digest.
    pub(crate) fn digest<'r>(self, input: &[u8], room: &'r mut [u8; DIGEST_BYTES_MAX]) -> &'r [u8] {
        let digest = &mut room[..self.digest_bytes()];
        match self {
            Self::Sha224 => digest.copy_from_slice(&Sha224::digest(input)),
            Self::Sha256 => digest.copy_from_slice(&Sha256::digest(input)),
            Self::Sha384 => digest.copy_from_slice(&Sha384::digest(input)),
            Self::Sha512 => digest.copy_from_slice(&Sha512::digest(input)),
        }
        digest
    }
}

impl Exchange<'_> {
    pub(crate) fn hash(&mut self, mount: &str, in_path: Option<&str>) -> Result<Answer> {
        self.check_scope(mount)?;
        let hash = Hash::read(&mut self.params, in_path)?;
        let format = Format::read(&mut self.params, Format::Hex)?;
        let input = self.params.long_bytes("input")?;
        let input = input.ok_or(DoorError::Missing("input"))?;
        let sum = format.write(hash.digest(&input, &mut [0; DIGEST_BYTES_MAX]));
        Ok(self.answer(&BTreeMap::from([("sum", sum)])))
    }
}
