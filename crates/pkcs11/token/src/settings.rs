//! The module's own variables, beside `CONCLAVE_KEYRINGS`.

use crate::error::{Error, Result};
use conclave_client::v1::Protection;
use cryptoki_sys as ck;

/// Of the keys that `C_GenerateKeyPair` makes.
pub(crate) fn protection() -> Result<Protection> {
    let choices = [("software", Protection::Software), ("hsm", Protection::Hsm)];
    choose("CONCLAVE_PKCS11_PROTECTION", choices)
}

/// Whether the module offers `CKM_RSA_PKCS`.
pub(crate) fn offers_raw_rsa() -> Result<bool> {
    choose("CONCLAVE_PKCS11_RAW_RSA", [("yes", true), ("no", false)])
}

/// The first choice is the default.
fn choose<T>(variable: &str, [(first, default), (second, other)]: [(&str, T); 2]) -> Result<T> {
    match std::env::var_os(variable) {
        None => Ok(default),
        Some(value) if value == first => Ok(default),
        Some(value) if value == second => Ok(other),
        Some(_) => {
            let problem = format!("{variable} must be {first} or {second}");
            Err(Error::explained(ck::CKR_FUNCTION_FAILED, problem))
        }
    }
}
