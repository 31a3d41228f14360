//! What a caller's proof is worth at a place in the log.

use super::scope::Scope;
use serde::{Deserialize, Serialize};
use thiserror::Error;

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

impl Standing<'_> {
    /// Whether the authority has given the caller's name. To a login or an API key, an administrator can give any name.
    pub fn is_by_certificate(self) -> bool {
        matches!(self, Self::Certified | Self::Ended(Ended::Certificate))
    }

    pub fn check(self) -> Result<(), Ended> {
        if let Self::Ended(why) = self {
            Err(why)
        } else {
            Ok(())
        }
    }
}
