//! Secret types, and cryptographic operations on them: messages, wraps, shares, streams, signatures. The server, the
//! client and the HSM adapters use this crate.
//!
//! This crate has no I/O and no clock. Nonces, salts and seeds are arguments. Some libraries can only draw their random
//! bytes themselves: for Shamir's polynomial ([`share::split`]), age's file keys ([`age_file`]), the primes of RSA
//! keys, the nonces and salts of signatures ([`sign`]), the seeds of [`oaep`], and encapsulation ([`kem`]).
//!
//! All cryptography comes from `ring`, `aws-lc-rs` (for what `ring` lacks), `curve25519-dalek`, `ml-kem`, `age`, `chacha20poly1305`,
//! `rsa` and `shamirsecretsharing`. This crate implements no cipher or hash itself. `docs/internals/format/` specifies the formats, with
//! test vectors.
//!
//! Without the default feature `full`, the crate has only what the client library calls.

#![warn(clippy::indexing_slicing, clippy::arithmetic_side_effects)]
#![cfg_attr(
    not(feature = "full"),
    allow(dead_code, reason = "the modules that are left out are the callers")
)]
#![cfg_attr(
    test,
    allow(
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        reason = "a test that is wrong may panic"
    )
)]

// Both libraries have the same interface, so this puts every use of `ring` on the FIPS module (docs/operate/fips.md).
#[cfg(feature = "fips")]
extern crate aws_lc_rs as ring;

#[cfg(feature = "full")]
pub mod age_file;
pub mod agree;
pub mod approval;
pub mod attestation;
pub mod audit;
#[cfg(feature = "full")]
pub mod backup_identity;
pub mod context;
pub mod credential;
mod credential_keys;
#[cfg(feature = "full")]
pub mod custodian;
mod encoding;
mod error;
mod hkdf;
#[cfg(feature = "full")]
pub mod hsm_kek;
pub mod import;
#[cfg(feature = "full")]
pub mod kem;
pub mod kwp;
pub mod limits;
#[cfg(feature = "full")]
pub mod link;
pub mod mac;
pub mod message;
#[cfg(feature = "full")]
pub mod oaep;
pub mod public_key;
mod public_kind;
pub mod root;
mod rsa;
#[cfg(feature = "full")]
pub mod rsa_aes;
pub mod secret;
#[cfg(feature = "full")]
pub mod share;
#[cfg(feature = "full")]
pub mod share_file;
pub mod sign;
pub mod stream;
pub mod succession;
#[cfg(feature = "full")]
pub mod vault;
pub mod wrap;

#[cfg(feature = "full")]
pub use age_file::{
    check_recipient, check_recipients, decrypt_with, encrypt_to, generate_identity,
    generate_post_quantum_identity, recipient_of,
};
pub use conclave_types::algorithm::{Hash, OaepHash, RsaSize};
pub use error::{CryptoError, ShareError};
pub use message::{Header, OVERHEAD_BYTES, Suite};
pub use public_key::{PublicKey, PublicKind};
pub use secret::{
    AuditSigningSeed, DataKey, IntegrityKey, KeyMaterial, MessagePrk, PrivateMaterial, RootKey,
    Secret, SecretBytes, ServiceSecret, SoftwareKek, Symmetric,
};
#[cfg(feature = "full")]
pub use share::{Share, ShareSet};
#[cfg(feature = "full")]
pub use share_file::ShareFile;
pub use stream::{StreamEncrypter, StreamHeader, StreamOpener};
pub use wrap::{Binding, KekBinding};

/// Whether this program runs on the FIPS module. The module itself answers, not the options of the build.
pub fn is_fips() -> bool {
    aws_lc_rs::try_fips_mode().is_ok()
}

/// The version of the programs. It says whether they run on the FIPS module.
pub fn version() -> &'static str {
    if is_fips() {
        concat!(env!("CARGO_PKG_VERSION"), "+fips")
    } else {
        env!("CARGO_PKG_VERSION")
    }
}
