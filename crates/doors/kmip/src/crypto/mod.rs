//! Plain mechanisms on the material of an opened object. `aws-lc-rs` does all of the cryptography, except in [`pss`].

pub(crate) mod asymmetric;
pub(crate) mod derive;
mod pss;
pub(crate) mod symmetric;

use crate::attribute::Attributes;
use crate::call::Secret;
use crate::failure::{Failure, Reason, Result};
use crate::spec::{Algorithm, Enumeration, Hash, Tag};
use crate::ttlv::Item;
use aws_lc_rs::{digest, hmac};
use zeroize::Zeroizing;

/// `Cryptographic Parameters`: those of the request, or else those of the object.
#[derive(Clone, Copy)]
pub(crate) struct Parameters<'a>(pub(crate) Option<Item<'a>>);

impl<'a> Parameters<'a> {
    pub(crate) fn of(asked: Item<'a>, attributes: &'a Attributes) -> Self {
        let asked = asked
            .get(Tag::CryptographicParameters)
            .filter(|it| it.children().next().is_some());
        Self(asked.or_else(|| attributes.get(Tag::CryptographicParameters)))
    }

    pub(crate) fn get(self, tag: Tag) -> Option<Item<'a>> {
        self.0?.get(tag)
    }

    pub(crate) fn choice<E: Enumeration>(self, tag: Tag) -> Result<Option<E>> {
        self.get(tag).map(Item::choice).transpose()
    }

    pub(crate) fn need<E: Enumeration>(self, tag: Tag) -> Result<E> {
        self.choice(tag)?
            .ok_or_else(|| bad(format!("Cryptographic Parameters need {tag}")))
    }

    /// Refuses a field that has another value than this one.
    pub(crate) fn allow_only(self, tag: Tag, value: i64) -> Result<()> {
        match self.get(tag) {
            Some(it) if it.number() != value => Err(bad(format!(
                "with this object, {tag} must have the value {value}: correct it, or leave it out"
            ))),
            Some(_) | None => Ok(()),
        }
    }
}

pub(crate) fn bad(why: impl Into<String>) -> Failure {
    Reason::BadParameters.because(why)
}

/// The same for every cause, so that an attacker learns nothing about a padding.
pub(crate) fn does_not_open<E>(_: E) -> Failure {
    Reason::CryptographicFailure
        .because("the data does not decrypt: check the key, the parameters, the IV and the tag")
}

fn algorithm_of(hash: Hash) -> &'static digest::Algorithm {
    match hash {
        Hash::Sha1 => &digest::SHA1_FOR_LEGACY_USE_ONLY,
        Hash::Sha224 => &digest::SHA224,
        Hash::Sha256 => &digest::SHA256,
        Hash::Sha384 => &digest::SHA384,
        Hash::Sha512 => &digest::SHA512,
        Hash::Sha512of256 => &digest::SHA512_256,
        Hash::Sha3of256 => &digest::SHA3_256,
        Hash::Sha3of384 => &digest::SHA3_384,
        Hash::Sha3of512 => &digest::SHA3_512,
    }
}

pub(crate) fn hash(hash: Hash, data: &[u8]) -> Secret {
    Zeroizing::new(digest::digest(algorithm_of(hash), data).as_ref().to_vec())
}

const HMACS: [(Algorithm, Hash, hmac::Algorithm); 5] = [
    (
        Algorithm::HmacSha1,
        Hash::Sha1,
        hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
    ),
    (Algorithm::HmacSha224, Hash::Sha224, hmac::HMAC_SHA224),
    (Algorithm::HmacSha256, Hash::Sha256, hmac::HMAC_SHA256),
    (Algorithm::HmacSha384, Hash::Sha384, hmac::HMAC_SHA384),
    (Algorithm::HmacSha512, Hash::Sha512, hmac::HMAC_SHA512),
];

/// The HMAC that the parameters name by its algorithm or by its hash, or else the key's own.
pub(crate) fn hmac_of(
    parameters: Parameters<'_>,
    own: Option<i64>,
) -> Result<(Algorithm, hmac::Algorithm)> {
    let by_algorithm = |number| HMACS.iter().find(|(it, ..)| Some((*it).into()) == number);
    let asked = parameters
        .get(Tag::CryptographicAlgorithm)
        .map(Item::number);
    let found = match (
        by_algorithm(asked),
        parameters.choice(Tag::HashingAlgorithm)?,
    ) {
        (Some(found), _) => Some(found),
        (None, Some(hash)) => HMACS.iter().find(|(_, it, _)| *it == hash),
        (None, None) => by_algorithm(asked.or(own)),
    };
    let found = found.ok_or_else(|| {
        bad("name an HMAC with SHA-1 or SHA-2 in Cryptographic Algorithm or Hashing Algorithm")
    })?;
    Ok((found.0, found.2))
}

pub(crate) fn mac(algorithm: hmac::Algorithm, key: &[u8], data: &[u8]) -> Secret {
    Zeroizing::new(
        hmac::sign(&hmac::Key::new(algorithm, key), data)
            .as_ref()
            .to_vec(),
    )
}

pub(crate) fn is_mac(algorithm: hmac::Algorithm, key: &[u8], data: &[u8], mac: &[u8]) -> bool {
    hmac::verify(&hmac::Key::new(algorithm, key), data, mac).is_ok()
}
