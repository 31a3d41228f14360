//! [`Cluster`]: what the cluster says of itself, as far as a backup job decides by it.

use crate::error::Error;
use crate::limits::LATER_INCARNATION_INDEXES_MIN;
use conclave_client::{Client, v1};
use conclave_core::{ClusterId, Feature, Level, LogIndex, PlaceId, SetId, TimeMs};
use prost_types::Timestamp;

#[derive(Clone, Debug, Default)]
pub(super) struct Cluster {
    /// Nodes of 0.3.0 leave some fields empty.
    pub(super) recovery: v1::Recovery,
    pub(super) applied_index: u64,
    pub(super) audit_size: u64,
    /// The present set of shares.
    pub(super) set: Option<SetId>,
    /// The cluster refuses backups while it re-wraps all keys.
    pub(super) is_renewing: bool,
}

impl Cluster {
    pub(super) async fn ask(client: &Client) -> Result<Self, Error> {
        let custody = client.custody_status(v1::CustodyStatusRequest {}).await?;
        // This comes last, because its time dates the look.
        let status = client
            .cluster_status(v1::ClusterStatusRequest::default())
            .await?;
        Ok(Self {
            recovery: status.recovery.unwrap_or_default(),
            applied_index: status.applied_index,
            audit_size: status.audit_size,
            set: SetId::from_slice(&custody.set_id),
            is_renewing: custody.renewal.is_some(),
        })
    }

    pub(super) fn now(&self) -> Option<TimeMs> {
        time_ms(self.recovery.now)
    }

    pub(super) fn incarnation(&self) -> Option<ClusterId> {
        ClusterId::from_slice(&self.recovery.incarnation)
    }

    /// Whether the cluster is at level 5 or higher.
    pub(super) fn plans_repositories(&self) -> bool {
        Level::new(self.recovery.level).is_some_and(|level| level.has(Feature::PlannedRepositories))
    }

    pub(super) fn planned(&self, id: PlaceId) -> Option<&v1::PlannedRepository> {
        let mut all = self.recovery.repositories.iter();
        all.find(|planned| planned.repository_id == id.as_bytes())
    }

    /// Whether a restore lies between this entry of the log and the cluster's last one.
    pub(super) fn is_other_incarnation(&self, index: LogIndex) -> bool {
        index.0.abs_diff(self.applied_index) > LATER_INCARNATION_INDEXES_MIN
    }
}

pub(super) fn time_ms(time: Option<Timestamp>) -> Option<TimeMs> {
    let since = std::time::SystemTime::try_from(time?)
        .ok()?
        .duration_since(std::time::UNIX_EPOCH);
    since.ok()?.as_millis().try_into().ok().map(TimeMs)
}
