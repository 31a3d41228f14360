//! The result of one item. It keeps the node's bytes, and writes their base64 straight into the answer.

use crate::params::Bytes;
use crate::versioned;
use base64::engine::general_purpose::{GeneralPurpose, STANDARD};
use conclave_door_kit::json::Writer;
use conclave_door_kit::transit::{Encrypted, Proof};

pub(crate) enum Output {
    Ciphertext(Encrypted),
    Plaintext(Bytes),
    Signature(Proof, &'static GeneralPurpose),
    Hmac(Proof),
    Validity(bool),
}

impl Output {
    /// Writes the members of an object, without its braces.
    pub(crate) fn write(&self, out: &mut Writer) {
        let mut with_version = |name, version: &u32, bytes: &[u8], base64: &GeneralPurpose| {
            out.raw(name);
            versioned::write(out, *version, bytes, base64);
            out.raw(r#","key_version":"#);
            out.value(version);
        };
        match self {
            Self::Ciphertext(made) => {
                with_version(
                    r#""ciphertext":"#,
                    &made.version,
                    &made.ciphertext,
                    &STANDARD,
                );
            }
            Self::Signature(Proof { version, bytes }, base64) => {
                with_version(r#""signature":"#, version, bytes, base64);
            }
            Self::Plaintext(bytes) => {
                out.raw(r#""plaintext":""#);
                out.base64(&STANDARD, bytes);
                out.raw("\"");
            }
            Self::Hmac(Proof { version, bytes }) => {
                out.raw(r#""hmac":"#);
                versioned::write(out, *version, bytes, &STANDARD);
            }
            Self::Validity(is_valid) => {
                out.raw(r#""valid":"#);
                out.value(is_valid);
            }
        }
    }

    /// Whether this is a message of ours, and no ciphertext in Vault's own format.
    pub(crate) fn is_message(&self) -> bool {
        matches!(self, Self::Ciphertext(made) if versioned::is_message(made.version, &made.ciphertext))
    }
}
