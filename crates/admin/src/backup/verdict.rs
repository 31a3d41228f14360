//! [`Verdict`]: whether the newest file of a repository is a good backup of this cluster.

use super::cluster::Cluster;
use super::job::Job;
use super::newest::Newest;
use crate::audit::log::log_at;
use crate::error::Error;
use crate::limits::SEGMENTS_PER_READ_BACK;
use conclave_backup::{BackupError, Identity, Listing, Repository, Scrub};
use conclave_core::LogIndex;
use conclave_env::blocking::block_in_place;
use std::sync::Arc;

/// What a look makes of the newest file.
pub(super) enum Verdict {
    Good(Arc<Newest>),
    Empty,
    /// The job cannot tell.
    Unknown,
    /// It verifies, but the cluster's audit log is another.
    OtherHistory(LogIndex),
    Bad(BackupError),
}

/// What [`Job::judge_newest`] works with.
#[derive(Clone, Copy)]
pub(super) struct Evidence<'a> {
    pub(super) repository: &'a Repository,
    pub(super) listing: &'a Listing,
    pub(super) identity: &'a Identity,
    /// The result of an earlier look. It still counts if its file has not changed, unless the job is to `read_again`.
    pub(super) known: Option<&'a Arc<Newest>>,
    pub(super) read_again: bool,
}

impl Job {
    pub(super) async fn judge_newest(&self, evidence: Evidence<'_>, cluster: &Cluster) -> Verdict {
        let Evidence {
            repository,
            listing,
            identity,
            known,
            read_again,
        } = evidence;
        let is_closed = identity.text().is_none() && !self.options.recipients.is_empty();
        if is_closed || self.options.every.is_none() {
            return known.map_or(Verdict::Unknown, |own| {
                block_in_place(|| check_own(own, evidence))
            });
        }
        let Some(newest) = listing.newest() else {
            return Verdict::Empty;
        };
        let known = known.filter(|known| known.name == newest.name);
        if let Some(known) = known.filter(|known| !read_again && known.is_unchanged_in(listing)) {
            return Verdict::Good(Arc::clone(known));
        }
        let etag = listing.file(newest.name).map_or("", |file| &file.etag);
        let read = block_in_place(|| {
            let verified = repository.verify((listing, newest), &self.trust(), identity)?;
            Ok(Newest::of(newest.name, etag, &verified))
        });
        let found = match read {
            Ok(found) => found,
            Err(error) => return Verdict::Bad(error),
        };
        if cluster.is_other_incarnation(found.backup.index) {
            return Verdict::OtherHistory(found.backup.index);
        }
        if known.is_some_and(|known| known.manifest == found.manifest) {
            return Verdict::Good(Arc::new(found));
        }
        match self.root_at(found.log.size()).await {
            Ok(own) if own == Some(found.log.root()) => Verdict::Good(Arc::new(found)),
            Ok(_) => Verdict::OtherHistory(found.backup.index),
            Err(_) => Verdict::Unknown,
        }
    }

    /// Returns the root that the cluster's audit log had at this size. `None` if it is shorter.
    async fn root_at(&self, size: u64) -> Result<Option<[u8; 32]>, Error> {
        if !(1..=self.log_end().await?.0).contains(&size) {
            return Ok(None);
        }
        Ok(Some(
            log_at(&self.client, &self.trust(), size).await?.root(),
        ))
    }
}

impl Verdict {
    /// A backup is good only with its segments. Reads those that have changed, and with `read_again` some more.
    pub(super) fn with_segments(
        self,
        scrub: &mut Scrub,
        at: (&Repository, &Listing),
        read_again: bool,
    ) -> Self {
        let Self::Good(newest) = &self else {
            return self;
        };
        if read_again {
            scrub.turn(at.1, &newest.references);
        }
        let unread_max = if read_again {
            SEGMENTS_PER_READ_BACK
        } else {
            0
        };
        let checked = block_in_place(|| scrub.check(at, &newest.references, unread_max));
        checked.map_or_else(Self::Bad, |()| self)
    }

    pub(super) fn other_history(&self) -> Option<LogIndex> {
        match self {
            Self::OtherHistory(index) => Some(*index),
            Self::Good(_) | Self::Empty | Self::Unknown | Self::Bad(_) => None,
        }
    }
}

/// For a job that cannot open the backups, or that takes only one. It can vouch only for the file that it has written.
fn check_own(own: &Arc<Newest>, evidence: Evidence<'_>) -> Verdict {
    let Evidence {
        repository,
        listing,
        read_again,
        ..
    } = evidence;
    if !read_again && own.is_unchanged_in(listing) {
        return Verdict::Good(Arc::clone(own));
    }
    let is_whole = (own.references.iter()).all(|reference| listing.has_shared(reference));
    match repository.hash(&own.name) {
        Ok(found) if is_whole && Some(found.digest) == own.digest => Verdict::Good(Arc::clone(own)),
        Ok(_) => Verdict::Bad(BackupError::at(&own.name)(
            "the file was changed, or a shared file is missing",
        )),
        Err(error) => Verdict::Bad(error),
    }
}
