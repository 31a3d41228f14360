//! Issues, renews and revokes the tokens of Vault's clients (docs/adr/0058). A token is `cvt1.SECRET.PRINCIPAL`.

use super::{Login, Proof};
use crate::callers::{Asker, Party, Rate};
use crate::context::NodeContext;
use crate::error::{LoginProblem, ServiceError};
use crate::limits::{LOGIN_DEADLINE, TOKEN_BURST, TOKEN_INTERVAL};
use crate::time::system_time;
use conclave_core::access::{LoginStep, TokenStep, TokenTerms};
use conclave_core::limits::{TOKEN_AGE_MAX_MS, TOKEN_TTL_MAX_MS};
use conclave_core::observations::LoginKind;
use conclave_core::rules::Scope;
use conclave_core::{
    Actor, Authentication, Change, Ended, Feature, PrincipalName, Standing, State, sha256,
};
use conclave_crypto::Secret;
use conclave_door_kit::tokens::{Evidence, Life, Terms, Tokens};
use conclave_door_kit::{Holder, Visit};
use conclave_env::{Remote, RemoteIdentity};
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;
use zeroize::Zeroizing;

const PREFIX: &str = "cvt1.";

pub(crate) struct TokenApi {
    context: Arc<NodeContext>,
    rate: Rate<PrincipalName>,
    warned: Once,
}

/// The principal and the id of a token. `None` if the text has another form.
pub(crate) fn read_token(text: &str) -> Option<(PrincipalName, [u8; 32])> {
    let (secret, principal) = text.strip_prefix(PREFIX)?.split_once('.')?;
    Some((PrincipalName::new(principal).ok()?, id_of(secret)))
}

/// The logins of certificates are named by the hash of a public key. No public key begins with this prefix.
fn id_of(secret: &str) -> [u8; 32] {
    sha256(Zeroizing::new([PREFIX, secret].concat()).as_bytes())
}

pub(crate) fn holder_of_token(
    state: &State,
    principal: &PrincipalName,
    id: [u8; 32],
) -> Result<Holder, Ended> {
    let (token, until) = state.logins().token(principal, &id).ok_or(Ended::Login)?;
    let keyring = match state.standing(principal, &Authentication::Login(id), state.time()) {
        Standing::Credential(scope) => (*scope != Scope::All).then(|| scope.keyring().to_owned()),
        Standing::Certified | Standing::LoggedIn => None,
        Standing::Ended(why) => return Err(why),
    };
    let TokenTerms {
        ttl_ms,
        age_max_ms,
        is_renewable,
    } = token.terms;
    let life = Life {
        created_at: system_time(token.created_at),
        terms: Terms {
            ttl: Duration::from_millis(ttl_ms),
            age_max: Duration::from_millis(age_max_ms),
            is_renewable,
        },
        has_parent: matches!(token.source, Some(Authentication::Login(_))),
    };
    Ok(Holder {
        principal: principal.to_string(),
        credential_id: hex::encode(id),
        keyring,
        expires_at: system_time(until),
        token: Some(life),
    })
}

