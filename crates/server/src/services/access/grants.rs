//! The deprecated calls of the first release (170e11d) for grants. They translate into rules.

use super::{AccessApi, optional_principal};
use crate::callers::{Caller, parallel};
use crate::error::ServiceError;
use crate::services::convert;
use conclave_core::access::grant::{Grant, ROLES};
use conclave_core::regions::Extent;
use conclave_core::{Change, Permission, Refusal, Rule, Scope, State, Target};
use conclave_proto::v1 as wire;
use std::collections::BTreeSet;

impl AccessApi {
    pub(super) async fn grant(
        &self,
        caller: &Caller,
        asked: wire::GrantRequest,
    ) -> Result<wire::GrantResponse, ServiceError> {
        let change = Change::add_rule(read(asked.grant)?.rule());
        self.0.write(caller, change).await?;
        Ok(wire::GrantResponse {})
    }

    /// Succeeds if the principal does not have the role. So a repeated request does, too.
    pub(super) async fn revoke(
        &self,
        caller: &Caller,
        asked: wire::RevokeRequest,
    ) -> Result<wire::RevokeResponse, ServiceError> {
        let grant = read(asked.grant)?;
        let replica = self
            .0
            .read(caller, wire::ReadConsistency::Linearizable)
            .await?;
        let Some(change) = replica.with_state(|state| grant.revocation(state.access())) else {
            // Whether there is such a grant is no answer for strangers.
            self.0
                .authorise(caller, &Change::add_rule(grant.rule()))
                .await?;
            // Somebody may just have revoked it.
            let extent = Extent::Scope(grant.rule().scope.home());
            self.0.await_regions(caller, &extent).await?;
            return Ok(wire::RevokeResponse {});
        };
        match self.0.write(caller, Change::Rules(change)).await {
            Err(ServiceError::Refused(Refusal::RuleNotFound(_))) => Err(ServiceError::Contended),
            answer => answer.map(|_| wire::RevokeResponse {}),
        }
    }

    pub(super) async fn list_grants(
        &self,
        caller: &Caller,
        asked: wire::ListGrantsRequest,
    ) -> Result<wire::ListGrantsResponse, ServiceError> {
        let principal = optional_principal(&asked.principal)?;
        let replica = self
            .0
            .read(caller, convert::consistency(asked.consistency)?)
            .await?;
        let list = |state: &State| {
            let (access, call) = (state.access(), caller.reads(state));
            let may_see = |rule: &&Rule| {
                let keyring = Target::keyring(rule.scope.keyring());
                rule.principal.as_ref() == Some(call.principal)
                    || access
                        .decide(&call, Permission::ManageAccess, keyring)
                        .is_ok()
            };
            let rules = super::candidates(access, &call, None, principal.as_ref());
            let wanted = rules
                .into_iter()
                .filter(|rule| principal.is_none() || rule.principal == principal);
            shown(wanted.filter(may_see))
        };
        let grants = parallel::long(&caller.asker(), || replica.with_state(list)).await?;
        Ok(wire::ListGrantsResponse { grants })
    }
}

pub(super) fn shown<'a>(rules: impl Iterator<Item = &'a Rule>) -> Vec<wire::Grant> {
    let grants: BTreeSet<_> = rules.flat_map(Grant::all_in).collect();
    let show = |grant: Grant| wire::Grant {
        principal: grant.principal.to_string(),
        keyring: grant.scope.keyring().to_owned(),
        role: i32::try_from(grant.role + 1).unwrap_or_default(),
    };
    grants.into_iter().map(show).collect()
}

fn read(grant: Option<wire::Grant>) -> Result<Grant, ServiceError> {
    let grant = grant.ok_or_else(|| ServiceError::invalid("grant", "is missing"))?;
    let role = usize::try_from(grant.role)
        .ok()
        .filter(|role| (1..=ROLES.len()).contains(role));
    let scope = grant
        .keyring
        .parse()
        .ok()
        .filter(|scope: &Scope| *scope == scope.home());
    Ok(Grant {
        principal: convert::principal(&grant.principal)?,
        scope: scope
            .ok_or_else(|| ServiceError::invalid("grant.keyring", "must be a keyring or `*`"))?,
        role: role.ok_or_else(|| ServiceError::invalid("grant.role", "must be a role"))? - 1,
    })
}
