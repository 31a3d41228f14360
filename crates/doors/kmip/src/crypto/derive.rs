//! The methods of Derive Key.

use super::{Parameters, bad, hash, hmac_of, mac, symmetric};
use crate::call::Secret;
use crate::failure::Result;
use crate::limits::ITERATIONS_MAX;
use crate::spec::{Derivation, Hash, Tag, missing};
use crate::ttlv::Item;
use aws_lc_rs::kdf::{
    KbkdfCtrHmacAlgorithmId as Counter, get_kbkdf_ctr_hmac_algorithm, kbkdf_ctr_hmac,
};
use aws_lc_rs::{hkdf, pbkdf2};
use std::num::NonZeroU32;
use zeroize::Zeroizing;

struct Length(usize);

impl hkdf::KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}

/// The library's three derivations with the hash of these parameters.
#[rustfmt::skip]
fn family(parameters: Parameters<'_>) -> Result<(pbkdf2::Algorithm, hkdf::Algorithm, Option<Counter>)> {
    let all = [
        (Hash::Sha1,   (pbkdf2::PBKDF2_HMAC_SHA1,   hkdf::HKDF_SHA1_FOR_LEGACY_USE_ONLY, None)),
        (Hash::Sha256, (pbkdf2::PBKDF2_HMAC_SHA256, hkdf::HKDF_SHA256, Some(Counter::Sha256))),
        (Hash::Sha384, (pbkdf2::PBKDF2_HMAC_SHA384, hkdf::HKDF_SHA384, Some(Counter::Sha384))),
        (Hash::Sha512, (pbkdf2::PBKDF2_HMAC_SHA512, hkdf::HKDF_SHA512, Some(Counter::Sha512))),
    ];
    let hash: Hash = parameters.need(Tag::HashingAlgorithm)?;
    let found = all.into_iter().find(|(it, _)| *it == hash);
    found.map(|(_, it)| it).ok_or_else(|| bad("Hashing Algorithm must be SHA-1, SHA-256, SHA-384 or SHA-512"))
}

fn iterations(asked: Item<'_>, blocks: usize) -> Result<NonZeroU32> {
    let (count, max) = (
        asked.count_of(Tag::IterationCount)?,
        ITERATIONS_MAX / blocks,
    );
    let count = Some(count.ok_or_else(|| missing(Tag::IterationCount))?).filter(|it| *it <= max);
    let count = count.and_then(|it| NonZeroU32::new(it.try_into().ok()?));
    count.ok_or_else(|| {
        bad(format!(
            "for this length, Iteration Count must be 1 to {max}"
        ))
    })
}

/// `asked` is `Derivation Parameters`.
pub(crate) fn derive(
    method: Derivation,
    asked: Item<'_>,
    parameters: Parameters<'_>,
    key: &[u8],
    bytes: usize,
) -> Result<Secret> {
    let data = asked.bytes_of(Tag::DerivationData);
    let mut derived = Zeroizing::new(vec![0; bytes]);
    let takes_salt = matches!(method, Derivation::Pbkdf2 | Derivation::Hkdf);
    if !takes_salt && !asked.bytes_of(Tag::Salt).is_empty() {
        return Err(bad("only PBKDF2 and HKDF take a Salt: choose one of them"));
    }
    if method == Derivation::Pbkdf2 && !data.is_empty() {
        return Err(bad("PBKDF2 takes no Derivation Data: send it as Salt"));
    }
    let failed = |_| bad("this derivation cannot make such a key");
    match method {
        Derivation::Pbkdf2 => {
            let (algorithm, hkdf, _) = family(parameters)?;
            let blocks = bytes.div_ceil(hkdf::KeyType::len(&hkdf));
            let (count, salt) = (iterations(asked, blocks)?, asked.need(Tag::Salt)?.bytes());
            pbkdf2::derive(algorithm, count, salt, key, &mut derived);
        }
        Derivation::Hkdf => {
            let salt = hkdf::Salt::new(family(parameters)?.1, asked.bytes_of(Tag::Salt));
            let (secret, info) = (salt.extract(key), [data]);
            let expanded = secret.expand(&info, Length(bytes)).map_err(failed)?;
            expanded.fill(&mut derived).map_err(failed)?;
        }
        Derivation::NistCounter => {
            let algorithm = family(parameters)?.2.and_then(get_kbkdf_ctr_hmac_algorithm);
            let algorithm =
                algorithm.ok_or_else(|| bad("NIST800-108-C does not work with SHA-1"))?;
            kbkdf_ctr_hmac(algorithm, key, data, &mut derived).map_err(failed)?;
        }
        Derivation::Hash if !data.is_empty() => {
            return Err(bad("HASH takes no Derivation Data: choose HMAC"));
        }
        Derivation::Hash => derived = hash(parameters.need(Tag::HashingAlgorithm)?, key),
        Derivation::Hmac => {
            let data = asked.need(Tag::DerivationData)?.bytes();
            derived = mac(hmac_of(parameters, None)?.1, key, data);
        }
        Derivation::Encrypt => {
            let iv = asked.bytes_of(Tag::InitializationVector);
            let (mode, aad) = (parameters.need(Tag::BlockCipherMode)?, &[][..]);
            derived =
                symmetric::encrypt(mode, parameters, key, symmetric::Input { iv, aad, data })?;
        }
    }
    if derived.len() < bytes {
        let bits = derived.len() * 8;
        return Err(bad(format!(
            "this derivation makes only {bits} bits: ask for a shorter key"
        )));
    }
    derived.truncate(bytes);
    Ok(derived)
}