fn milliseconds(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Makes the step long only if its times need it, because this needs the fourth level.
fn login_step(step: TokenStep) -> LoginStep {
    let is_long = match &step {
        TokenStep::Issue { terms, .. } => {
            terms.ttl_ms > TOKEN_TTL_MAX_MS || terms.age_max_ms > TOKEN_AGE_MAX_MS
        }
        TokenStep::Renew { ttl_ms } => *ttl_ms > TOKEN_TTL_MAX_MS,
        TokenStep::Revoke | TokenStep::IssueLong { .. } | TokenStep::RenewLong { .. } => false,
    };
    LoginStep::Token(if is_long { step.long() } else { step })
}

fn party_of(visit: &Visit) -> Result<Party, ServiceError> {
    let party = visit.caller.request(()).extensions().get().cloned();
    party.ok_or(ServiceError::NoCredential)
}

impl TokenApi {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        Self {
            context,
            rate: Rate::new(TOKEN_INTERVAL, TOKEN_BURST),
            warned: Once::new(),
        }
    }

    /// Each login is a write, and stays in the audit log for ever.
    fn take_quota(&self, principal: &PrincipalName) -> Result<(), ServiceError> {
        let has_room = self.rate.take(principal.clone());
        has_room.then_some(()).ok_or(ServiceError::Overloaded {
            what: "logins of this principal, who should keep its token",
        })
    }

    /// How long a token lasts, by this node's setting. Levels below the fourth cut it to an hour.
    fn life_ms(&self) -> Result<u64, ServiceError> {
        let settings = self.context.settings();
        let web = settings.web.as_ref();
        let life_ms = web.map_or(TOKEN_TTL_MAX_MS, |it| it.vault_token_minutes * 60_000);
        if life_ms <= TOKEN_TTL_MAX_MS || self.context.level()?.has(Feature::LongVaultTokens) {
            return Ok(life_ms);
        }
        self.warned.call_once(|| {
            tracing::warn!(
                "web.vault_token_minutes is cut to 60 until the cluster has feature level 4"
            );
        });
        Ok(TOKEN_TTL_MAX_MS)
    }

    /// Returns the principal of the new token.
    async fn admit(
        &self,
        visit: &Visit,
        evidence: Evidence<'_>,
        role: Option<&str>,
        (id, mut terms): ([u8; 32], TokenTerms),
    ) -> Result<PrincipalName, ServiceError> {
        let context = &self.context;
        let remote: &Remote = visit
            .head
            .extensions
            .get()
            .expect("each connection has one");
        let party = match (evidence, &remote.identity) {
            (Evidence::Jwt(token), _) => {
                return self
                    .admit_bound(Proof::Token(token), remote, role, (id, terms))
                    .await;
            }
            (Evidence::Certificate, RemoteIdentity::Stranger(chain))
                if Proof::id(chain).is_ok_and(|it| it.starts_with("spiffe://")) =>
            {
                return self
                    .admit_bound(Proof::Chain(chain), remote, role, (id, terms))
                    .await;
            }
            (Evidence::Certificate, _) => {
                // The log does not know when the certificate ends, or leaves the configuration.
                terms.age_max_ms = terms.age_max_ms.min(TOKEN_TTL_MAX_MS);
                context.party_by_certificate(remote).await?
            }
            (Evidence::Credential(secret), _) => context.prove_bearer(secret, &remote.address)?,
            (Evidence::Caller, _) => party_of(visit)?,
        };
        context.recognise(&party).await?;
        let principal = party.principal();
        if role.is_some_and(|it| it != principal.as_str()) {
            return Err(LoginProblem::Role(principal.clone()).into());
        }
        if context
            .replica
            .get()?
            .with_state(|state| state.access().is_shut_out(principal))
        {
            return Err(LoginProblem::ShutOut(principal.clone()).into());
        }
        self.take_quota(principal)?;
        self.commit(
            &party,
            TokenStep::Issue {
                id,
                terms,
                verified: None,
            },
        )
        .await?;
        Ok(principal.clone())
    }

    async fn admit_bound(
        &self,
        proof: Proof<'_>,
        remote: &Remote,
        role: Option<&str>,
        (id, terms): ([u8; 32], TokenTerms),
    ) -> Result<PrincipalName, ServiceError> {
        let principal = role.map(PrincipalName::new).transpose();
        let login = Login {
            proof,
            key: id,
            principal: principal.map_err(|why| ServiceError::invalid("role", why))?,
            source: &remote.address,
            asker: Asker {
                principal: PrincipalName::new("strangers").ok(),
                deadline: Instant::now() + LOGIN_DEADLINE,
            },
        };
        let step = |principal: &_, verified, _: &_| {
            self.take_quota(principal)?;
            Ok(login_step(TokenStep::Issue {
                id,
                terms,
                verified: Some(verified),
            }))
        };
        Ok(self.context.log_in(&login, step).await?.0)
    }

    async fn commit(&self, party: &Party, step: TokenStep) -> Result<(), ServiceError> {
        let who = Actor::Principal(party.principal().clone(), party.authentication());
        let change = Change::Login(login_step(step));
        self.context
            .write_as(who, party.source(), change, Instant::now() + LOGIN_DEADLINE)
            .await
            .map(drop)
    }

    /// As the log has the token now.
    async fn holder(
        &self,
        principal: &PrincipalName,
        id: [u8; 32],
    ) -> Result<Holder, ServiceError> {
        let replica = self.context.replica.get()?;
        self.context
            .catch_up(&replica, Instant::now() + LOGIN_DEADLINE)
            .await?;
        Ok(replica.with_state(|state| holder_of_token(state, principal, id))?)
    }
}

#[tonic::async_trait]
impl Tokens for TokenApi {
    async fn issue(
        &self,
        visit: &Visit,
        evidence: Evidence<'_>,
        role: Option<&str>,
        terms: Terms,
    ) -> Result<(Zeroizing<String>, Holder), Status> {
        let level = self
            .context
            .replica
            .get()?
            .with_state(|state| state.require(Feature::VaultTokens));
        level.map_err(ServiceError::from)?;
        let secret = Secret::<32>::from_fn(|it| self.context.env.entropy.fill(it));
        let secret = Zeroizing::new(hex::encode(secret.expose()));
        let life_ms = self.life_ms()?;
        let terms = TokenTerms {
            ttl_ms: milliseconds(terms.ttl).min(life_ms),
            age_max_ms: milliseconds(terms.age_max).min(life_ms.max(TOKEN_AGE_MAX_MS)),
            is_renewable: terms.is_renewable,
        };
        let id = id_of(&secret);
        let admitted = self.admit(visit, evidence, role, (id, terms)).await;
        if let (Err(error), Some(remote)) = (&admitted, visit.head.extensions.get::<Remote>()) {
            self.context
                .note_login(LoginKind::VaultLogin, &remote.address, error);
        }
        let principal = admitted?;
        let holder = self.holder(&principal, id).await?;
        Ok((
            Zeroizing::new([PREFIX, &secret, ".", principal.as_str()].concat()),
            holder,
        ))
    }

    async fn renew(&self, visit: &Visit, ttl: Option<Duration>) -> Result<Holder, Status> {
        let party = party_of(visit)?;
        let (Authentication::Login(id), Some(life)) = (
            party.authentication(),
            visit.holder.as_ref().and_then(|it| it.token),
        ) else {
            return Err(ServiceError::NoCredential.into());
        };
        self.take_quota(party.principal())?;
        let ttl_ms = milliseconds(ttl.unwrap_or(life.terms.ttl)).min(self.life_ms()?);
        self.commit(&party, TokenStep::Renew { ttl_ms }).await?;
        Ok(self.holder(party.principal(), id).await?)
    }

    async fn revoke(&self, visit: &Visit) -> Result<(), Status> {
        Ok(self.commit(&party_of(visit)?, TokenStep::Revoke).await?)
    }
}
