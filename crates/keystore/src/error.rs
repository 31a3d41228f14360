//! Why an operation of the keystore fails.

use conclave_core::{KekNumber, KeyName, Refusal, VersionNumber};
use conclave_crypto::CryptoError;
use conclave_env::HsmError;
use conclave_env::waiting::TooLate;
use std::fmt::Display;
use thiserror::Error;

/// One result for each item of a batch, in order.
pub type Computed<T> = Vec<Result<T, KeystoreError>>;

/// Callers of the API read these texts. They never hold a secret.
#[derive(Clone, Debug, Error)]
pub enum KeystoreError {
    /// `field` is named as in the `.proto` file.
    #[error("{field}: {rule}")]
    Invalid { field: &'static str, rule: String },
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Hsm(#[from] HsmError),
    #[error(transparent)]
    TooLate(#[from] TooLate),
    #[error("the shares do not rebuild the root key ({detail})")]
    NotRebuilt { detail: String },
    /// The rules of a later release have allowed the operation.
    #[error("this release cannot do this with such a key")]
    Outdated,
    #[error("{0}")]
    Ciphertext(CryptoError),
    #[error(
        "the code does not match this message under version {version} of key {key}: the code or \
         the message was changed, or the code was made under another version (then name that \
         version)"
    )]
    MacInvalid { key: String, version: u32 },
    #[error(
        "the signature does not match this message under version {version} of key {key} and this \
         scheme: the signature was made for another message, with another scheme, or under another \
         version (then name that version)"
    )]
    SignatureInvalid { key: String, version: u32 },
    /// A ciphertext that was made with a public key does not open. The error must not say why: an attacker
    /// could decrypt with this knowledge (a padding oracle).
    #[error(
        "the ciphertext does not open under version {version} of key {key}: the ciphertext was \
         changed, has another label, or was made with another public key. If it was made under \
         another version, name that version"
    )]
    DoesNotOpen { key: String, version: u32 },
    #[error("peer_public_key: {0}")]
    PublicKeyInvalid(CryptoError),
    #[error(
        "the wrapped key cannot be unwrapped, or is not a key for {algorithm}: wrap {takes} with \
         the public key of this import job"
    )]
    WrappedKeyInvalid {
        algorithm: &'static str,
        /// What the caller has to wrap.
        takes: &'static str,
    },
    #[error(
        "the material of version {version} of key {key} was tampered with or damaged on this node: \
         call the security officer, and use another node meanwhile"
    )]
    Tampered { key: String, version: u32 },
    #[error(
        "the software KEK is being rotated, and this node does not have KEK {0} at the moment: try again"
    )]
    KekMissing(KekNumber),
    #[error(
        "this node's HSM lacks the KEK of the site that has made the key: call another node, and see `conclave region hsm status`"
    )]
    HsmKekMissing,
    #[error(
        "a handover has replaced the audit signing key, and this node signs nothing until custodians give it their new shares with \
         `conclave custody unseal`"
    )]
    AuditKeyRetired,
    /// The cryptographic library could not make a key: it lacks memory or randomness.
    #[error("this node made no key ({0}): try another node")]
    KeyNotMade(CryptoError),
    #[error(
        "the HSM of this node ({hsm}) does not offer {algorithm}: choose another algorithm, or protection SOFTWARE"
    )]
    NotOffered {
        hsm: String,
        algorithm: &'static str,
    },
    #[error("the HSM of this node ({hsm}) cannot import keys by {method}: {instead}")]
    MethodNotOffered {
        hsm: String,
        method: &'static str,
        instead: String,
    },
    /// The HSM does not look at labels, or refuses them.
    #[error(
        "the HSM of this node ({hsm}) can decrypt only ciphertexts with an empty label: encrypt \
         without a label, or choose protection SOFTWARE"
    )]
    LabelNotOffered { hsm: String },
    #[error(
        "the HSM of this node ({hsm}) cannot import {algorithm} keys: create the key in the HSM, \
         or import the key with protection SOFTWARE"
    )]
    NotImported {
        hsm: String,
        algorithm: &'static str,
    },
}

impl KeystoreError {
    /// A field that breaks its rules.
    pub fn invalid(field: &'static str, rule: impl Display) -> Self {
        let rule = format!("{rule}");
        Self::Invalid { field, rule }
    }

    /// The stored material of this version does not open, or is not what it claims to be.
    pub fn tampered(key: &KeyName, version: VersionNumber) -> Self {
        Self::Tampered {
            key: key.to_string(),
            version: version.0,
        }
    }
}

/// Logs the error of an operation that fails only without memory or randomness.
pub(crate) fn failed(error: CryptoError) -> KeystoreError {
    tracing::error!(%error, "a private key could not be made");
    KeystoreError::KeyNotMade(error)
}
