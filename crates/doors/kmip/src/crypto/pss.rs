//! Verifies RSA-PSS with any length of salt, which `aws-lc-rs` cannot. The crate `rsa` gets only public numbers.

use crate::spec::Hash;
use rsa::sha2::digest::{Digest, FixedOutputReset};
use rsa::sha2::{Sha256, Sha384, Sha512};
use rsa::traits::SignatureScheme as _;
use rsa::{BoxedUint, Pss, PublicKey};

/// Takes any salt if `salt_bytes` is `None`. Returns `None` if the key or the hash is of no use.
pub(super) fn verify(
    key: &[u8],
    (hash, salt_bytes): (Hash, Option<usize>),
    digest: &[u8],
    signature: &[u8],
) -> Option<bool> {
    let numbers = crate::rsa::numbers(crate::rsa::pkcs1(key)?)?;
    let [modulus, exponent] = [numbers[0], numbers[1]].map(BoxedUint::from_be_slice_vartime);
    let key = PublicKey::new(modulus, exponent).ok()?;
    let verify = match hash {
        Hash::Sha256 => verify_by::<Sha256>,
        Hash::Sha384 => verify_by::<Sha384>,
        Hash::Sha512 => verify_by::<Sha512>,
        Hash::Sha1
        | Hash::Sha224
        | Hash::Sha512of256
        | Hash::Sha3of256
        | Hash::Sha3of384
        | Hash::Sha3of512 => return None,
    };
    Some(verify(&key, salt_bytes, digest, signature))
}

fn verify_by<D: Digest + FixedOutputReset>(
    key: &PublicKey,
    salt_len: Option<usize>,
    digest: &[u8],
    signature: &[u8],
) -> bool {
    let scheme = Pss {
        salt_len,
        ..Pss::<D>::new()
    };
    scheme.verify(key, digest, signature).is_ok()
}
