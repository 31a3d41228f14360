//! [`Place`]: one holder of backups or of a disk, and what is erased there.

use super::is_plain;
use crate::codec::{self, Later, later_fields};
use crate::ids::{NodeId, PlaceId, Revision, TimeMs};
use crate::level::Feature;
use crate::limits::{LEFTOVERS_MAX, PLACE_NAME_BYTES_MAX};
use crate::names::KeyringName;
use conclave_record::details::BackupPlace;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub kind: PlaceKind,
    pub name: String,
    /// The place has no material that was destroyed before this revision.
    pub since: Revision,
    /// The place has no material that was made after this time.
    pub until: TimeMs,
    /// All that was destroyed up to this revision is erased there, except `left`.
    pub erased: Revision,
    pub erased_at: TimeMs,
    pub left: Vec<Leftover>,
    pub later: Later<Retention>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlaceKind {
    Repository,
    /// Also the backups of a caller who has named no place.
    File,
    RemovedNode(NodeId),
    /// A region that no longer gets this keyring.
    FormerRegion(KeyringName),
}

/// Files of a repository that still have material which was destroyed between two revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Leftover {
    pub first: Revision,
    pub last: Revision,
    /// The end of the store's lock. `None` if no date is known at which the files can be erased.
    pub locked_until: Option<TimeMs>,
}

/// Where a caller says that it stores a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    pub name: String,
    /// `None` for a single file.
    pub repository: Option<PlaceId>,
    /// Whether the repository has backups of this cluster already.
    pub has_older_backups: bool,
    pub later: Later<()>,
}

/// The word of a backup job on one pass over its repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepositoryErasure {
    pub repository: Destination,
    pub through: Revision,
    pub left: Vec<Leftover>,
    pub later: Later<Retention>,
}

later_fields! {
    /// What a job has seen of a repository beside its leftovers.
    pub struct Retention {
        Retention {
            /// The size of the audit log in the oldest backup. 0 if unknown.
            oldest_records: u64,
        }
        FifthRetention {
            /// The cluster's time just before the job listed the repository. 0 if the job has not said.
            observed_at: TimeMs,
            /// Whether some leftovers are only what the job could not read or list.
            is_unknown: bool,
            /// Whether the job is about to erase the leftovers that have no lock.
            is_erasing: bool,
        }
    }
}

impl Place {
    pub(crate) fn new(kind: PlaceKind, name: String, since: Revision, until: TimeMs) -> Self {
        Self {
            kind,
            name,
            since,
            until,
            erased: Revision(0),
            erased_at: until,
            left: Vec::new(),
            later: Later::default(),
        }
    }

    #[must_use]
    pub(crate) fn erased_through(self, erased: Revision) -> Self {
        Self { erased, ..self }
    }
}

impl Destination {
    /// For a caller who has named no place.
    pub(crate) fn of_caller(principal: &str) -> Self {
        Self {
            name: format!("taken by {principal}"),
            repository: None,
            has_older_backups: false,
            later: Later::default(),
        }
    }

    /// The reverse of [`Self::details`].
    pub(crate) fn of_details(details: BackupPlace, principal: &str) -> Self {
        if details.name.is_empty() {
            return Self::of_caller(principal);
        }
        Self {
            name: details.name,
            repository: PlaceId::from_slice(&details.repository_id),
            has_older_backups: true,
            later: Later::default(),
        }
    }

    pub(crate) fn details(&self) -> BackupPlace {
        BackupPlace {
            name: self.name.clone(),
            repository_id: self.repository.iter().flat_map(|it| it.0).collect(),
        }
    }

    pub(crate) fn is_bounded(&self) -> bool {
        !self.name.is_empty() && is_plain(&self.name, PLACE_NAME_BYTES_MAX)
    }

    pub(crate) fn id(&self) -> PlaceId {
        self.repository
            .unwrap_or_else(|| PlaceId(codec::digest(&("file", &self.name))))
    }

    pub(crate) fn kind(&self) -> PlaceKind {
        self.repository
            .map_or(PlaceKind::File, |_| PlaceKind::Repository)
    }
}

impl RepositoryErasure {
    pub(crate) fn feature(&self) -> Feature {
        let released = Retention {
            oldest_records: self.later.oldest_records,
            ..Retention::default()
        };
        if self.later.0 == released {
            Feature::BackupJobs
        } else {
            Feature::PlannedRepositories
        }
    }

    pub(crate) fn is_bounded(&self) -> bool {
        self.repository.is_bounded()
            && self.repository.repository.is_some()
            && self.left.len() <= LEFTOVERS_MAX
    }
}
