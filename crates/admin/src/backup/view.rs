//! [`View`]: what one look has shown of the cluster and the repository.

use super::cluster::Cluster;
use super::identity::ClusterIdentity;
use super::newest::Newest;
use conclave_backup::{Clocks, Identity, Listing, Repository, RepositoryId, Scrub};
use conclave_client::v1;
use conclave_core::PlaceId;
use std::sync::Arc;

pub(super) struct View {
    /// From just before the listing.
    pub(super) cluster: Cluster,
    pub(super) listing: Listing,
    pub(super) id: RepositoryId,
    /// Encrypts new files as they should be.
    pub(super) repository: Repository,
    /// Opens the backups, if they are encrypted for the custodians.
    pub(super) identity: Identity,
    /// `None` if the repository has no backup that the job can vouch for.
    pub(super) newest: Option<Arc<Newest>>,
    pub(super) now: Clocks,
    /// Whether another incarnation has written the newest backup.
    pub(super) is_other_history: bool,
}

/// Saves a look from fetching or reading the same again.
#[derive(Default)]
pub(super) struct Cache {
    pub(super) newest: Option<Arc<Newest>>,
    pub(super) identity: Option<Arc<ClusterIdentity>>,
    /// Also has the identities from before the secrets were replaced.
    pub(super) opener: Identity,
    pub(super) scrub: Scrub,
    /// Below level 5, only this process knows that a repository was here.
    pub(super) repository: Option<PlaceId>,
}

impl View {
    pub(super) fn planned(&self) -> Option<&v1::PlannedRepository> {
        self.cluster.planned(self.id.id)
    }

    pub(super) fn destination(&self) -> v1::BackupDestination {
        v1::BackupDestination {
            name: self.id.name.clone(),
            repository_id: self.id.id.0.into(),
            has_older_backups: self.listing.newest().is_some(),
        }
    }
}
