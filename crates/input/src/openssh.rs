//! Converts the keys of OpenSSH.

use crate::der::{self, BAD_KEY};
use crate::object::Object;
use crate::{Bytes, Problem};
use num_bigint::BigUint;
use ssh_key::private::{KeypairData, RsaKeypair};
use ssh_key::public::KeyData;
use ssh_key::{Mpint, PrivateKey, PublicKey};

const OTHER_TYPE: Problem = Problem::Unsupported {
    what: "an OpenSSH key of another type than RSA, ECDSA or Ed25519",
    remedy: "use a key of one of these types that is not on a security key",
};

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "we convert only three types"
)]
pub(crate) fn private_key(bytes: &[u8]) -> Result<Bytes, Problem> {
    match PrivateKey::from_bytes(bytes)
        .map_err(|_| BAD_KEY)?
        .key_data()
    {
        KeypairData::Rsa(key) => rsa(key),
        KeypairData::Ecdsa(key) => {
            let point = key.public_key_bytes();
            der::ec_private_key(der::nist_curve(point)?, key.private_key_bytes(), point)
        }
        KeypairData::Ed25519(key) => der::curve_private_key(der::ED25519, key.private.as_ref()),
        KeypairData::Encrypted(_) => Err(Problem::Unsupported {
            what: "an OpenSSH key with a passphrase",
            remedy: "remove the passphrase from a copy: ssh-keygen -p -N '' -f COPY",
        }),
        _ => Err(OTHER_TYPE),
    }
}

/// The keys in lines such as those of `id_rsa.pub`.
pub(crate) fn public_keys(text: &str) -> Result<Vec<Object>, Problem> {
    let is_key = |line: &&str| line.starts_with("ssh-") || line.starts_with("ecdsa-sha2-");
    let lines = text.lines().map(str::trim).filter(is_key);
    lines
        .map(|it| public_key(it).map(Object::PublicKey))
        .collect()
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "we convert only three types"
)]
fn public_key(line: &str) -> Result<Vec<u8>, Problem> {
    match PublicKey::from_openssh(line)
        .map_err(|_| BAD_KEY)?
        .key_data()
    {
        KeyData::Rsa(key) => {
            let numbers = der::numbers(&[key.n().as_bytes(), key.e().as_bytes()])?;
            der::public_key(der::RSA, None, &numbers)
        }
        KeyData::Ecdsa(key) => {
            let point = key.as_sec1_bytes();
            der::ec_public_key(der::nist_curve(point)?, point)
        }
        KeyData::Ed25519(key) => der::public_key(der::ED25519, None, &key.0),
        _ => Err(OTHER_TYPE),
    }
}

/// OpenSSH leaves out the two exponents of PKCS#1 that follow from the other numbers.
fn rsa(key: &RsaKeypair) -> Result<Bytes, Problem> {
    let (public, private) = (key.public(), key.private());
    let exponent = |prime: &Mpint| {
        let prime = Some(BigUint::from_bytes_be(prime.as_bytes())).filter(|it| it.bits() > 1);
        let exponent = BigUint::from_bytes_be(private.d().as_bytes()) % (prime? - 1u8);
        Some(Bytes::new(exponent.to_bytes_be()))
    };
    let (dp, dq) = exponent(private.p())
        .zip(exponent(private.q()))
        .ok_or(BAD_KEY)?;
    let given = [
        public.n(),
        public.e(),
        private.d(),
        private.p(),
        private.q(),
    ];
    let (version, rest) = ([&[0][..]], [&dp, &dq, private.iqmp().as_bytes()]);
    let numbers = [&version[..], &given.map(Mpint::as_bytes), &rest].concat();
    der::private_key(der::RSA, None, &der::numbers(&numbers)?)
}
