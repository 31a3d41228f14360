//! Exchanges a token or a workload's certificate for a certificate of a principal (docs/adr/0032).

mod certificate;
mod keys;
mod passkey;
mod token;
mod vault;

use crate::callers::{Asker, parallel};
use crate::context::NodeContext;
use crate::error::{LoginProblem, ServiceError};
use crate::limits::LOGIN_TRIES_MAX;
pub(crate) use certificate::Applicant;
use conclave_core::access::{KeySet, LoginStep, Verified};
use conclave_core::rules::trust_domain;
use conclave_core::{
    Access, Actor, Authentication, Change, Ended, PrincipalName, Refusal, Rule, State, TimeMs,
};
use conclave_keystore::Unsealed;
use conclave_raft::Replica;
use conclave_tls::{spiffe_id, verify_chain};
pub(crate) use keys::Keys;
pub(crate) use passkey::{Passkeys, read_secret};
use std::collections::BTreeMap;
use std::sync::Arc;
use token::Claims;
pub(crate) use vault::{TokenApi, holder_of_token, read_token};

/// The credential of a caller who is not yet authenticated.
#[derive(Clone, Copy)]
pub(crate) enum Proof<'a> {
    Token(&'a str),
    /// An X.509-SVID. The stranger has proved in the handshake that it has the key.
    Chain(&'a [Vec<u8>]),
}

pub(crate) struct Login<'a> {
    pub(crate) proof: Proof<'a>,
    /// Names the new login.
    pub(crate) key: [u8; 32],
    /// Chooses among several bindings.
    pub(crate) principal: Option<PrincipalName>,
    pub(crate) source: &'a str,
    pub(crate) asker: Asker,
}

/// What an issuer's rules and keys say at one place in the log.
struct Issuer {
    url: String,
    /// The audience in tokens, and as its rule has it.
    audiences: BTreeMap<String, Option<String>>,
    keys: KeySet,
}

impl NodeContext {
    /// Returns the principal, and its certificate in DER. The log has the login by then.
    pub(crate) async fn certify(
        &self,
        login: &Login<'_>,
        applicant: &Applicant,
    ) -> Result<(PrincipalName, Vec<u8>), ServiceError> {
        let step = |_: &_,
                    Verified {
                        binding,
                        audience,
                        keys,
                    },
                    unsealed: &Unsealed| {
            let replica = self.replica.get()?;
            replica.with_state(|state| self.check_service_key(state, unsealed))?;
            Ok(LoginStep::LogIn {
                binding,
                audience,
                keys,
                authority: unsealed.login_authority(),
            })
        };
        let (principal, unsealed, now) = self.log_in(login, step).await?;
        let certificate = applicant.certify(&unsealed, (self.config.cluster, &principal), now)?;
        Ok((principal, certificate))
    }

    /// Verifies the proof, and commits the step. Also returns the time of the verification.
    async fn log_in(
        &self,
        login: &Login<'_>,
        step: impl Fn(&PrincipalName, Verified, &Unsealed) -> Result<LoginStep, ServiceError>,
    ) -> Result<(PrincipalName, Arc<Unsealed>, TimeMs), ServiceError> {
        let (url, deadline) = (login.proof.issuer()?, login.asker.deadline);
        for _ in 0..LOGIN_TRIES_MAX {
            let unsealed = self.unsealed()?;
            let replica = self.replica.get()?;
            self.check_state(&replica, deadline).await?;
            self.catch_up(&replica, deadline).await?;
            let now = replica.time().unwrap_or_else(|| self.env.clock.now());
            let verify = || verify(&replica, login, &url, now);
            let (principal, verified) = parallel::long(&login.asker, verify).await??;
            let key = login.key;
            let change = Change::Login(step(&principal, verified, &unsealed)?);
            let who = Actor::Principal(principal.clone(), Authentication::Login(key));
            match self.write_as(who, login.source, change, deadline).await {
                Err(ServiceError::Refused(Refusal::Conflict)) => continue,
                written => written?,
            };
            return Ok((principal, unsealed, now));
        }
        Err(ServiceError::Contended)
    }
}

