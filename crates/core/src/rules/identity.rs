//! The rules that say who a caller is: issuers, bindings, credentials and revoked certificates (docs/security/authentication.md). A name counts in
//! the whole cluster, so all these rules are on `*`.

use super::rule::{Effect, Identity, Rule};
use super::scope::Scope;
use crate::ids::{CredentialId, TimeMs};
use crate::names::PrincipalName;
use std::collections::BTreeMap;

pub const SPIFFE: &str = "spiffe://";

impl Rule {
    pub fn of_identity(principal: Option<PrincipalName>, identity: Identity) -> Self {
        Self {
            principal,
            ..Self::bare(Effect::Identity(identity.into()), Scope::All)
        }
    }

    /// Revokes all certificates for the public key with this SHA-256.
    pub fn revoking(key: &[u8; 32]) -> Self {
        Self::of_identity(None, Identity::Revoked(hex::encode(key)))
    }

    pub fn identity(&self) -> Option<&Identity> {
        if let Effect::Identity(it) = &self.effect {
            Some(it)
        } else {
            None
        }
    }

    /// The issuer and the claims of a binding.
    pub fn binding(&self) -> Option<(&str, &BTreeMap<String, String>)> {
        if let Identity::Binding { issuer, claims } = self.identity()? {
            Some((issuer, claims))
        } else {
            None
        }
    }

    /// The scope and the end of the credential with this id.
    pub(crate) fn credential(&self, wanted: CredentialId) -> Option<(&Scope, TimeMs)> {
        if let Identity::Credential { id, scope, until } = self.identity()? {
            (*id == wanted).then_some((scope, *until))
        } else {
            None
        }
    }

    pub(crate) fn is_revocation(&self) -> bool {
        matches!(self.identity(), Some(Identity::Revoked(_)))
    }
}

/// `spiffe://example.org` for `spiffe://example.org/api`. `None` if this is no SPIFFE id.
pub fn trust_domain(id: &str) -> Option<&str> {
    let name = id.strip_prefix(SPIFFE)?.split('/').next()?;
    id.get(..SPIFFE.len().checked_add(name.len())?)
}
