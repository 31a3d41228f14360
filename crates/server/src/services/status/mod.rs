//! How this node is: its status for callers, and its condition for the other nodes.

mod ending_certificates;
mod endings;
mod metrics;
mod room;

use super::custody::status::{attempt, warning};
use crate::config::Hsm;
use crate::context::NodeContext;
use crate::host::Host;
use crate::jobs::{certificate_end, warnings};
use crate::limits::{TOLD_WARNING_CHARS_MAX, TOLD_WARNINGS_MAX};
use crate::replica::Slot;
use crate::time::timestamp;
use conclave_core::State;
use conclave_core::limits::TIME_CORRECTED_MIN_MS;
use conclave_proto::text::printable;
use conclave_proto::{findings, v1 as wire};
use conclave_raft::{Replica, Role};

fn lost_segment(number: u64) -> String {
    format!(
        "no node has sent a good copy of segment {number}, so backups fail and no node can join (manual: Incidents, Audit records are lost)"
    )
}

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
    pub fn current_seal_state(&self) -> wire::SealState {
        let has_custody = |replica: Replica| replica.with_state(|state| state.custody().is_some());
        self.seal_state(self.replica.any().is_some_and(has_custody))
    }

    pub(super) fn condition(&self) -> wire::NodeCondition {
        let set = self
            .replica
            .any()
            .and_then(|it| it.with_state(|state| Some(state.custody()?.set)));
        let attempt = set.and_then(|it| attempt(self, &self.seal.attempt, it));
        let last = self.telemetry.pulse.condition();
        wire::NodeCondition {
            apis: self.settings().apis(),
            warnings: last.warnings,
            seal: self.seal_state(set.is_some()).into(),
            is_ready: self.why_not_ready().is_none(),
            recent_uses: last.recent_uses,
            submitted_by: attempt.map_or_default(|it| it.submitted_by),
            console_port: self
                .settings()
                .console
                .as_ref()
                .map_or(0, |it| it.port().into()),
        }
    }

    /// What `conclave status` says about this node itself.
    pub(super) fn own_warnings(&self) -> Vec<String> {
        let name = &self.config.this_member().name;
        let all = findings::of_node(name, &self.node_status()).into_iter();
        // Other nodes may not have seen these callers.
        let callers = self.has_late_callers().then(|| {
            format!("{name} has callers whose certificates are at their end: `conclave status` names them")
        });
        let first = all.map(|(_, it)| it).chain(callers).take(TOLD_WARNINGS_MAX);
        first
            .map(|it| printable(&it, TOLD_WARNING_CHARS_MAX))
            .collect()
    }

    /// A client that this node cannot serve would fail only when the others are down.
    fn missing_apis(&self) -> Option<String> {
        let (replica, own) = (self.replica.any()?, self.settings().apis());
        let members = replica.members();
        let is_tiebreaker = self.config.this_member().is_tiebreaker;
        let others = members
            .seats()
            .iter()
            .filter(|(id, _)| **id != self.config.node && !is_tiebreaker);
        let lacking = others.filter_map(|(id, seat)| {
            let mut apis = replica.condition_of(*id)?.apis;
            apis.retain(|it| !own.contains(it));
            Some((&seat.member.name, apis)).filter(|(_, it)| !it.is_empty())
        });
        let (name, apis) = lacking.max_by_key(|(_, it)| it.len())?;
        Some(format!(
            "it does not serve {}, as {name} does: copy [web], [kmip] and [console] from that node.toml, and run `conclave cluster reload`",
            printable(&apis.join(", "), TOLD_WARNING_CHARS_MAX)
        ))
    }

    pub(crate) fn configuration_warnings(&self) -> Vec<String> {
        let (mut warnings, settings) = (self.address_warnings(), self.settings());
        warnings.extend(self.missing_apis());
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
            certificate_warnings: warnings(
                &credentials,
                self.env.clock.now(),
                self.settings().tls.managed,
            )
            .into_iter()
            .chain(
                self.host()
                    .ok()
                    .and_then(|it| it.certificates().recovery_warning()),
            )
            .collect(),
            configuration_warnings: self.configuration_warnings(),
            region_warnings: self
                .replica
                .any()
                .map_or_default(|it| it.with_state(|state| self.region_warnings(state))),
            disk_free_bytes: space.free,
            disk_bytes: space.total,
            not_ready: self.why_not_ready().unwrap_or_default().to_owned(),
            role: wire::RaftRole::Stopped.into(),
            seal: self.seal_state(false).into(),
            ..wire::NodeStatus::default()
        }
    }

    /// With the warnings about the whole cluster.
    pub(super) fn status(&self) -> wire::NodeStatus {
        let mut status = self.node_status();
        status.notice_warnings = self.notice_senders.warnings(tokio::time::Instant::now());
        if let Slot::Running(replica) = self.replica.peek() {
            replica.with_state(|state: &State| {
                status.custody_warning = warning(self, state).unwrap_or_default();
                status.lacks_signatures = state.custody().is_some() && !state.requires_signatures();
                status.recovery = self.recovery(state);
                status.credential_warnings = self.credential_warnings(state);
                self.tell_endings(&mut status, state, true);
            });
        }
        status
    }

    fn node_status(&self) -> wire::NodeStatus {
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
        let state_fault = (replica.agreement().fault()).or_else(|| replica.rollback_fault());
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
            audit_log_fault: replica.unmended_segment().map_or_default(lost_segment),
            log_syncs_total: replica.log_syncs(),
            clock_fault: replica.clock_fault().unwrap_or_default(),
            level_fault: replica.level_fault().unwrap_or_default(),
            state_fault: state_fault.unwrap_or_default(),
            recorded_ahead_ms: ahead_ms.filter(is_wrong).unwrap_or_default(),
            ..common
        }
    }
}
