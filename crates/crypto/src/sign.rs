//! Signatures by asymmetric key versions with protection SOFTWARE.
//!
//! Private keys are stored as [`PrivateMaterial`](crate::PrivateMaterial), encoded by kind:
//!
//! | kind | stored | source |
//! |---|---|---|
//! | Ed25519 | seed, 32 bytes | RFC 8032 |
//! | ECDSA | scalar, as long as the curve's order, big-endian | SEC 1 |
//! | ML-DSA | seed ξ, 32 bytes | FIPS 204 |
//! | RSA | PKCS#8 version 1 in DER | RFC 5208, RFC 8017 |
//!
//! [`generate`] makes keys from given random bytes: the same bytes give the same key. Only RSA
//! draws its own random bytes. Load a [`SigningKey`] once, then use it in many threads. For ECDSA,
//! PSS and ML-DSA, the library draws random bytes for each signature, so two signatures of the same
//! message differ.
//!
//! This module does not use `ring`, because `ring` cannot sign digests, generate RSA keys or do ML-DSA, and does not
//! wipe its keys.

mod ecdsa;
mod family;
mod generate;
mod scheme;
mod signing_key;
mod transport;
#[cfg(feature = "full")]
mod verifying_key;

pub use conclave_types::algorithm::{Hash, SigningKind};
pub use ecdsa::{der_to_raw, raw_to_der};
pub use generate::{generate, generate_rsa};
pub use scheme::{EcdsaForm, Input, Scheme};
pub use signing_key::SigningKey;
pub use transport::{export, import};
#[cfg(feature = "full")]
pub use verifying_key::VerifyingKey;
