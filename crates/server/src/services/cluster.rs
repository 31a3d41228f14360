//! `ClusterService`: the nodes, their status, and the level of the cluster.

use super::backup::Pieces;
use super::custody_status::{attempt, warning};
use crate::admission::Certified;
use crate::callers::{Caller, parallel};
use crate::commit::to_its_end;
use crate::config::Hsm;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::host::Host;
use crate::jobs::{certificate_end, check_support, warnings};
use crate::replica::Slot;
use crate::telemetry::RecentWarnings;
use crate::time::timestamp;
use conclave_core::limits::TIME_CORRECTED_MIN_MS;
use conclave_core::{Act, Change, Level, NodeId, State, Target};
use conclave_proto::v1::{self as wire, cluster_service_server::ClusterService};
use conclave_raft::Role;
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(crate) struct ClusterApi(pub(crate) Arc<NodeContext>);

fn role(role: Role) -> wire::RaftRole {
    match role {
        Role::Leader => wire::RaftRole::Leader,
        Role::Follower => wire::RaftRole::Follower,
        Role::Candidate => wire::RaftRole::Candidate,
        Role::Learner => wire::RaftRole::Learner,
        Role::Stopped => wire::RaftRole::Stopped,
    }
}

impl NodeContext {
    pub(super) fn condition(&self) -> wire::NodeCondition {
        let set = self
            .replica
            .any()
            .and_then(|it| it.with_state(|state| Some(state.custody()?.set)));
        let attempt = set.and_then(|it| attempt(self, &self.seal.attempt, it));
        wire::NodeCondition {
            seal: self.seal_state(set.is_some()).into(),
            is_ready: self.why_not_ready().is_none(),
            recent_uses: self.telemetry.pulse.condition().recent_uses,
            submitted_by: attempt.map(|it| it.submitted_by).unwrap_or_default(),
            console_port: self
                .settings()
                .console
                .as_ref()
                .map_or(0, |it| it.port().into()),
        }
    }

    pub(crate) fn configuration_warnings(&self) -> Vec<String> {
        let (mut warnings, settings) = (self.address_warnings(), self.settings());
        let refusal = self.host().ok().and_then(Host::refusal);
        warnings.extend(refusal.map(|why| format!("its last reload was refused: {why}")));
        if !settings.tls.crl.is_empty()
            && settings.managed_files().is_some_and(|it| it.crl().exists())
        {
            warnings.push(
                "it ignores tls.crl, because the authority installs the lists: delete this setting"
                    .to_owned(),
            );
        }
        warnings
    }

    /// What is known also without a replica.
    fn own_status(&self) -> wire::NodeStatus {
        let (config, space) = (&self.config, self.env.storage.space().unwrap_or_default());
        let credentials = self.env.network.credentials();
        wire::NodeStatus {
            cluster_id: config.cluster.as_bytes().to_vec(),
            node_id: config.node.0,
            version: conclave_crypto::version().to_owned(),
            hsm: match config.hsm {
                Hsm::None => "none".to_owned(),
                Hsm::Pkcs11(_) | Hsm::Software => self.env.hsm.description(),
            },
            uptime_ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            uses_total: self.pipeline.recorded(),
            refused_connections_total: self.env.network.refused_connections(),
            classical_connections_total: self
                .env
                .network
                .classical_connections()
                .totals
                .values()
                .sum(),
            certificate_ends_at: certificate_end(&credentials).map(timestamp),
            certificate_warnings: warnings(&credentials, self.env.clock.now()),
            configuration_warnings: self.configuration_warnings(),
            region_warnings: self
                .replica
                .any()
                .map(|it| it.with_state(|state| self.region_warnings(state)))
                .unwrap_or_default(),
            disk_free_bytes: space.free,
            disk_bytes: space.total,
            not_ready: self.why_not_ready().unwrap_or_default().to_owned(),
            role: wire::RaftRole::Stopped.into(),
            seal: self.seal_state(false).into(),
            ..wire::NodeStatus::default()
        }
    }

    pub(super) fn status(&self) -> wire::NodeStatus {
        let common = self.own_status();
        let replica = match self.replica.peek() {
            Slot::Running(replica) => replica,
            Slot::Failed(storage_fault) => {
                return wire::NodeStatus {
                    storage_fault,
                    ..common
                };
            }
        };
        let status = replica.status();
        let (audit_size, audit_root, has_custody, recorded) = replica.with_state(|state| {
            (
                state.audit().size(),
                state.audit().root().to_vec(),
                state.custody().is_some(),
                state.time(),
            )
        });
        let ahead_ms = replica.time().map(|now| recorded.0.saturating_sub(now.0));
        let is_wrong = |ahead_ms: &u64| *ahead_ms >= TIME_CORRECTED_MIN_MS;
        let (snapshot_received_bytes, snapshot_bytes) = replica.arrival().unwrap_or_default();
        wire::NodeStatus {
            snapshot_received_bytes,
            snapshot_bytes,
            role: role(status.role).into(),
            term: status.term,
            led: replica.is_led(),
            leader_id: status.leader.map_or(0, |leader| leader.0),
            last_log_index: status.last_log,
            committed_index: status.committed,
            applied_index: status.applied,
            snapshot_index: status.snapshot,
            purged_index: status.purged,
            seal: self.seal_state(has_custody).into(),
            audit_size,
            audit_root,
            storage_fault: status.fault.unwrap_or_default(),
            custody_warning: replica
                .with_state(|state| warning(self, state))
                .unwrap_or_default(),
            lacks_signatures: has_custody && !replica.with_state(State::requires_signatures),
            recovery: replica.with_state(|state| self.recovery(state)),
            credential_warnings: replica.with_state(|state| self.credential_warnings(state)),
            log_syncs_total: replica.log_syncs(),
            clock_fault: replica.clock_fault().unwrap_or_default(),
            level_fault: replica.level_fault().unwrap_or_default(),
            state_fault: replica.agreement().fault().unwrap_or_default(),
            recorded_ahead_ms: ahead_ms.filter(is_wrong).unwrap_or_default(),
            ..common
        }
    }
}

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
