//! Why a call fails.

mod codes;
mod page_token;
mod share;

use crate::time::timestamp;
use conclave_core::{DataKeyId, Denial, Level, NodeId, Refusal, TimeMs, UseRefusal};
use conclave_crypto::CryptoError;
use conclave_env::{HsmError, StoreError};
use conclave_raft::RaftError;
pub use page_token::PageTokenError;
pub use share::ShareProblem;
use std::fmt::Display;
use thiserror::Error;
use tonic::Code;

/// Why a call fails. The text says what was wrong and what to do about it, and never holds a secret.
#[derive(Clone, Debug, Error)]
pub enum ServiceError {
    /// A field of the request breaks its rules.
    #[error("{field}: {rule}")]
    Invalid {
        /// As in the `.proto` file.
        field: &'static str,
        /// What it must be.
        rule: String,
    },
    /// A page token is not valid, or belongs to another list.
    #[error("page_token: {0}")]
    PageToken(#[from] PageTokenError),
    /// The caller may not use the key, or its state forbids it.
    #[error(transparent)]
    Denied(#[from] Denial),
    /// The caller may not see this.
    #[error("the caller may not {action}: this needs {takes}")]
    Forbidden {
        /// A verb and its object.
        action: &'static str,
        /// The roles that allow the action.
        takes: &'static str,
    },
    /// The certificate of the caller ended after the connection was opened.
    #[error("your certificate expired at {}: renew it, and connect again", timestamp(*.at))]
    CertificateEnded {
        /// When it ended.
        at: TimeMs,
    },
    /// A write was refused.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// A ciphertext does not open.
    #[error("{0}")]
    Ciphertext(CryptoError),
    /// A message authentication code does not match the message and the key.
    #[error(
        "the code does not match this message under version {version} of key {key}: the code or \
         the message was changed, or the code was made under another version (then name that \
         version)"
    )]
    MacInvalid {
        /// The key's name.
        key: String,
        /// The version's number.
        version: u32,
    },
    /// A signature does not match the message and the key.
    #[error(
        "the signature does not match this message under version {version} of key {key} and this \
         scheme: the signature was made for another message, with another scheme, or under another \
         version (then name that version)"
    )]
    SignatureInvalid {
        /// The key's name.
        key: String,
        /// The version's number.
        version: u32,
    },
    /// A ciphertext that was made with a public key does not open. The error must not say why: an attacker
    /// could decrypt with this knowledge (a padding oracle).
    #[error(
        "the ciphertext does not open under version {version} of key {key}: the ciphertext was \
         changed, has another label, or was made with another public key or under another version \
         (then name that version)"
    )]
    DoesNotOpen {
        /// The key's name.
        key: String,
        /// The version's number.
        version: u32,
    },
    /// The key cannot agree on a secret with this public key.
    #[error("peer_public_key: {0}")]
    PublicKeyInvalid(CryptoError),
    /// The ciphertext is of another key than the one named.
    #[error(
        "the ciphertext was made under key {actual}, not under {named}: name the right key, or no \
         key"
    )]
    KeyMismatch {
        /// In the request.
        named: String,
        /// In the ciphertext.
        actual: String,
    },
    /// The ciphertext's key is not in this cluster.
    #[error("the ciphertext was made under a key that this cluster does not have")]
    UnknownKeyId,
    /// The imported bytes do not unwrap to a key of the algorithm.
    #[error(
        "the wrapped key cannot be unwrapped, or is not a key for {algorithm}: wrap {takes} with \
         the public key of this import job, as `conclave key import` does"
    )]
    WrappedKeyInvalid {
        /// Of the key.
        algorithm: &'static str,
        /// What the caller has to wrap.
        takes: &'static str,
    },
    /// No such registered data key.
    #[error("there is no registered data key {0}: it was deleted, or it never existed")]
    UnknownDataKey(DataKeyId),
    /// The encryption context does not match that of the data key.
    #[error(
        "data key {0} has another encryption context: give the context of this data key, or no \
         context (see `conclave datakey get`)"
    )]
    ContextMismatch(DataKeyId),
    /// Wrapped material does not open: it was changed or damaged on this node.
    #[error(
        "the material of version {version} of key {key} was tampered with or damaged on this node: \
         call the security officer, and use another node meanwhile"
    )]
    Tampered {
        /// The key's name.
        key: String,
        /// The version's number.
        version: u32,
    },
    /// A share is wrong.
    #[error(transparent)]
    Share(#[from] ShareProblem),
    /// The node is sealed.
    #[error(
        "node {node} is sealed ({reason}): try another node, or ask the custodians to unseal this \
         node"
    )]
    Sealed {
        /// Which node.
        node: NodeId,
        /// Why.
        reason: String,
    },
    /// The node is unsealed already.
    #[error("node {node} is unsealed already")]
    NotSealed {
        /// Which node.
        node: NodeId,
    },
    /// Most nodes have another state than this one.
    #[error("node {node} uses no keys: {fault}")]
    StateDiffers {
        /// Which node.
        node: NodeId,
        /// As replication has it.
        fault: String,
    },
    /// There was no ceremony yet.
    #[error("the root key has not been made yet: run `conclave custody init`")]
    NoCustody,
    /// There is no quorum or no leader. The command is in no log, and never will be.
    #[error(
        "this node cannot get a decision from the cluster ({why}): nothing was done, try another \
         node"
    )]
    NoQuorum {
        /// The reason that replication gives.
        why: String,
    },
    /// The command may have been done, or may still be done.
    #[error("the answer of the cluster was lost ({why}), and the request may have been done")]
    Unknown {
        /// The reason that replication gives.
        why: String,
    },
    /// The node's storage failed.
    #[error("this node's storage failed: {fault}")]
    Storage {
        /// What failed, and what to do.
        fault: String,
    },
    /// The HSM failed.
    #[error(transparent)]
    Hsm(#[from] HsmError),
    /// Time is up.
    #[error("the deadline passed before the cluster answered ({why}): no result was returned")]
    Deadline {
        /// What was waited for.
        why: String,
    },
    /// The node has reached a limit.
    #[error("the node has too many {what}: wait a moment, then try again")]
    Overloaded {
        /// Which limit.
        what: &'static str,
    },
    /// The cryptographic library could not make a key: it lacks memory or randomness.
    #[error("this node made no key ({0}): try another node")]
    KeyNotMade(CryptoError),
    /// Keys or rules changed again and again meanwhile.
    #[error(
        "the keys or settings that the request depends on changed several times during the \
         request: try again"
    )]
    Contended,
    /// The HSM lacks what the key would need.
    #[error(
        "the HSM of this node ({hsm}) does not offer {algorithm}: choose another algorithm, or protection SOFTWARE"
    )]
    NotOffered {
        /// Module and token.
        hsm: String,
        /// The key's.
        algorithm: &'static str,
    },
    /// A certificate of destruction was asked for a key that is not destroyed.
    #[error("{0} is not destroyed: there is nothing to certify yet")]
    NotDestroyed(String),
    /// The HSM does not unwrap by this method.
    #[error("the HSM of this node ({hsm}) cannot import keys by {method}: {instead}")]
    MethodNotOffered {
        /// Module and token.
        hsm: String,
        /// The method of the import job.
        method: &'static str,
        /// What to do.
        instead: String,
    },
    /// The HSM does not look at labels, or refuses them.
    #[error(
        "the HSM of this node ({hsm}) can decrypt only ciphertexts with an empty label: encrypt \
         without a label, or choose protection SOFTWARE"
    )]
    LabelNotOffered {
        /// Module and token.
        hsm: String,
    },
    /// The HSM can make keys of this algorithm, but cannot import them.
    #[error(
        "the HSM of this node ({hsm}) cannot import {algorithm} keys: create the key in the HSM, \
         or import the key with protection SOFTWARE"
    )]
    NotImported {
        /// Module and token.
        hsm: String,
        /// The key's.
        algorithm: &'static str,
    },
    /// The cluster cannot have this level yet.
    #[error("not all nodes support level {level}: {lagging}")]
    LevelNotSupported {
        /// The level that was asked for.
        level: Level,
        /// Which nodes do not support it, and what to do.
        lagging: String,
    },
    /// The node stops.
    #[error("this node is stopping: try another one")]
    Stopping,
    /// The cluster runs a newer version than this node.
    #[error("the cluster speaks a newer format than this node: upgrade the node")]
    Outdated,
}

