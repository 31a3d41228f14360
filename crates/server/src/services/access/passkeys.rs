//! The calls of `AccessService` about passkeys, and what the console asks for a browser without a session.

use super::{AccessApi, optional_principal};
use crate::callers::Caller;
use crate::error::ServiceError;
use crate::login::Passkeys;
use crate::services::convert;
use crate::services::page::Page;
use crate::time::timestamp;
use conclave_console::{Challenge, Entrance, SignIn};
use conclave_core::access::{Account, ConsoleStep};
use conclave_core::{Change, Permission, PrincipalName, State, Target, TimeMs};
use conclave_door_kit::Visit;
use conclave_env::Remote;
use conclave_proto::v1::{self as wire, ReadConsistency::Linearizable};
use tonic::Status;
use zeroize::Zeroizing;

const EVERYBODY: &str = "*";

impl AccessApi {
    pub(super) async fn invite_passkey(
        &self,
        caller: &Caller,
        asked: wire::InvitePasskeyRequest,
    ) -> Result<wire::InvitePasskeyResponse, ServiceError> {
        let code = asked
            .code_hash
            .as_slice()
            .try_into()
            .map_err(|_| ServiceError::invalid("code_hash", "must have 32 bytes"))?;
        self.0
            .write(caller, Change::Console(ConsoleStep::Invite { code }))
            .await?;
        Ok(wire::InvitePasskeyResponse {
            principal: caller.principal.to_string(),
        })
    }

    pub(super) async fn list_passkeys(
        &self,
        caller: &Caller,
        asked: wire::ListPasskeysRequest,
    ) -> Result<wire::ListPasskeysResponse, ServiceError> {
        let owner = match asked.principal.as_str() {
            EVERYBODY => None,
            name => Some(optional_principal(name)?.unwrap_or_else(|| caller.principal.clone())),
        };
        let (replica, mut page) = (
            self.0.read(caller, Linearizable).await?,
            Page::of(convert::page_size(0)?),
        );
        replica.with_state(|state: &State| {
            if owner.as_ref() != Some(&caller.principal) {
                let may = |act| caller.may(state, act, Target::CLUSTER);
                may(Permission::ReadAudit).or_else(|_| may(Permission::ManageAccess))?;
            }
            let is_wanted = |name: &PrincipalName| {
                *name.as_str() > *asked.after && owner.as_ref().is_none_or(|it| it == name)
            };
            for (name, account) in state
                .logins()
                .accounts()
                .iter()
                .filter(|(name, _)| is_wanted(name))
            {
                if !page.is_full() {
                    shown(name, account, caller.reads(state).time).for_each(|it| page.push(it));
                }
            }
            Ok(wire::ListPasskeysResponse {
                passkeys: page.entries,
            })
        })
    }

    pub(super) async fn revoke_passkeys(
        &self,
        caller: &Caller,
        asked: wire::RevokePasskeysRequest,
    ) -> Result<wire::RevokePasskeysResponse, ServiceError> {
        let principal =
            optional_principal(&asked.principal)?.unwrap_or_else(|| caller.principal.clone());
        let (is_own, passkey) = (
            principal == caller.principal,
            Some(asked.fingerprint).filter(|it| !it.is_empty()),
        );
        let step = ConsoleStep::Revoke {
            principal,
            passkey,
            is_own,
        };
        self.change_passkey(caller, step).await?;
        Ok(wire::RevokePasskeysResponse {})
    }

    pub(super) async fn renew_passkey(
        &self,
        caller: &Caller,
        asked: wire::RenewPasskeyRequest,
    ) -> Result<wire::RenewPasskeyResponse, ServiceError> {
        let passkey = asked.fingerprint;
        self.change_passkey(caller, ConsoleStep::Renew { passkey })
            .await?;
        Ok(wire::RenewPasskeyResponse {})
    }

    async fn change_passkey(&self, caller: &Caller, step: ConsoleStep) -> Result<(), ServiceError> {
        if !step.is_bounded() {
            return Err(ServiceError::invalid(
                "fingerprint",
                "must begin with SHA256:, as `conclave console passkeys` prints it",
            ));
        }
        self.0.write(caller, Change::Console(step)).await.map(drop)
    }
}

fn shown(
    name: &PrincipalName,
    account: &Account,
    now: TimeMs,
) -> impl Iterator<Item = wire::Passkey> {
    account.passkeys.iter().map(move |it| wire::Passkey {
        principal: name.to_string(),
        fingerprint: it.public.fingerprint.clone(),
        credential_id: it.public.id.clone(),
        public_key: it.public.key.clone(),
        certificate: it.certificate.to_vec(),
        added_at: Some(timestamp(it.added_at)),
        signed_in_at: it.signed_in_at.map(timestamp),
        ends_at: Some(timestamp(it.until)),
        sessions: u32::try_from(account.sessions_of(it, now)).unwrap_or(u32::MAX),
    })
}

#[tonic::async_trait]
impl Entrance for Passkeys {
    async fn check_code(&self, visit: &Visit, code: &str) -> Result<String, Status> {
        let invited = self.invited(code).await;
        let (name, _) = invited.inspect_err(|it| self.note_failure(source(visit), it))?;
        Ok(name.to_string())
    }

    async fn add_passkey(
        &self,
        visit: &Visit,
        code: &str,
        id: Vec<u8>,
        key: Vec<u8>,
    ) -> Result<(), Status> {
        Ok(self.add(source(visit), code, id, key).await?)
    }

    fn challenge(&self) -> Result<Challenge, Status> {
        let (TimeMs(time_ms), bytes) = Self::challenge(self)?;
        Ok(Challenge { time_ms, bytes })
    }

    async fn sign_in(&self, visit: &Visit, asked: SignIn) -> Result<Zeroizing<String>, Status> {
        let (passkey, signature) = (
            (&*asked.principal, &*asked.passkey_id),
            convert::approval_signature(asked.signature),
        );
        Ok(Self::sign_in(
            self,
            source(visit),
            passkey,
            TimeMs(asked.challenge_ms),
            signature,
        )
        .await
        .inspect_err(|it| self.note_failure(source(visit), it))?)
    }
}

fn source(visit: &Visit) -> &str {
    visit
        .head
        .extensions
        .get::<Remote>()
        .map_or("", |it| &it.address)
}
