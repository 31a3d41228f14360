//! The changes that logins need. Nodes verify tokens; `apply` checks that the rules and keys which they used are still in force
//! (docs/adr/0032).

use super::token_step::TokenStep;
use crate::codec::Later;
use crate::descriptor::{About, Descriptor};
use crate::ids::{Revision, TimeMs};
use crate::limits::{KEY_SET_BYTES_MAX, RULE_BYTES_MAX};
use crate::rules::{Permission, Rule, Scope};
use conclave_record::AuditOperation as Op;
use conclave_record::details::IssuerKeys;
use conclave_types::sha256;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoginStep {
    /// Replaces an issuer's public keys.
    Refresh {
        issuer: String,
        keys: String,
    },
    /// The write's actor names the principal, and the key of the new certificate.
    LogIn {
        binding: Box<Rule>,
        /// The token's audience. `None` for the cluster's id.
        audience: Option<String>,
        /// The revision of the key set that verified the token.
        keys: Revision,
        /// The Ed25519 key that verifies the certificate. Sealed nodes learn it here.
        authority: [u8; 32],
    },
    Token(TokenStep),
}

/// The public keys of an issuer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySet {
    /// JSON. Only the server reads it.
    pub text: String,
    pub revision: Revision,
    pub refreshed_at: TimeMs,
    pub later: Later<()>,
}

impl LoginStep {
    pub(crate) fn describe(&self) -> Descriptor<'static> {
        let of = |operation, act| Descriptor::new(operation, act, About::Scope(Scope::All));
        match self {
            Self::Refresh { issuer, keys } => of(Op::RefreshIssuer, Permission::RefreshIssuer)
                .detail(IssuerKeys {
                    issuer: issuer.clone(),
                    sha256: sha256(keys.as_bytes()).into(),
                }),
            // A client that lost the answer logs in again.
            Self::LogIn { binding, .. } => of(Op::Login, Permission::LogIn)
                .not_remembered()
                .detail(format!("by `{binding}`")),
            Self::Token(step) => step.describe(),
        }
    }

    pub(crate) fn is_bounded(&self) -> bool {
        match self {
            Self::Refresh { issuer, keys } => {
                issuer.len() <= RULE_BYTES_MAX && keys.len() <= KEY_SET_BYTES_MAX
            }
            Self::LogIn { binding, .. } => binding.to_string().len() <= RULE_BYTES_MAX,
            Self::Token(step) => step
                .verified()
                .is_none_or(|it| it.binding.to_string().len() <= RULE_BYTES_MAX),
        }
    }
}
