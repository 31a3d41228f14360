//! `LoginService`, and the calls of `AccessService` about issuers and credentials.

use super::{AccessApi, optional_principal};
use crate::callers::{Asker, Caller, Terms, parallel};
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{LOGIN_DEADLINE, REFUSED_LOGIN_LOG_INTERVAL};
use crate::login::{Applicant, Keys, Login, Proof};
use crate::services::convert;
use crate::services::page::Page;
use crate::time::timestamp;
use conclave_core::access::LoginStep;
use conclave_core::limits::{LOGIN_LIFE_MS, RULE_BYTES_MAX};
use conclave_core::observations::LoginKind;
use conclave_core::rules::Identity;
use conclave_core::{Change, Permission, PrincipalName, Rule, Scope, State, Target, TimeMs};
use conclave_env::{Remote, RemoteIdentity};
use conclave_proto::v1::ReadConsistency::Linearizable;
use conclave_proto::v1::{self as wire, login_service_server::LoginService};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Code, Request, Response, Status};
use zeroize::Zeroizing;

pub(crate) struct LoginApi {
    context: Arc<NodeContext>,
    /// When the node's log last named a refused login. The audit log has only their sums: strangers could fill it.
    logged: Mutex<Option<Instant>>,
}

impl LoginApi {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        let logged = Mutex::default();
        Self { context, logged }
    }

    fn note(&self, address: &str, error: &ServiceError) {
        self.context.note_login(LoginKind::Token, address, error);
        let mut logged = self.logged.lock();
        let is_refusal = matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied);
        if is_refusal && logged.is_none_or(|it| it.elapsed() >= REFUSED_LOGIN_LOG_INTERVAL) {
            *logged = Some(Instant::now());
            tracing::warn!(address, %error, "login refused");
        }
    }
}

#[tonic::async_trait]
impl LoginService for LoginApi {
    async fn login(
        &self,
        mut request: Request<wire::LoginRequest>,
    ) -> Result<Response<wire::LoginResponse>, Status> {
        let token = Zeroizing::new(take(&mut request.get_mut().token));
        let remote: &Remote = request.extensions().get().expect("each connection has one");
        let proof = match &remote.identity {
            RemoteIdentity::Stranger(chain) if token.is_empty() => Proof::Chain(chain),
            RemoteIdentity::Stranger(_)
            | RemoteIdentity::Principal(_)
            | RemoteIdentity::Node(_) => Proof::Token(token.trim_ascii()),
        };
        let rule = "must be a key of P-256, P-384 or Ed25519, as SubjectPublicKeyInfo in DER";
        let applicant = Applicant::new(&request.get_ref().public_key);
        let applicant = applicant.ok_or_else(|| ServiceError::invalid("public_key", rule))?;
        let login = Login {
            proof,
            key: applicant.key(),
            principal: optional_principal(&request.get_ref().principal)?,
            source: &remote.address,
            // All strangers together get the turns of one principal.
            asker: Asker {
                principal: PrincipalName::new("strangers").ok(),
                deadline: Instant::now()
                    + Terms::of(request.metadata(), &[])
                        .time()
                        .min(LOGIN_DEADLINE),
            },
        };
        let done = self.context.certify(&login, &applicant).await;
        let (principal, certificate) = done.inspect_err(|it| self.note(&remote.address, it))?;
        Ok(Response::new(wire::LoginResponse {
            certificate,
            principal: principal.to_string(),
            lifetime: Duration::from_millis(LOGIN_LIFE_MS).try_into().ok(),
        }))
    }
}

