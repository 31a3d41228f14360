//! How a region names a caller's proof to its home, and what this is worth there (docs/adr/0081).

use super::Access;
use super::logins::Logins;
use crate::codec;
use crate::ids::TimeMs;
use crate::limits::TOKEN_GENERATIONS_MAX;
use crate::names::PrincipalName;
use crate::rules::{Authentication, Ended, Rule, Standing, Vouched};

impl Logins {
    /// Follows a token back to its source. `None` for a proof that home cannot judge.
    pub(crate) fn vouch(
        &self,
        principal: &PrincipalName,
        proof: Authentication,
    ) -> Option<Vouched> {
        let mut source = proof;
        for _ in 0..=TOKEN_GENERATIONS_MAX {
            let key = match source {
                Authentication::Certificate(key) | Authentication::HomeCertificate(key) => {
                    return Some(if source == proof {
                        Vouched::Certificate(key)
                    } else {
                        Vouched::Token(key)
                    });
                }
                Authentication::Credential(id) => return Some(Vouched::Credential(id)),
                Authentication::Login(key) => key,
                Authentication::Console(_) | Authentication::Forwarded { .. } => return None,
            };
            let login = self.by_holder.get(&(key, principal.clone()))?;
            let Some(parent) = login.later.token.and_then(|it| it.source) else {
                let binding = login.binding;
                return Some(Vouched::Login { key, binding });
            };
            source = parent;
        }
        None
    }

    pub(super) fn standing_of_vouched<'a>(
        &self,
        access: &'a Access,
        principal: &PrincipalName,
        proof: Vouched,
        time: TimeMs,
    ) -> Standing<'a> {
        match proof {
            Vouched::Credential(id) => {
                self.standing(access, principal, &Authentication::Credential(id), time)
            }
            Vouched::Certificate(key) | Vouched::Token(key) | Vouched::Login { key, .. }
                if access.is_revoked(&key) =>
            {
                Standing::Ended(Ended::Certificate)
            }
            Vouched::Certificate(_) => Standing::Certified,
            Vouched::Login { binding, .. } if !access.binds(principal, binding) => {
                Standing::Ended(Ended::Login)
            }
            Vouched::Token(_) | Vouched::Login { .. } => Standing::LoggedIn,
        }
    }
}

impl Access {
    fn binds(&self, principal: &PrincipalName, digest: [u8; 16]) -> bool {
        let has_issuer = |it: &&Rule| it.binding().is_some_and(|(url, _)| self.has_issuer(url));
        let rules = self.above.list(principal.as_str()).iter();
        rules
            .filter(has_issuer)
            .any(|it| codec::digest(it) == digest)
    }
}
