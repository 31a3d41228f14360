//! How callers and approvers prove who they are.

use crate::ids::{CredentialId, Fingerprint};
use crate::level::{Feature, Level};
use serde::{Deserialize, Serialize};

/// A caller's proof. A certificate is named by the SHA-256 of its public key: anybody can change the bytes of an ECDSA signature
/// and keep it valid, so a hash of the whole certificate would not survive a thief.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Authentication {
    /// A certificate from an authority in the nodes' configuration.
    Certificate([u8; 32]),
    /// A certificate from a login.
    Login([u8; 32]),
    /// A shared secret.
    Credential(CredentialId),
    /// The SHA-256 of a browser's secret: of its session, or of its one-time code while it adds a passkey.
    Console([u8; 32]),
    /// In a region: a certificate from an authority of home.
    HomeCertificate([u8; 32]),
    /// At home: the word of the region with this link (docs/adr/0081).
    Forwarded { link: Fingerprint, proof: Vouched },
}

/// The proof that a region says that it has verified. Home does not know the region's logins and tokens, so these name their source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Vouched {
    Certificate([u8; 32]),
    /// A token that was issued for this certificate.
    Token([u8; 32]),
    /// A login or a token, by the `bind` rule with this digest.
    Login {
        key: [u8; 32],
        binding: [u8; 16],
    },
    /// A credential, or a token that was issued for it.
    Credential(CredentialId),
}

impl Authentication {
    /// The name in the audit log.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Certificate(_) => "mtls",
            Self::Login(_) => "login",
            Self::Credential(_) => "credential",
            Self::Forwarded { proof, .. } => match proof {
                Vouched::Certificate(_) => "mtls",
                Vouched::Token(_) | Vouched::Login { .. } => "login",
                Vouched::Credential(_) => "credential",
            },
            Self::Console(_) => "console",
            Self::HomeCertificate(_) => "home-mtls",
        }
    }

    pub fn since(&self) -> Level {
        match self {
            Self::Forwarded { .. } => Feature::Forwarding.level(),
            Self::HomeCertificate(_) => Feature::Regions.level(),
            Self::Certificate(_) | Self::Login(_) | Self::Credential(_) | Self::Console(_) => {
                Level::FIRST
            }
        }
    }

    /// Identifies the proof among all proofs of its kind.
    pub fn id(&self) -> &[u8] {
        match self {
            Self::Certificate(key)
            | Self::Login(key)
            | Self::Console(key)
            | Self::HomeCertificate(key) => key,
            Self::Credential(id) => id.as_bytes(),
            Self::Forwarded { proof, .. } => match proof {
                Vouched::Certificate(key) | Vouched::Token(key) | Vouched::Login { key, .. } => key,
                Vouched::Credential(id) => id.as_bytes(),
            },
        }
    }
}

/// The authorities that a cluster accepts, and their revocation lists. In DER.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trust {
    pub authorities: Vec<Vec<u8>>,
    pub revocation_lists: Vec<Vec<u8>>,
}

/// What a valid signature proves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signed {
    /// As in an `enrol` rule.
    pub fingerprint: String,
    /// SHA-256 of the bare public key. One key can have several fingerprints, because it can be encoded in several ways.
    pub key: [u8; 32],
    /// `None` for a key in a file.
    pub touched: Option<bool>,
    /// For a passkey: the host that served the page. In a proposal: the member's `page`.
    pub page: Option<String>,
}
