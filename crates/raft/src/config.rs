//! The configuration of a replica, and the settings of openraft that follow from it.

use crate::error::RaftError;
use crate::limits::{APPEND_ENTRIES_MAX, QUIET_LEASES, SNAPSHOT_STEP_PARTS, SNAPSHOT_STEPS};
use crate::patience::Patience;
use conclave_core::members::Member;
use conclave_core::{ClusterId, Level, NodeId, Verify};
use openraft::{Config, SnapshotPolicy};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// The incarnation of the cluster. Must be the one that the data directory was formatted for.
    pub cluster: ClusterId,
    /// Must be the node that the data directory was formatted for.
    pub node: NodeId,
    /// The members that this node knows at its first start, including itself.
    pub members: BTreeMap<NodeId, Member>,
    /// Whether this node forms the cluster of `members` at its first start. Only one member may do so: new nodes could otherwise
    /// elect a leader among themselves while another member has the cluster's data.
    pub initialize: bool,
    /// Whether this node was added to a running cluster.
    pub joins: bool,
    /// Whether this node trusts its state without the word of any other node, if the state says that it is the only voter.
    pub may_be_alone: bool,
    pub heartbeat_ms: u64,
    pub election_timeout_min_ms: u64,
    pub election_timeout_max_ms: u64,
    pub snapshot_every_entries: u64,
    /// How much of the log before a snapshot is kept for nodes that lag a little.
    pub keep_log_bytes: u64,
    /// The highest level that this node supports: [`Level::NEWEST`], except in tests.
    pub level: Level,
    pub verify: Verify,
    /// Seed of the random timeouts. Must differ at each start; otherwise the node repeats its earlier timeouts.
    pub seed: u64,
}

impl ReplicaConfig {
    /// Differs a little from node to node. A snapshot slows its node, and a quorum need not wait for one slow node.
    fn entries_between_snapshots(&self) -> u64 {
        let every = self.snapshot_every_entries;
        every - every / SNAPSHOT_STEP_PARTS * (self.node.0 % SNAPSHOT_STEPS)
    }

    pub(crate) fn patience(&self) -> Patience {
        Patience::new(self.heartbeat_ms)
    }

    pub(crate) fn openraft(&self) -> Result<Arc<Config>, RaftError> {
        if !self.members.contains_key(&self.node) {
            let problem = format!("node {} is not among the members", self.node);
            return Err(RaftError::Config { problem });
        }
        let config = Config {
            cluster_name: self.cluster.to_string(),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_timeout_min_ms,
            election_timeout_max: self.election_timeout_max_ms,
            enable_pre_vote: Some(true),
            // Otherwise a former leader would raise the term at its start, without a pre-vote (docs/adr/0007).
            enable_leader_restore: Some(false),
            // Otherwise a leader without a quorum renews the lease of each follower that it reaches, and this follower votes for nobody.
            quorum_loss_probe_interval: Some(
                self.election_timeout_max_ms.saturating_mul(QUIET_LEASES),
            ),
            max_payload_entries: APPEND_ENTRIES_MAX,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.entries_between_snapshots()),
            // `Purger` purges the log instead: openraft would purge while a snapshot is being sent.
            max_in_snapshot_log_to_keep: u64::MAX,
            // The leader sends a snapshot only if it no longer has the entries that the node lacks.
            replication_lag_threshold: u64::MAX / 2,
            ..Config::default()
        };
        let config = config.validate().map_err(|e| RaftError::Config {
            problem: e.to_string(),
        })?;
        Ok(Arc::new(config))
    }
}
