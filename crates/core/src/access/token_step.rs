//! Tokens for the clients of Vault: what a caller asks for, and what a login keeps of it.

use super::verified::Verified;
use crate::codec::Later;
use crate::descriptor::{About, Descriptor};
use crate::ids::TimeMs;
use crate::level::Feature;
use crate::limits::{LONG_TOKEN_MAX_MS, TOKEN_AGE_MAX_MS, TOKEN_TTL_MAX_MS};
use crate::rules::{Authentication, Permission, Scope};
use conclave_record::AuditOperation as Op;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenStep {
    Issue {
        /// The hash of the secret.
        id: [u8; 32],
        terms: TokenTerms,
        /// `None` if the actor's own proof is the source. Otherwise the actor has the new token.
        verified: Option<Verified>,
    },
    /// Makes the actor's token valid for this long from now on.
    Renew { ttl_ms: u64 },
    /// Ends the actor's token, and with it all its children.
    Revoke,
    /// Like `Issue`, with higher limits. The node has cut the terms to its setting.
    IssueLong {
        id: [u8; 32],
        terms: TokenTerms,
        verified: Option<Verified>,
    },
    /// Like `Renew`, with a higher limit.
    RenewLong { ttl_ms: u64 },
}

impl TokenStep {
    /// The same step with the higher limits, which need the fourth level.
    #[must_use]
    pub fn long(self) -> Self {
        match self {
            Self::Issue {
                id,
                terms,
                verified,
            } => Self::IssueLong {
                id,
                terms,
                verified,
            },
            Self::Renew { ttl_ms } => Self::RenewLong { ttl_ms },
            Self::Revoke | Self::IssueLong { .. } | Self::RenewLong { .. } => self,
        }
    }

    pub(crate) fn verified(&self) -> Option<&Verified> {
        let (Self::Issue { verified, .. } | Self::IssueLong { verified, .. }) = self else {
            return None;
        };
        verified.as_ref()
    }

    fn is_long(&self) -> bool {
        matches!(self, Self::IssueLong { .. } | Self::RenewLong { .. })
    }

    pub(super) fn cut_ttl(&self, ttl_ms: u64) -> u64 {
        ttl_ms.min(if self.is_long() {
            LONG_TOKEN_MAX_MS
        } else {
            TOKEN_TTL_MAX_MS
        })
    }

    pub(super) fn cut(&self, terms: TokenTerms) -> TokenTerms {
        let age_max_ms = if self.is_long() {
            LONG_TOKEN_MAX_MS
        } else {
            TOKEN_AGE_MAX_MS
        };
        TokenTerms {
            ttl_ms: self.cut_ttl(terms.ttl_ms),
            age_max_ms: terms.age_max_ms.min(age_max_ms),
            ..terms
        }
    }

    pub(super) fn describe(&self) -> Descriptor<'static> {
        let at_most = |ttl_ms: u64| format!("for at most {} ms", self.cut_ttl(ttl_ms));
        // A client that lost the answer asks again.
        let of = |operation| {
            Descriptor::new(operation, Permission::LogIn, About::Scope(Scope::All))
                .not_remembered()
                .needs(if self.is_long() {
                    Feature::LongVaultTokens
                } else {
                    Feature::VaultTokens
                })
        };
        match self {
            Self::Issue {
                id,
                verified,
                terms,
            }
            | Self::IssueLong {
                id,
                verified,
                terms,
            } => {
                let by = verified.as_ref().map(|it| format!(" by `{}`", it.binding));
                of(Op::Login).detail(format!(
                    "token {} {}{}",
                    hex::encode(id),
                    at_most(terms.ttl_ms.min(terms.age_max_ms)),
                    by.unwrap_or_default()
                ))
            }
            Self::Renew { ttl_ms } | Self::RenewLong { ttl_ms } => {
                of(Op::RenewLogin).detail(at_most(*ttl_ms))
            }
            Self::Revoke => of(Op::SignOut),
        }
    }
}

/// What the caller asks for. The limits cut longer times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenTerms {
    pub ttl_ms: u64,
    pub age_max_ms: u64,
    pub is_renewable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// A credential, a certificate, or the parent token. `None` for a binding.
    pub source: Option<Authentication>,
    pub created_at: TimeMs,
    pub terms: TokenTerms,
}

impl Token {
    pub(super) fn until(&self, now: TimeMs, ttl_ms: u64) -> TimeMs {
        now.plus(ttl_ms)
            .min(self.created_at.plus(self.terms.age_max_ms))
    }
}

/// The fields that a login has since the third level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoginFields {
    /// `None` for the login of a certificate.
    pub(super) token: Option<Token>,
    /// In a region: the binding or the source is home's.
    pub(super) is_of_home: bool,
    later: Later<()>,
}

impl LoginFields {
    pub(super) fn new(token: Option<Token>, is_of_home: bool) -> Later<Self> {
        let later = Later::default();
        Later(Self {
            token,
            is_of_home,
            later,
        })
    }
}