impl ServiceError {
    /// A field that breaks its rules.
    pub fn invalid(field: &'static str, rule: impl Display) -> Self {
        let rule = format!("{rule}");
        Self::Invalid { field, rule }
    }

    /// Whether the error says that nothing was done. Clients rely on it.
    pub(crate) fn did_nothing(&self) -> bool {
        matches!(
            self,
            Self::NoQuorum { .. }
                | Self::Sealed { .. }
                | Self::StateDiffers { .. }
                | Self::Stopping
                | Self::Overloaded { .. }
                | Self::Refused(Refusal::NotFormed)
        )
    }

    /// The error for a call that has already committed something: it must not say that nothing was done.
    #[must_use]
    pub fn after_commit(self) -> Self {
        if self.did_nothing() {
            let why = self.to_string();
            Self::Unknown { why }
        } else {
            self
        }
    }

    /// For programs: stable.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Invalid { .. } => "INVALID_REQUEST",
            Self::PageToken(_) => "PAGE_TOKEN_INVALID",
            Self::Denied(denial) => denial.refusal().as_str(),
            Self::Forbidden { .. } => "PERMISSION_DENIED",
            Self::CertificateEnded { .. } => "CERTIFICATE_ENDED",
            Self::Refused(refusal) => refusal.reason(),
            Self::Ciphertext(_) | Self::DoesNotOpen { .. } => "CIPHERTEXT_INVALID",
            Self::PublicKeyInvalid(_) => "PUBLIC_KEY_INVALID",
            Self::MacInvalid { .. } => "MAC_INVALID",
            Self::SignatureInvalid { .. } => "SIGNATURE_INVALID",
            Self::KeyMismatch { .. } => "KEY_MISMATCH",
            Self::UnknownKeyId => "KEY_NOT_FOUND",
            Self::UnknownDataKey(_) => "DATA_KEY_NOT_FOUND",
            Self::WrappedKeyInvalid { .. } => "WRAPPED_KEY_INVALID",
            Self::ContextMismatch(_) => "CONTEXT_MISMATCH",
            Self::Tampered { .. } => "MATERIAL_TAMPERED",
            Self::Share(problem) => problem.reason(),
            Self::Sealed { .. } => "NODE_SEALED",
            Self::NotSealed { .. } => "NODE_UNSEALED",
            Self::StateDiffers { .. } => "STATE_DIFFERS",
            Self::NoCustody => "CUSTODY_NOT_INITIALIZED",
            Self::NoQuorum { .. } => "NO_QUORUM",
            Self::Unknown { .. } => "OUTCOME_UNKNOWN",
            Self::Storage { .. } => "STORAGE_FAILED",
            Self::Hsm(_) => "HSM_FAILED",
            Self::Deadline { .. } => "DEADLINE_EXCEEDED",
            Self::Overloaded { .. } => "OVERLOADED",
            Self::KeyNotMade(_) => "CRYPTO_FAILED",
            Self::Contended => "CONTENDED",
            Self::NotOffered { .. }
            | Self::MethodNotOffered { .. }
            | Self::LabelNotOffered { .. }
            | Self::NotImported { .. } => "HSM_NOT_OFFERED",
            Self::NotDestroyed(_) => "NOT_DESTROYED",
            Self::LevelNotSupported { .. } => "LEVEL_NOT_SUPPORTED",
            Self::Stopping => "NODE_STOPPING",
            Self::Outdated => "NODE_OUTDATED",
        }
    }

    /// Whether the request may succeed on another node, or later.
    pub(crate) fn passes(&self) -> bool {
        matches!(self, Self::Overloaded { .. })
            || matches!(self.code(), Code::Unavailable | Code::DeadlineExceeded)
    }

    /// The reason for the audit log, if a use that fails like this is recorded.
    pub fn use_refusal(&self) -> Option<UseRefusal> {
        match self {
            Self::Denied(denial) => Some(denial.refusal()),
            Self::Ciphertext(_) | Self::DoesNotOpen { .. } => Some(UseRefusal::CiphertextInvalid),
            Self::PublicKeyInvalid(_) => Some(UseRefusal::PublicKeyInvalid),
            Self::MacInvalid { .. } => Some(UseRefusal::MacInvalid),
            Self::SignatureInvalid { .. } => Some(UseRefusal::SignatureInvalid),
            Self::KeyMismatch { .. } => Some(UseRefusal::KeyMismatch),
            Self::Tampered { .. } => Some(UseRefusal::MaterialTampered),
            Self::UnknownKeyId => Some(UseRefusal::KeyNotFound),
            Self::ContextMismatch(_) => Some(UseRefusal::ContextMismatch),
            Self::Refused(Refusal::KeyringFull { .. }) => Some(UseRefusal::LimitReached),
            Self::Invalid { .. }
            | Self::UnknownDataKey(_)
            | Self::PageToken(_)
            | Self::WrappedKeyInvalid { .. }
            | Self::Forbidden { .. }
            | Self::CertificateEnded { .. }
            | Self::Refused(_)
            | Self::Share(_)
            | Self::Sealed { .. }
            | Self::StateDiffers { .. }
            | Self::NotSealed { .. }
            | Self::NoCustody
            | Self::NoQuorum { .. }
            | Self::Unknown { .. }
            | Self::Storage { .. }
            | Self::Hsm(_)
            | Self::Deadline { .. }
            | Self::Overloaded { .. }
            | Self::KeyNotMade(_)
            | Self::Contended
            | Self::NotOffered { .. }
            | Self::NotDestroyed(_)
            | Self::MethodNotOffered { .. }
            | Self::LabelNotOffered { .. }
            | Self::NotImported { .. }
            | Self::LevelNotSupported { .. }
            | Self::Stopping
            | Self::Outdated => None,
        }
    }
}

impl From<StoreError> for ServiceError {
    fn from(error: StoreError) -> Self {
        Self::Storage {
            fault: error.to_string(),
        }
    }
}

impl From<RaftError> for ServiceError {
    fn from(error: RaftError) -> Self {
        Self::Storage {
            fault: error.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_denied_that_a_call_has_committed() {
        let why = "no node leads at the moment".to_owned();
        let what = "calls";
        for error in [
            ServiceError::NoQuorum { why },
            ServiceError::Overloaded { what },
            ServiceError::Stopping,
        ] {
            assert_eq!(error.after_commit().reason(), "OUTCOME_UNKNOWN");
        }
        assert_eq!(ServiceError::Contended.after_commit().reason(), "CONTENDED");
    }
}
