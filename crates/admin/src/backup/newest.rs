//! [`Newest`]: the backup that a restore would take, as the job has verified it.

use conclave_backup::{Deposited, Destroyed, Listing, Verified};
use conclave_core::custody::Backup;
use conclave_core::{AuditTree, Feature};

pub(super) struct Newest {
    pub(super) name: String,
    pub(super) backup: Backup,
    pub(super) manifest: String,
    pub(super) log: AuditTree,
    pub(super) destroyed: Destroyed,
    /// False below level 4.
    pub(super) is_erasable: bool,
    etag: String,
    /// The SHA-256 of the file, if this process has written it.
    pub(super) digest: Option<[u8; 32]>,
    /// The shared files that it needs.
    pub(super) references: Vec<String>,
}

impl Newest {
    pub(super) fn stored(stored: &Deposited) -> Self {
        Self {
            digest: Some(stored.stored.digest),
            ..Self::of(&stored.name, &stored.stored.etag, &stored.verified)
        }
    }

    pub(super) fn of(name: &str, etag: &str, verified: &Verified) -> Self {
        Self {
            name: name.to_owned(),
            backup: verified.backup.unwrap_or_default(),
            manifest: verified.manifest.clone(),
            log: verified.state.audit().clone(),
            destroyed: Destroyed::of(verified),
            is_erasable: verified.state.has(Feature::BackupJobs),
            etag: etag.to_owned(),
            digest: None,
            references: verified.references.clone(),
        }
    }

    pub(super) fn is_unchanged_in(&self, listing: &Listing) -> bool {
        listing
            .file(&self.name)
            .is_some_and(|file| file.etag == self.etag)
            && (self.references.iter()).all(|reference| listing.has_shared(reference))
    }
}
