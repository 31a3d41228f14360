//! `AccessService`: who may do what.

use super::convert;
use crate::callers::parallel;
use crate::context::NodeContext;
use conclave_core::{Action, Change, Grant, Scope, State};
use conclave_proto::v1::{self as wire, access_service_server::AccessService};
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(crate) struct AccessApi(pub(crate) Arc<NodeContext>);

fn shown<'a>(grants: impl Iterator<Item = &'a Grant>) -> Vec<wire::Grant> {
    grants.map(convert::wire_grant).collect()
}

#[tonic::async_trait]
impl AccessService for AccessApi {
    async fn grant(
        &self,
        request: Request<wire::GrantRequest>,
    ) -> Result<Response<wire::GrantResponse>, Status> {
        let caller = self.0.admit(&request)?;
        let grant = convert::grant(request.into_inner().grant)?;
        self.0.write(&caller, Change::Grant(grant)).await?;
        Ok(Response::new(wire::GrantResponse {}))
    }

    async fn revoke(
        &self,
        request: Request<wire::RevokeRequest>,
    ) -> Result<Response<wire::RevokeResponse>, Status> {
        let caller = self.0.admit(&request)?;
        let grant = convert::grant(request.into_inner().grant)?;
        self.0.write(&caller, Change::Revoke(grant)).await?;
        Ok(Response::new(wire::RevokeResponse {}))
    }

    async fn list_grants(
        &self,
        request: Request<wire::ListGrantsRequest>,
    ) -> Result<Response<wire::ListGrantsResponse>, Status> {
        let caller = self.0.admit(&request)?;
        let asked = request.into_inner();
        let principal = match asked.principal.as_str() {
            "" => None,
            name => Some(convert::principal(name)?),
        };
        let replica = self
            .0
            .read(&caller, convert::consistency(asked.consistency)?)
            .await?;
        let list = |state: &State| {
            let access = state.access();
            let managed = access.scopes(&caller.principal, Action::ManageAccess);
            let managed: BTreeSet<_> = managed.collect();
            let seen = |grant: &&Grant| {
                grant.principal == caller.principal
                    || managed.contains(&Scope::All)
                    || managed.contains(&grant.scope)
            };
            let of = principal.as_ref();
            // A caller who is no admin sees only his own grants, and the node reads no others.
            let of = of.or(managed.is_empty().then_some(&caller.principal));
            match of {
                Some(principal) => shown(access.of(principal).filter(seen)),
                None => shown(access.grants().filter(seen)),
            }
        };
        let grants = parallel::long(&caller.asker(), || replica.with_state(list)).await?;
        Ok(Response::new(wire::ListGrantsResponse { grants }))
    }

    async fn who_am_i(
        &self,
        request: Request<wire::WhoAmIRequest>,
    ) -> Result<Response<wire::WhoAmIResponse>, Status> {
        let caller = self.0.admit(&request)?;
        let replica = self
            .0
            .read(&caller, wire::ReadConsistency::Linearizable)
            .await?;
        let grants = replica.with_state(|state| shown(state.access().of(&caller.principal)));
        Ok(Response::new(wire::WhoAmIResponse {
            principal: caller.principal.to_string(),
            grants,
        }))
    }
}
