//! `ClusterService`: the nodes, their status, and the level of the cluster.

mod backup;
mod backup_jobs;
mod certificates;
mod members;
mod moves;
mod peer_gate;

pub(crate) use certificates::CertificateApi;
pub(crate) use peer_gate::PeerGate;

use crate::admission::Certified;
use crate::callers::{Caller, parallel};
use crate::commit::to_its_end;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::jobs::check_support;
use crate::telemetry::RecentWarnings;
use backup::Pieces;
use conclave_core::{Act, Change, Level, NodeId, State, Target};
use conclave_proto::v1::{self as wire, cluster_service_server::ClusterService};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(crate) struct ClusterApi(pub(crate) Arc<NodeContext>);

impl ClusterApi {
    /// Needs no quorum, because somebody asks for the details when the cluster is in trouble.
    async fn details(&self, caller: &Caller) -> Result<wire::NodeDetails, ServiceError> {
        let replica = self.0.replica.get()?;
        replica.with_state(|state| caller.may(state, Act::ReadAudit, Target::CLUSTER))?;
        let details = || wire::NodeDetails {
            configuration: format!("{:#?}", self.0.settings()),
            metrics: self.0.metrics(),
            warnings: RecentWarnings::lines(),
        };
        parallel::long(&caller.asker(), details).await
    }
}

#[tonic::async_trait]
impl ClusterService for ClusterApi {
    async fn status(
        &self,
        request: Request<wire::ClusterStatusRequest>,
    ) -> Result<Response<wire::NodeStatus>, Status> {
        let caller = self.0.admit(&request)?;
        let mut status = self.0.status();
        let may_see = |state: &State| caller.may(state, Act::ReadAudit, Target::CLUSTER).is_ok();
        let replica = self.0.replica.any();
        let may_see = replica.as_ref().is_some_and(|it| it.with_state(may_see));
        if let Some(replica) = replica {
            status.limit_warnings =
                replica.with_state(|state| self.0.limit_warnings(state, may_see));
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
        if request.get_ref().with_details {
            status.details = Some(self.details(&caller).await?);
        }
        Ok(Response::new(status))
    }

    async fn correct_time(
        &self,
        request: Request<wire::CorrectTimeRequest>,
    ) -> Result<Response<wire::CorrectTimeResponse>, Status> {
        let caller = self.0.admit(&request)?;
        self.0.write(&caller, Change::CorrectTime).await?;
        Ok(Response::new(wire::CorrectTimeResponse {}))
    }

    async fn level(
        &self,
        request: Request<wire::LevelRequest>,
    ) -> Result<Response<wire::LevelResponse>, Status> {
        self.0.admit(&request)?;
        let replica = self.0.replica.get()?;
        let members = replica.members();
        let nodes = replica.levels().into_iter().map(|(id, supports)| {
            let member = members.seats().get(&id);
            wire::NodeLevel {
                node_id: id.0,
                name: member.map(|it| it.member.name.clone()).unwrap_or_default(),
                supports: supports.map_or(0, Level::number),
            }
        });
        Ok(Response::new(wire::LevelResponse {
            level: replica.with_state(State::level).number(),
            nodes: nodes.collect(),
        }))
    }

    async fn raise_level(
        &self,
        request: Request<wire::RaiseLevelRequest>,
    ) -> Result<Response<wire::RaiseLevelResponse>, Status> {
        let caller = self.0.admit(&request)?;
        // `apply` refuses 0 like the first level: it is never the next one.
        let to = Level::new(request.get_ref().level).unwrap_or_default();
        let change = Change::RaiseLevel { to };
        if self.0.authorise(&caller, &change).await?.is_none() {
            check_support(&self.0.replica.get()?, to)?;
            self.0.write(&caller, change).await?;
        }
        Ok(Response::new(wire::RaiseLevelResponse {}))
    }

    async fn members(
        &self,
        request: Request<wire::MembersRequest>,
    ) -> Result<Response<wire::MembersResponse>, Status> {
        self.0.admit(&request)?;
        Ok(Response::new(self.members_now()?))
    }

    async fn add_member(
        &self,
        request: Request<wire::AddMemberRequest>,
    ) -> Result<Response<wire::AddMemberResponse>, Status> {
        let caller = self.0.admit(&request)?;
        Ok(Response::new(
            self.add(&caller, request.into_inner()).await?,
        ))
    }

    async fn change_members(
        &self,
        request: Request<wire::ChangeMembersRequest>,
    ) -> Result<Response<wire::MembersResponse>, Status> {
        let caller = self.0.admit(&request)?;
        Ok(Response::new(
            self.set_goal(&caller, request.into_inner()).await?,
        ))
    }

    async fn move_members(
        &self,
        request: Request<wire::MoveMembersRequest>,
    ) -> Result<Response<wire::MembersResponse>, Status> {
        let caller = self.0.admit(&request)?;
        Ok(Response::new(
            self.move_to(&caller, request.into_inner()).await?,
        ))
    }

    async fn reload(
        &self,
        request: Request<wire::ReloadRequest>,
    ) -> Result<Response<wire::ReloadResponse>, Status> {
        let (caller, context) = (self.0.admit(&request)?, self.0.clone());
        context
            .replica
            .get()?
            .with_state(|state| caller.may(state, Act::Seal, Target::CLUSTER))?;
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
        Ok(Response::new(wire::ReloadResponse { changed }))
    }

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

    async fn confirm_backup(
        &self,
        request: Request<wire::ConfirmBackupRequest>,
    ) -> Result<Response<wire::ConfirmBackupResponse>, Status> {
        let caller = self.0.admit(&request)?;
        self.confirm(&caller, &request.get_ref().manifest).await?;
        Ok(Response::new(wire::ConfirmBackupResponse {}))
    }

    async fn get_backup_identity(
        &self,
        request: Request<wire::GetBackupIdentityRequest>,
    ) -> Result<Response<wire::BackupIdentity>, Status> {
        let caller = self.0.admit(&request)?;
        Ok(Response::new(self.backup_identity(&caller).await?))
    }

    async fn report_backup_job(
        &self,
        request: Request<wire::ReportBackupJobRequest>,
    ) -> Result<Response<wire::ReportBackupJobResponse>, Status> {
        let caller = self.0.admit(&request)?;
        let may_work = self.report_job(&caller, request.into_inner()).await?;
        Ok(Response::new(wire::ReportBackupJobResponse { may_work }))
    }

    async fn confirm_backup_erasure(
        &self,
        request: Request<wire::ConfirmBackupErasureRequest>,
    ) -> Result<Response<wire::ConfirmBackupErasureResponse>, Status> {
        let caller = self.0.admit(&request)?;
        self.confirm_erasure(&caller, request.into_inner()).await?;
        Ok(Response::new(wire::ConfirmBackupErasureResponse {}))
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferLeaderRequest>,
    ) -> Result<Response<wire::MembersResponse>, Status> {
        let caller = self.0.admit(&request)?;
        Ok(Response::new(
            self.transfer(&caller, NodeId(request.get_ref().node_id))
                .await?,
        ))
    }
}
