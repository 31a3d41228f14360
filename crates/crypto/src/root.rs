//! The root key's check value, the keys that are derived from the root key, and the mixing of randomness for long-lived
//! keys. The server's ceremonies and unsealing use this module.

use crate::encoding::fields;
use crate::error::CryptoError;
use crate::hkdf;
use crate::secret::{KeyMaterial, RootKey, Secret};
use conclave_types::{ClusterId, Generation, SetId};
use ring::hmac;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

const CHECK_KEY_LABEL: &[u8] = b"conclave/1/root-check";
const CHECK_LABEL: &[u8] = b"conclave/1/root-check-value";
const MIX_LABEL: &[u8] = b"conclave/1/mix-entropy";
const SECRETS_KEK_LABEL: &[u8] = b"conclave/1/secrets-kek";
const HSM_KEK_LABEL: &[u8] = b"conclave/1/wrap-hsm-kek";

/// The check value shows whether a rebuilt root key is right. It is public: an HMAC under a key that is derived from
/// the root key.
pub fn check_value(
    root: &RootKey,
    cluster: ClusterId,
    set_id: SetId,
    generation: Generation,
) -> [u8; 32] {
    let key = derive::<32>(&[], root.expose(), CHECK_KEY_LABEL);
    let message = fields(&[
        CHECK_LABEL,
        cluster.as_bytes(),
        set_id.as_bytes(),
        &generation.0.to_be_bytes(),
    ]);
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.expose()), &message);
    tag.as_ref().try_into().expect("HMAC-SHA-256 has 32 bytes")
}

/// Call this before a rebuilt root key is used. It compares in constant time.
pub fn verify_check_value(
    root: &RootKey,
    cluster: ClusterId,
    set_id: SetId,
    generation: Generation,
    expected: &[u8],
) -> Result<(), CryptoError> {
    if check_value(root, cluster, set_id, generation)
        .as_slice()
        .ct_eq(expected)
        .into()
    {
        Ok(())
    } else {
        Err(CryptoError::WrongRoot)
    }
}

/// An AES-256 key. The HSM unwraps with it the secrets that its node reads. The root key itself never enters an HSM,
/// because it also opens the HSM KEK.
pub fn secrets_kek(root: &RootKey) -> KeyMaterial {
    KeyMaterial::new(derive(&[], root.expose(), SECRETS_KEK_LABEL))
}

/// This key wraps the HSM KEK. It never enters an HSM.
pub(crate) fn hsm_kek_wrapper(root: &RootKey) -> Secret<32> {
    derive(&[], root.expose(), HSM_KEK_LABEL)
}

/// Mixes random bytes of the HSM and of the operating system into one secret. The result is unpredictable if at least
/// one source is. `label` names the use.
pub fn mix_entropy<const N: usize>(hsm: &Secret<32>, os: &Secret<32>, label: &[u8]) -> Secret<N> {
    const { assert!(N <= hkdf::EXPAND_BYTES_MAX, "HKDF gives at most 8160 bytes") };
    let mut both = Zeroizing::new([0; 64]);
    let (first, second) = both.split_at_mut(32);
    first.copy_from_slice(hsm.expose());
    second.copy_from_slice(os.expose());
    derive(MIX_LABEL, both.as_slice(), label)
}

pub(crate) fn derive<const N: usize>(salt: &[u8], input: &[u8], info: &[u8]) -> Secret<N> {
    let prk = Secret::<32>::from_fn(|out| hkdf::extract(salt, input, out));
    Secret::from_fn(|out| hkdf::expand(prk.expose(), &[info], out))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: ClusterId = ClusterId([1; 16]);
    const SET: SetId = SetId([2; 16]);
    const GENERATION: Generation = Generation(3);

    fn root(byte: u8) -> RootKey {
        RootKey::from_fn(|out| out.fill(byte))
    }

    #[test]
    fn another_root_key_or_place_does_not_check() {
        let value = check_value(&root(7), CLUSTER, SET, GENERATION);
        let verify = |root: &RootKey, cluster, set, generation| {
            verify_check_value(root, cluster, set, generation, &value)
        };
        assert_eq!(verify(&root(7), CLUSTER, SET, GENERATION), Ok(()));
        let wrong = Err(CryptoError::WrongRoot);
        assert_eq!(verify(&root(8), CLUSTER, SET, GENERATION), wrong);
        assert_eq!(verify(&root(7), ClusterId([2; 16]), SET, GENERATION), wrong);
        assert_eq!(verify(&root(7), CLUSTER, SetId([1; 16]), GENERATION), wrong);
        assert_eq!(verify(&root(7), CLUSTER, SET, Generation(4)), wrong);
        let short = verify_check_value(&root(7), CLUSTER, SET, GENERATION, &value[..31]);
        assert_eq!(short, wrong);
        assert_eq!(
            verify_check_value(&root(7), CLUSTER, SET, GENERATION, &[]),
            wrong
        );
    }

    // The check value is replicated, so it may never change. (Made with Python's `cryptography`, not with this code.)
    #[test]
    fn golden_check_value() {
        let value = check_value(&root(7), CLUSTER, SET, GENERATION);
        assert_eq!(hex::encode(value), GOLDEN);
    }
    const GOLDEN: &str = "86bb4132c73a97f37d0b9eba76e9c19a65910430a8e7d9258bf70f7928ef18e0";

    // A token keeps these keys across restarts, so they may never change. (Made with Python's `cryptography`, not with
    // this code.)
    #[test]
    fn golden_derived_keys() {
        let derived = [
            hex::encode(secrets_kek(&root(7)).expose()),
            hex::encode(hsm_kek_wrapper(&root(7)).expose()),
        ];
        assert_eq!(derived, DERIVED);
    }
    const DERIVED: [&str; 2] = [
        "9d2b46a635946256dcfff7c29128d80f698a6e846048df63623281fca8577f33",
        "8fadd8826ce13e46f17a69ad81fb4284a28907412cc304004bf368226025156f",
    ];

    #[test]
    fn the_mix_depends_on_each_source_and_on_the_label() {
        let secret = |byte: u8| Secret::<32>::from_fn(|out| out.fill(byte));
        let mix =
            |hsm, os, label: &[u8]| *mix_entropy::<48>(&secret(hsm), &secret(os), label).expose();
        let one = mix(1, 2, b"root");
        assert_eq!(one, mix(1, 2, b"root"));
        assert_ne!(one, mix(9, 2, b"root"));
        assert_ne!(one, mix(1, 9, b"root"));
        assert_ne!(one, mix(2, 1, b"root"));
        assert_ne!(one, mix(1, 2, b"kek"));
    }
}
