//! Why a use was refused or failed, as its record says it.

use crate::rules::{Forbidden, Why};
use conclave_record::Reason;
use serde::{Deserialize, Serialize};

/// Why a use was refused or failed. Stable: programs depend on the names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UseRefusal {
    PermissionDenied,
    KeyNotFound,
    VersionNotFound,
    /// The state of the key or of the version forbids the use.
    KeyState,
    /// The ciphertext does not open: it was changed or cut, or belongs to another key or context.
    CiphertextInvalid,
    /// The wrapped material does not open: somebody may have changed it.
    MaterialTampered,
    /// The ciphertext belongs to another key than the one in the request.
    KeyMismatch,
    /// The key or the version is compromised, and the caller lacks the act `use-compromised`.
    KeyCompromised,
    KeyPurpose,
    MacInvalid,
    SignatureInvalid,
    /// There is no room for another registered data key.
    LimitReached,
    /// The context does not match the registered data key.
    ContextMismatch,
    KeyNotExportable,
    /// The key cannot agree on a secret with this public key.
    PublicKeyInvalid,
    QuotaExceeded,
    /// The caller's certificate, login or credential counts no more.
    AuthenticationEnded,
    /// The bridge has asked for a version that is not due, or for a wrapping key that the target does not trust.
    DeliveryRefused,
    /// In a region: the key is not shared, or only home can do this.
    AskHome,
}

impl UseRefusal {
    pub fn reason(self) -> Reason {
        match self {
            Self::PermissionDenied => Reason::PermissionDenied,
            Self::KeyNotFound => Reason::KeyNotFound,
            Self::VersionNotFound => Reason::VersionNotFound,
            Self::KeyState => Reason::KeyState,
            Self::CiphertextInvalid => Reason::CiphertextInvalid,
            Self::MaterialTampered => Reason::MaterialTampered,
            Self::KeyMismatch => Reason::KeyMismatch,
            Self::KeyCompromised => Reason::KeyCompromised,
            Self::KeyPurpose => Reason::KeyPurpose,
            Self::MacInvalid => Reason::MacInvalid,
            Self::SignatureInvalid => Reason::SignatureInvalid,
            Self::LimitReached => Reason::LimitReached,
            Self::ContextMismatch => Reason::ContextMismatch,
            Self::KeyNotExportable => Reason::KeyNotExportable,
            Self::PublicKeyInvalid => Reason::PublicKeyInvalid,
            Self::QuotaExceeded => Reason::QuotaExceeded,
            Self::AuthenticationEnded => Reason::AuthenticationEnded,
            Self::DeliveryRefused => Reason::DeliveryRefused,
            Self::AskHome => Reason::AskHome,
        }
    }

    /// Whether the rules refused the use. Otherwise the use failed.
    pub fn is_denial(self) -> bool {
        match self {
            Self::PermissionDenied
            | Self::KeyNotFound
            | Self::VersionNotFound
            | Self::KeyState
            | Self::KeyCompromised
            | Self::KeyPurpose
            | Self::QuotaExceeded
            | Self::AuthenticationEnded
            | Self::DeliveryRefused
            | Self::AskHome
            | Self::KeyNotExportable => true,
            Self::CiphertextInvalid
            | Self::MaterialTampered
            | Self::KeyMismatch
            | Self::MacInvalid
            | Self::SignatureInvalid
            | Self::LimitReached
            | Self::ContextMismatch
            | Self::PublicKeyInvalid => false,
        }
    }
}

impl Forbidden {
    /// The reason for the audit log and for errors.
    pub fn refusal(&self) -> UseRefusal {
        if matches!(self.why, Why::Ended(_)) {
            UseRefusal::AuthenticationEnded
        } else if matches!(self.why, Why::AskHome(_)) {
            UseRefusal::AskHome
        } else {
            UseRefusal::PermissionDenied
        }
    }
}
