//! `ClusterService`: the nodes, their status, and the level of the cluster.

mod backup;
mod backup_identity;
mod backup_jobs;
mod certificates;
mod members;
mod moves;
mod notices;
mod peer_gate;

pub(crate) use certificates::CertificateApi;
pub(crate) use peer_gate::PeerGate;

use crate::admission::Certified;
use crate::callers::{Caller, parallel};
use crate::commit::to_its_end;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::jobs::check_support;
use crate::services::frames::frames;
use crate::telemetry::RecentWarnings;
use crate::time::timestamp;
use backup::Pieces;
use conclave_core::{Change, Feature, Level, Permission, State, Target};
use conclave_proto::v1 as wire;
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(crate) struct ClusterApi(pub(crate) Arc<NodeContext>);

conclave_proto::for_each_call!(cluster, frames for ClusterApi.0 by NodeContext::admit {
    type TakeBackupStream = Pieces;

    async fn take_backup(
        &self,
        request: Request<wire::TakeBackupRequest>,
    ) -> Result<Response<Pieces>, Status> {
        let (caller, certified) = (self.0.admit(&request)?, Certified::of(&request));
        Ok(Response::new(
            self.take(caller, certified, request.into_inner()).await?,
        ))
    }
});

impl ClusterApi {
    async fn status(
        &self,
        caller: &Caller,
        asked: wire::ClusterStatusRequest,
    ) -> Result<wire::NodeStatus, ServiceError> {
        let mut status = self.0.status();
        let may_see = |state: &State| {
            caller
                .may(state, Permission::ReadAudit, Target::CLUSTER)
                .is_ok()
        };
        let replica = self.0.replica.any();
        let may_see = replica.as_ref().is_some_and(|it| it.with_state(may_see));
        if let Some(replica) = replica {
            status.limit_warnings =
                replica.with_state(|state| self.0.limit_warnings(state, may_see));
            replica.with_state(|state| {
                if !may_see && !caller.is_custodian(state) {
                    self.0.tell_endings(&mut status, state, false);
                }
            });
        }
        status.ending_certificates = self
            .0
            .ending_certificates(|it| may_see || *it == caller.principal);
        if may_see {
            let callers = self
                .0
                .env
                .network
                .classical_connections()
                .callers
                .into_iter();
            status.classical_callers = callers
                .map(|(port, who)| format!("{}: {who}", port.as_str()))
                .collect();
        }
        if !status.led {
            status.survivor = self.survivor(caller);
        }
        if asked.with_details {
            status.details = Some(self.details(caller).await?);
        }
        Ok(status)
    }

    /// Custodians can read all this in the backups, too.
    fn survivor(&self, caller: &Caller) -> Option<wire::Survivor> {
        let settings = self.0.settings();
        self.0.replica.any()?.with_state(|state| {
            let may_restore = caller.is_custodian(state)
                || (caller.may(state, Permission::ManageMembers, Target::CLUSTER)).is_ok();
            may_restore.then(|| wire::Survivor {
                recorded_at: Some(timestamp(state.time())),
                keys: state.keys().count() as u64,
                admins: (state.access().admins("*").map(ToString::to_string)).collect(),
                settings: settings.portable.clone(),
                encrypts_backups: state.has(Feature::BackupJobs),
            })
        })
    }

    async fn correct_time(
        &self,
        caller: &Caller,
        _: wire::CorrectTimeRequest,
    ) -> Result<wire::CorrectTimeResponse, ServiceError> {
        self.0.write(caller, Change::CorrectTime).await?;
        Ok(wire::CorrectTimeResponse {})
    }

    #[expect(clippy::unused_async, reason = "the frame awaits each handler")]
    async fn level(
        &self,
        _: &Caller,
        _: wire::LevelRequest,
    ) -> Result<wire::LevelResponse, ServiceError> {
        let replica = self.0.replica.get()?;
        let members = replica.members();
        let nodes = replica.levels().into_iter().map(|(id, supports)| {
            let member = members.seats().get(&id);
            wire::NodeLevel {
                node_id: id.0,
                name: member.map_or_default(|it| it.member.name.clone()),
                supports: supports.map_or(0, Level::number),
            }
        });
        Ok(wire::LevelResponse {
            level: replica.with_state(State::level).number(),
            nodes: nodes.collect(),
        })
    }

    async fn raise_level(
        &self,
        caller: &Caller,
        asked: wire::RaiseLevelRequest,
    ) -> Result<wire::RaiseLevelResponse, ServiceError> {
        // `apply` refuses 0 like the first level: it is never the next one.
        let to = Level::new(asked.level).unwrap_or_default();
        let change = Change::RaiseLevel { to };
        if self.0.authorise(caller, &change).await?.is_none() {
            check_support(&self.0.replica.get()?, to)?;
            self.0.write(caller, change).await?;
        }
        Ok(wire::RaiseLevelResponse {})
    }

    #[expect(clippy::unused_async, reason = "the frame awaits each handler")]
    async fn members(
        &self,
        _: &Caller,
        _: wire::MembersRequest,
    ) -> Result<wire::MembersResponse, ServiceError> {
        self.members_now()
    }

    async fn reload(
        &self,
        caller: &Arc<Caller>,
        _: wire::ReloadRequest,
    ) -> Result<wire::ReloadResponse, ServiceError> {
        let (caller, context) = (caller.clone(), self.0.clone());
        context
            .replica
            .get()?
            .with_state(|state| caller.may(state, Permission::Seal, Target::CLUSTER))?;
        tracing::info!(principal = %caller.principal, "asked to reload the configuration");
        let reloaded = to_its_end(async move {
            let changed = context
                .host()?
                .reload()
                .await
                .map_err(ServiceError::Settings)?;
            context.record_reload(Some(&caller), &changed).await;
            Ok::<_, ServiceError>(changed)
        });
        let changed = reloaded.await?.into_iter().map(str::to_owned).collect();
        Ok(wire::ReloadResponse { changed })
    }

    /// Needs no quorum, because somebody asks for the details when the cluster is in trouble.
    async fn details(&self, caller: &Caller) -> Result<wire::NodeDetails, ServiceError> {
        let replica = self.0.replica.get()?;
        replica.with_state(|state| caller.may(state, Permission::ReadAudit, Target::CLUSTER))?;
        let details = || wire::NodeDetails {
            configuration: format!("{:#?}", self.0.settings()),
            metrics: self.0.metrics(),
            warnings: RecentWarnings::lines(),
        };
        parallel::long(&caller.asker(), details).await
    }
}
