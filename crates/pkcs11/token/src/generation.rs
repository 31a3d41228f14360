//! Reads the templates of `C_GenerateKeyPair`, and names the keys that come without a label.

use crate::certificate::encode;
use crate::error::{Error, Result};
use crate::mechanism::{ED25519, Mechanism, P256, P384, P521, SECP256K1};
use crate::naming::{ID_LABEL, RANDOM_DIGITS, UNNAMED};
use crate::object::{Template, is_true, value_in};
use crate::value::number;
use conclave_client::v1::{self, Algorithm, Protection};
use cryptoki_sys as ck;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Instant;

const EXPONENT: &[u8] = &[1, 0, 1];
/// PKCS#11 3.0 also allows the curve's name, as a `PrintableString`.
const EDWARDS25519: &[u8] = b"\x13\x0cedwards25519";

/// `template` has the attributes of the private key, and then those of the public key.
pub(crate) fn request(
    keyring: &str,
    mechanism: &Mechanism,
    template: &Template<'_>,
    protection: Protection,
) -> Result<v1::CreateKeyRequest> {
    let given = |name| value_in(template, name).filter(|it| !it.is_empty());
    let name = if let Some(label) = given(ck::CKA_LABEL) {
        name_for(keyring, label)
    } else {
        let random = RandomState::new().hash_one((std::process::id(), Instant::now()));
        format!("{keyring}/{UNNAMED}{random:0RANDOM_DIGITS$x}")
    };
    let id = given(ck::CKA_ID).map(|id| (ID_LABEL.to_owned(), encode(id)));
    Ok(v1::CreateKeyRequest {
        name,
        algorithm: algorithm(mechanism, template)?.into(),
        protection: protection.into(),
        labels: id.into_iter().collect(),
        exportable: is_true(template, ck::CKA_EXTRACTABLE),
        ..Default::default()
    })
}

/// The node checks the name.
pub(crate) fn name_for(keyring: &str, label: &[u8]) -> String {
    format!("{keyring}/{}", String::from_utf8_lossy(label))
}

/// A key has one purpose. If a template asks for several, as many programs do by default, the key signs.
fn algorithm(mechanism: &Mechanism, template: &Template<'_>) -> Result<Algorithm> {
    let given = |name| value_in(template, name).ok_or(Error::Code(ck::CKR_TEMPLATE_INCOMPLETE));
    let is_only_for = |name| is_true(template, name) && !is_true(template, ck::CKA_SIGN);
    let invalid = |problem| Error::explained(ck::CKR_ATTRIBUTE_VALUE_INVALID, problem);
    let decrypts = is_only_for(ck::CKA_DECRYPT);
    if !decrypts && (is_only_for(ck::CKA_DERIVE) || is_only_for(ck::CKA_UNWRAP)) {
        return Err(invalid(
            "the module's keys sign or decrypt: ask for CKA_SIGN or CKA_DECRYPT",
        ));
    }
    match mechanism.id {
        ck::CKM_RSA_PKCS_KEY_PAIR_GEN => {
            let exponent = value_in(template, ck::CKA_PUBLIC_EXPONENT).unwrap_or(EXPONENT);
            let is_usual = exponent.iter().skip_while(|it| **it == 0).eq(EXPONENT);
            let bits = given(ck::CKA_MODULUS_BITS)?;
            let sizes = [
                (2048, Algorithm::Rsa2048, Algorithm::RsaOaep2048),
                (3072, Algorithm::Rsa3072, Algorithm::RsaOaep3072),
                (4096, Algorithm::Rsa4096, Algorithm::RsaOaep4096),
            ];
            let size = sizes
                .into_iter()
                .find(|it| is_usual && bits == number(it.0));
            let (_, signing, oaep) = size.ok_or_else(|| {
                invalid("an RSA key has 2048, 3072 or 4096 bits, and the exponent 65537")
            })?;
            Ok(if decrypts { oaep } else { signing })
        }
        ck::CKM_EC_KEY_PAIR_GEN => match given(ck::CKA_EC_PARAMS)? {
            P256 => Ok(Algorithm::EcdsaP256),
            P384 => Ok(Algorithm::EcdsaP384),
            P521 => Ok(Algorithm::EcdsaP521),
            SECP256K1 => Ok(Algorithm::EcdsaSecp256k1),
            _ => Err(invalid(
                "the curve must be P-256, P-384, P-521 or secp256k1",
            )),
        },
        ck::CKM_EC_EDWARDS_KEY_PAIR_GEN => match given(ck::CKA_EC_PARAMS)? {
            ED25519 | EDWARDS25519 => Ok(Algorithm::Ed25519),
            _ => Err(invalid("the curve must be edwards25519")),
        },
        _ => Err(Error::Code(ck::CKR_MECHANISM_INVALID)),
    }
}
