//! How callers prove who they are, and what such a proof is worth at a place in the log.

use super::act::Act;
use super::forbidden::Forbidden;
use super::rule::Scope;
use crate::ids::CredentialId;
use crate::level::Level;
use crate::names::PrincipalName;
use serde::{Deserialize, Serialize};
use thiserror::Error;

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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing<'a> {
    /// Also a session of the console, because only the holder of a certificate gets a passkey.
    Certified,
    /// An admin on `*` can give this to any name. So it counts neither for custodians nor in closed keyrings.
    LoggedIn,
    /// Like a login, but only within this scope.
    Credential(&'a Scope),
    Ended(Ended),
}

/// Why a caller's proof counts no more.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ended {
    #[error("the certificate is revoked")]
    Certificate,
    #[error("the login has ended")]
    Login,
    #[error("the credential has expired or is revoked")]
    Credential,
    #[error("the session has ended")]
    Session,
}

impl Authentication {
    /// The name in the audit log.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Certificate(_) => "mtls",
            Self::Login(_) => "login",
            Self::Credential(_) => "credential",
            Self::Console(_) => "console",
            Self::HomeCertificate(_) => "home-mtls",
        }
    }

    pub(crate) fn since(&self) -> Level {
        if matches!(self, Self::HomeCertificate(_)) {
            Level::THIRD
        } else {
            Level::FIRST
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
        }
    }
}

impl Standing<'_> {
    pub fn check(self) -> Result<(), Ended> {
        if let Self::Ended(why) = self {
            Err(why)
        } else {
            Ok(())
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Actor {
    /// A workload or a person.
    Principal(PrincipalName, Authentication),
    /// A node, for changes that it makes by itself.
    Node,
}

impl Actor {
    /// Refuses nodes, because only principals have shares and give approvals.
    pub(crate) fn principal(&self) -> Result<&PrincipalName, Forbidden> {
        match self {
            Self::Principal(name, _) => Ok(name),
            Self::Node => Err(Act::Unseal.into()),
        }
    }
}
