//! Keeps a repository in order: deletes what has expired, and erases destroyed material (docs/adr/0087).
//!
//! [`Plan::of`] is a pure function. It compares what a job has [`Seen`] with the [`Goal`]. The job does the plan's actions, looks again,
//! and reports only what this last look shows. Its [`Findings`] merely save it from reading a file twice.

mod actions;
mod findings;
mod plan;
mod retention;

pub use actions::{Action, Done, Opening};
pub use findings::Findings;
pub use plan::Plan;
pub use retention::Retention;

use crate::clocks::Clocks;
use crate::erasure::Erasure;
use crate::error::BackupError;
use crate::listing::Listing;
use crate::names::DRAFT;
use crate::repository::Repository;
use crate::storage::Hidden;

/// All that one look has shown.
pub struct Seen {
    pub listing: Listing,
    pub hidden: Vec<Hidden>,
    /// Why the store may hide more.
    pub unclear: Option<String>,
}

/// What the repository should be like.
pub struct Goal<'a> {
    /// The newest backup, which the job has verified. Nothing is deleted for the sake of any other.
    pub newest: &'a str,
    pub retention: Retention<'a>,
    pub erasure: Option<Erasure<'a>>,
    /// The time from a destruction to its erasure, if the job erases.
    pub grace_ms: Option<u64>,
    pub now: Clocks,
}

impl Seen {
    /// Adds what the store hides, for a job that erases. Other jobs lack the permissions for this.
    pub fn of(repository: &Repository, listing: Listing, erases: bool) -> Self {
        let (mut hidden, mut unclear) = (Vec::new(), None);
        if erases {
            let found = repository.storage.list_hidden("").or_else(|why| {
                unclear = Some(BackupError::at(&repository.location)(why).to_string());
                repository.storage.list_versions("")
            });
            hidden = found.unwrap_or_default();
        }
        // A bucket has drafts and stray copies if somebody has copied a folder into it.
        hidden.retain(|hidden| {
            let name = hidden.name();
            name.starts_with(&listing.tag) || name.starts_with(DRAFT) || listing.is_stray(name)
        });
        Self {
            listing,
            hidden,
            unclear,
        }
    }
}
