//! Tests asymmetric keys against published vectors, and against other implementations.
#![allow(clippy::unwrap_used, reason = "a test that is wrong may panic")]

mod agreement;
mod attestation;
mod changed_bits;
mod desk;
mod encryption;
mod import;
mod key_wrap;
mod keys;
mod openssl;
mod openssl_secrets;
mod passkeys;
mod public_keys;
mod python;
mod schemes;
mod signature_vectors;
mod transport;
mod wycheproof_key_wrap;
mod wycheproof_secrets;
mod wycheproof_signatures;