impl AccessApi {
    pub(super) async fn list_issuers(
        &self,
        caller: &Caller,
        asked: wire::ListIssuersRequest,
    ) -> Result<wire::ListIssuersResponse, ServiceError> {
        let mut page = Page::of(convert::page_size(asked.page_size)?);
        let replica = self.0.read(caller, Linearizable).await?;
        replica.with_state(|state| {
            let may = |act| caller.may(state, act, Target::CLUSTER);
            may(Permission::ReadAudit)
                .or_else(|_| may(Permission::ManageAccess))
                .or_else(|_| may(Permission::RefreshIssuer))
        })?;
        let fill = |state: &State| {
            let urls: BTreeSet<_> = state.access().issuers().map(|(url, _)| url).collect();
            for url in urls {
                if *url > *asked.after && !page.is_full() {
                    page.push(shown(state, url));
                }
            }
        };
        parallel::long(&caller.asker(), || replica.with_state(fill)).await?;
        let issuers = page.entries;
        Ok(wire::ListIssuersResponse { issuers })
    }

    pub(super) async fn refresh_issuer(
        &self,
        caller: &Caller,
        asked: wire::RefreshIssuerRequest,
    ) -> Result<wire::Issuer, ServiceError> {
        let (issuer, key_set) = (asked.issuer, Zeroizing::new(asked.key_set));
        if issuer.len() > RULE_BYTES_MAX
            || format!("issuer {issuer}").parse::<Rule>().is_err()
            || issuer.contains(' ')
        {
            return Err(ServiceError::invalid(
                "issuer",
                "must be the URL in an `issuer` rule",
            ));
        }
        let change = |keys| {
            Change::Login(LoginStep::Refresh {
                issuer: issuer.clone(),
                keys,
            })
        };
        self.0.authorise(caller, &change(String::new())).await?;
        let keys = parallel::long(&caller.asker(), || Keys::read(&issuer, &key_set)).await?;
        let keys = keys.map_err(|why| ServiceError::invalid("key_set", why))?;
        self.0.write_here(caller, change(keys)).await?;
        Ok(self
            .0
            .replica
            .get()?
            .with_state(|state| shown(state, &issuer)))
    }

    pub(super) async fn draw_credential(
        &self,
        caller: &Caller,
        asked: wire::DrawCredentialRequest,
    ) -> Result<wire::DrawCredentialResponse, ServiceError> {
        let principal = convert::principal(&asked.principal)?;
        let scope: Scope = asked
            .scope
            .parse()
            .map_err(|why| ServiceError::invalid("scope", why))?;
        let until = asked.expires_at.and_then(|it| convert::time(it).ok());
        let until = until
            .map(|it| TimeMs(it.0 - it.0 % 1_000))
            .filter(|it| *it > self.0.env.clock.now());
        let bad_end = || {
            ServiceError::invalid(
                "expires_at",
                "must be in the future, and before the year 10000",
            )
        };
        let until = until.ok_or_else(bad_end)?;
        let replica = self.0.read(caller, Linearizable).await?;
        replica.with_state(|state| caller.may(state, Permission::ManageAccess, Target::CLUSTER))?;
        let unsealed = self.0.signer(&replica, caller.deadline).await?;
        replica.with_state(|state| self.0.check_service_key(state, &unsealed))?;
        let _turn = unsealed.turn_at_hsm(&caller.asker(), 1).await?;
        let holder = (&principal, scope.keyring());
        let (id, mut credential) = unsealed.draw_credential(holder).await?;
        let rule = Rule::of_identity(Some(principal), Identity::Credential { id, scope, until })
            .to_string();
        rule.parse::<Rule>().map_err(|_| bad_end())?;
        let credential = take(&mut *credential);
        Ok(wire::DrawCredentialResponse { credential, rule })
    }
}

fn shown(state: &State, url: &str) -> wire::Issuer {
    let (set, cluster) = (
        state.logins().key_set(url),
        state.cluster().unwrap_or_default().to_string(),
    );
    let keys = set.map_or_default(Keys::of);
    wire::Issuer {
        url: url.to_owned(),
        audiences: state
            .access()
            .audiences(url)
            .map(|it| it.unwrap_or(&cluster).to_owned())
            .collect(),
        key_ids: keys.ids(),
        authorities: u32::try_from(keys.authorities().len()).unwrap_or(u32::MAX),
        refreshed_at: set.map(|it| timestamp(it.refreshed_at)),
    }
}
