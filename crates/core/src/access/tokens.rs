//! Tokens: logins whose proof is a secret, for the clients of Vault (docs/adr/0058). The state has only the secret's hash. A token
//! is worth what its source is worth, at each place in the log.

use super::Access;
use super::logins::{Login, Logins};
use super::token_step::{LoginFields, Token, TokenStep, TokenTerms};
use crate::codec;
use crate::entry::Entry;
use crate::ids::TimeMs;
use crate::limits::TOKEN_GENERATIONS_MAX;
use crate::names::PrincipalName;
use crate::refusal::{LoginRefusal, Refusal};
use crate::rules::{Actor, Authentication, Ended, Standing};
use crate::shared::Shared;

impl Logins {
    /// A token, and when it ends unless somebody renews it.
    pub fn token(&self, principal: &PrincipalName, id: &[u8; 32]) -> Option<(Token, TimeMs)> {
        let login = self.by_holder.get(&(*id, principal.clone()))?;
        Some((login.later.token?, login.until))
    }

    pub(super) fn standing_of_login<'a>(
        &self,
        access: &'a Access,
        principal: &PrincipalName,
        key: &[u8; 32],
        time: TimeMs,
    ) -> Standing<'a> {
        let mut key = *key;
        for _ in 0..TOKEN_GENERATIONS_MAX {
            let login = self.by_holder.get(&(key, principal.clone()));
            let is_revoked = |it: &Login| {
                let of_home = access.of_home().filter(|_| it.later.is_of_home);
                access.is_revoked(&key) || of_home.is_some_and(|home| home.is_revoked(&key))
            };
            let Some(login) = login.filter(|it| time < it.until && !is_revoked(it)) else {
                break;
            };
            match login.later.token.and_then(|it| it.source) {
                None => return Standing::LoggedIn,
                Some(Authentication::Login(parent)) => key = parent,
                Some(source) => return self.standing(access, principal, &source, time),
            }
        }
        Standing::Ended(Ended::Login)
    }

    /// The caller has checked the standing of an actor who is no stranger.
    pub(super) fn step_token(
        &mut self,
        shared: &mut Shared,
        access: &Access,
        entry: Entry,
        actor: &Actor,
        step: &TokenStep,
    ) -> Result<(), Refusal> {
        let Actor::Principal(principal, proof) = actor else {
            return Err(Refusal::Conflict);
        };
        let own = if let Authentication::Login(id) = proof {
            self.by_holder.get_key_value(&(*id, principal.clone()))
        } else {
            None
        };
        let own =
            own.and_then(|(holder, login)| Some((holder.clone(), *login, login.later.token?)));
        match (step, own) {
            (
                TokenStep::Issue {
                    id,
                    terms,
                    verified,
                }
                | TokenStep::IssueLong {
                    id,
                    terms,
                    verified,
                },
                own,
            ) => {
                let checked = verified
                    .as_ref()
                    .map(|it| self.check_verified(access, actor, it))
                    .transpose()?;
                let (binding, source) = match (verified, &checked, own) {
                    (Some(it), Some(((key, _), _)), _) if key == id => {
                        (codec::digest(&it.binding), None)
                    }
                    (Some(_), ..) => return Err(Refusal::Conflict),
                    (None, _, Some((_, parent, _))) => (parent.binding, Some(*proof)),
                    (None, _, None) => (codec::digest(proof), Some(*proof)),
                };
                let is_of_home =
                    checked.map_or_else(|| self.is_of_home(access, principal, proof), |(_, it)| it);
                let token = self.new_token(access, entry, principal, source, step.cut(*terms))?;
                let later = LoginFields::new(Some(token), is_of_home);
                let until = token.until(entry.time, token.terms.ttl_ms);
                self.log_in(
                    shared,
                    entry,
                    (*id, principal.clone()),
                    Login {
                        binding,
                        until,
                        later,
                    },
                )?;
            }
            (
                TokenStep::Renew { ttl_ms } | TokenStep::RenewLong { ttl_ms },
                Some((holder, login, token)),
            ) if token.terms.is_renewable => {
                let until = token.until(entry.time, step.cut_ttl(*ttl_ms));
                self.put(shared, holder, Login { until, ..login });
            }
            (TokenStep::Renew { .. } | TokenStep::RenewLong { .. }, _) => {
                return Err(LoginRefusal::NotRenewable.into());
            }
            (TokenStep::Revoke, Some((holder, ..))) => self.end_login(shared, holder),
            (TokenStep::Revoke, None) => return Err(Refusal::Conflict),
        }
        Ok(())
    }

    fn new_token(
        &self,
        access: &Access,
        entry: Entry,
        principal: &PrincipalName,
        source: Option<Authentication>,
        terms: TokenTerms,
    ) -> Result<Token, Refusal> {
        let mut end = entry.time.plus(terms.age_max_ms);
        let mut ancestor = source;
        // No token may promise to outlast its source.
        for _ in 0..TOKEN_GENERATIONS_MAX {
            if let Some(Authentication::Login(id)) = ancestor {
                let (parent, _) = self.token(principal, &id).ok_or(Refusal::Conflict)?;
                end = end.min(parent.created_at.plus(parent.terms.age_max_ms));
                ancestor = parent.source;
                continue;
            }
            if let Some(Authentication::Credential(id)) = ancestor {
                end = end.min(access.credential(principal, id).ok_or(Refusal::Conflict)?.1);
            }
            let age_max_ms = end.0.saturating_sub(entry.time.0);
            let ttl_ms = terms.ttl_ms.min(age_max_ms);
            return Ok(Token {
                source,
                created_at: entry.time,
                terms: TokenTerms {
                    ttl_ms,
                    age_max_ms,
                    ..terms
                },
            });
        }
        Err(LoginRefusal::Generations.into())
    }
}
