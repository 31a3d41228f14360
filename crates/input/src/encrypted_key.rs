//! PKCS#8 keys that have a passphrase (RFC 5958, section 3).

use crate::{Bytes, Problem, passphrase};
use pkcs8::EncryptedPrivateKeyInfoRef;
use pkcs8::der::Decode as _;
use pkcs8::pkcs5::pbes2::Kdf;

/// A file chooses its own cost. This takes a few seconds.
const ITERATIONS_MAX: u64 = 10_000_000;
/// N × r × p of scrypt. OpenSSL writes 2¹⁷, and this takes at most 256 MiB.
const SCRYPT_COST_MAX: u64 = 1 << 21;

const OTHER_ENCRYPTION: Problem = Problem::Unsupported {
    what: "a key with an old, unusual or very costly encryption",
    remedy: "convert it: openssl pkcs8 -topk8 -in OLD -out NEW",
};

pub(crate) fn decrypt(der: &[u8]) -> Result<Bytes, Problem> {
    let key = EncryptedPrivateKeyInfoRef::from_der(der).map_err(|_| OTHER_ENCRYPTION)?;
    let is_affordable = match key.encryption_algorithm.pbes2().map(|it| &it.kdf) {
        Some(Kdf::Pbkdf2(it)) => u64::from(it.iteration_count) <= ITERATIONS_MAX,
        Some(Kdf::Scrypt(it)) => {
            let blocks = u64::from(it.block_size) * u64::from(it.parallelization);
            // `pkcs5` panics if N is 0.
            (1..=SCRYPT_COST_MAX).contains(&it.cost_parameter.saturating_mul(blocks))
        }
        _ => false,
    };
    if !is_affordable {
        return Err(OTHER_ENCRYPTION);
    }
    passphrase::open("a PKCS#8 key", |passphrase| {
        let opened = key.decrypt(passphrase).ok();
        Ok(opened.map(|it| it.as_bytes().to_vec().into()))
    })
}