/// A region tries home's rules first, and then its own. Both can trust one issuer.
fn verify(
    replica: &Replica,
    login: &Login<'_>,
    url: &str,
    now: TimeMs,
) -> Result<(PrincipalName, Verified), ServiceError> {
    let at_home = replica.with_state(|state| {
        state
            .access()
            .of_home()
            .is_some_and(|it| it.has_issuer(url))
    });
    let by = |side: fn(&Access) -> &Access| {
        let issuer = replica.with_state(|state| Issuer::find(state, side(state.access()), url))?;
        let (claims, audience) = login.proof.verify(&issuer, now)?;
        let (principal, binding) = replica.with_state(|state| {
            let access = side(state.access());
            if access.is_revoked(&login.key) {
                return Err(ServiceError::Ended(Ended::Certificate));
            }
            Ok(choose(access, url, &claims, login.principal.as_ref())?)
        })?;
        let (binding, keys) = (binding.into(), issuer.keys.revision);
        Ok((
            principal,
            Verified {
                binding,
                audience,
                keys,
            },
        ))
    };
    if at_home {
        by(|it| it.of_home().unwrap_or(it)).or_else(|error| by(|it| it).map_err(|_| error))
    } else {
        by(|it| it)
    }
}

impl Issuer {
    fn find(state: &State, access: &Access, url: &str) -> Result<Self, LoginProblem> {
        // Without an audience, a token is for this cluster, or for the other site of its pair.
        let other = state.regions().home().filter(|it| it.later.shares_rules);
        let clusters = [state.cluster(), other.map(|it| it.cluster)];
        let named = |audience: Option<&str>| {
            let audience = audience.map(str::to_owned);
            let names = clusters.into_iter().flatten();
            names.map(move |it| (audience.clone().unwrap_or(it.to_string()), audience.clone()))
        };
        let audiences: BTreeMap<_, _> = access.audiences(url).flat_map(named).collect();
        if audiences.is_empty() {
            return Err(LoginProblem::issuer(url));
        }
        let keys = state
            .logins()
            .key_set(&access.key_set_name(url))
            .ok_or(LoginProblem::NoKeys)?
            .clone();
        let url = url.to_owned();
        Ok(Self {
            url,
            audiences,
            keys,
        })
    }
}

impl Proof<'_> {
    /// Returns the URL of the proof's issuer. The issuer of a SPIFFE id is always its trust domain, and the claim `iss` is ignored.
    fn issuer(self) -> Result<String, LoginProblem> {
        match self {
            Self::Token(token) => token::unverified(token)?.issuer().map(str::to_owned),
            Self::Chain(chain) => {
                let id = Self::id(chain)?;
                let domain = trust_domain(&id).map(str::to_owned);
                domain.ok_or_else(|| LoginProblem::Chain("it has no SPIFFE id".to_owned()))
            }
        }
    }

    /// Also returns the audience, as the issuer's rule has it.
    fn verify(
        self,
        issuer: &Issuer,
        now: TimeMs,
    ) -> Result<(Claims, Option<String>), LoginProblem> {
        let keys = Keys::of(&issuer.keys);
        match self {
            Self::Token(token) => token::verify(token, issuer, &keys, now),
            Self::Chain(chain) => {
                verify_chain(chain, &keys.authorities(), now).map_err(LoginProblem::Chain)?;
                // A certificate has no audience, so any rule of the issuer will do.
                let audience = issuer.audiences.values().next().cloned().flatten();
                Ok((Claims::of_subject(Self::id(chain)?), audience))
            }
        }
    }

    fn id(chain: &[Vec<u8>]) -> Result<String, LoginProblem> {
        spiffe_id(chain.first().ok_or(LoginProblem::Nothing)?).map_err(LoginProblem::Chain)
    }
}

fn choose(
    access: &Access,
    url: &str,
    claims: &Claims,
    wanted: Option<&PrincipalName>,
) -> Result<(PrincipalName, Rule), LoginProblem> {
    let mut found = BTreeMap::new();
    for rule in access.bindings(url) {
        if let (Some(principal), Some((_, exact))) = (&rule.principal, rule.binding())
            && wanted.is_none_or(|it| it == principal)
            && exact.iter().all(|(name, value)| claims.has(name, value))
        {
            found.entry(principal).or_insert(rule);
        }
    }
    match (found.pop_first(), found.pop_first()) {
        (Some((principal, _)), None) if access.is_shut_out(principal) => {
            Err(LoginProblem::ShutOut(principal.clone()))
        }
        (Some((principal, rule)), None) => Ok((principal.clone(), rule.clone())),
        (Some((one, _)), Some((other, _))) => {
            Err(LoginProblem::Several(one.clone(), other.clone()))
        }
        (None, _) => Err(LoginProblem::unbound(claims.subject()?)),
    }
}
