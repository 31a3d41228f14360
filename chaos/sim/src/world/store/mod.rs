//! The simulated folder or bucket that holds a repository of backups. [`Volume`] has its bytes, a [`Process`] calls it, and `hostility` has
//! all that goes wrong. The invariants restore from its bytes through a [`Shelf`].

mod hostility;
mod process;
mod shelf;
mod volume;

pub(crate) use hostility::Hostility;
pub(crate) use process::Process;
pub(crate) use shelf::{Restored, Shelf};
pub(crate) use volume::{Object, Volume};

use crate::plan::StoreKind;
use conclave_core::TimeMs;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use volume::BACKUP;

/// The incarnation whose job runs in a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Writer {
    Cluster,
    /// A restored copy of the cluster. It must change nothing.
    Rehearsal,
    /// A restored copy that was told to take the repository over.
    Heir,
}

/// Clones are the same store.
#[derive(Clone)]
pub(crate) struct Store(Arc<Mutex<State>>);

pub(crate) struct State {
    /// What a job gets as `--to`.
    pub(crate) location: String,
    pub(crate) volume: Volume,
    /// `None` while the store behaves.
    pub(crate) hostility: Option<Hostility>,
    /// When something other than a job of the cluster last changed the backups. No job knows of this before its next look.
    pub(crate) disturbed_at: Option<Duration>,
    /// How often this may have taken something away.
    pub(crate) losses: u64,
    /// How often a job has deleted or replaced a file.
    pub(crate) removals: u64,
    /// The first thing that a job has written where it must not.
    pub(crate) trespass: Option<String>,
    /// Each backup that the cluster's jobs have stored, as they wrote it first.
    pub(crate) taken: Vec<Arc<[u8]>>,
    /// What has happened since the runner last asked, for the trace and the report.
    pub(crate) events: Vec<(&'static str, String)>,
    /// The real folder for the drafts that are being written.
    scratch: PathBuf,
    /// These drafts by their names, each with the number of its process.
    drafts: BTreeMap<String, u64>,
    /// Numbers the processes and the drafts.
    serial: u64,
}

/// A change that a process has asked for.
struct Write {
    name: String,
    /// `None` deletes the file.
    bytes: Option<Arc<[u8]>>,
    /// The etag of the file that this replaces.
    replaces: Option<String>,
    writer: Writer,
    is_late: bool,
}

impl Store {
    pub(crate) fn new(kind: StoreKind, name: &str, scratch: PathBuf) -> Self {
        std::fs::create_dir_all(&scratch).expect("this process made the parent");
        let location = if kind == StoreKind::Folder {
            format!("/mnt/{name}")
        } else {
            format!("s3://{name}/kms")
        };
        Self(Arc::new(Mutex::new(State {
            location,
            volume: Volume::new(kind),
            hostility: None,
            disturbed_at: None,
            losses: 0,
            removals: 0,
            trespass: None,
            taken: Vec::new(),
            events: Vec::new(),
            scratch,
            drafts: BTreeMap::new(),
            serial: 0,
        })))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Sets the store's clock, and lets happen what is due.
    pub(crate) fn step(&self, at: Duration, right: TimeMs) {
        let mut state = self.lock();
        state.volume.now = (at, right);
        state.with_hostility(Hostility::step);
    }
}

impl State {
    /// Whether a job may not have seen the last change from outside, because it is younger than `delay`.
    pub(crate) fn is_disturbed_within(&self, delay: Duration) -> bool {
        self.disturbed_at
            .is_some_and(|at| self.volume.now.0 < at + delay)
    }

    fn with_hostility<T>(&mut self, act: impl FnOnce(&mut Hostility, &mut Self) -> T) -> Option<T> {
        let mut hostility = self.hostility.take()?;
        let outcome = act(&mut hostility, self);
        self.hostility = Some(hostility);
        Some(outcome)
    }

    fn disturb(&mut self, is_loss: bool) {
        self.disturbed_at = Some(self.volume.now.0);
        self.losses += u64::from(is_loss);
    }

    /// Checks the condition of a write when it arrives, as a real store does.
    fn apply(&mut self, write: &Write) -> io::Result<()> {
        let found = self.volume.get(&write.name, None).map(|(_, etag)| etag);
        match (&write.bytes, &write.replaces) {
            (None, _) => self.volume.delete(&write.name),
            // MinIO ignores the condition if the file was deleted while the write was on its way.
            (Some(bytes), Some(_))
                if found.is_none() && write.is_late && self.volume.kind != StoreKind::Folder =>
            {
                self.volume.put(&write.name, bytes.clone());
            }
            (Some(_), Some(etag)) if found.as_ref() != Some(etag) => {
                return Err(io::Error::other("the file has changed meanwhile"));
            }
            (Some(_), None) if found.is_some() && self.volume.kind == StoreKind::Folder => {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            (Some(bytes), _) => self.volume.put(&write.name, bytes.clone()),
        }
        self.removals += u64::from(found.is_some());
        let is_new_backup = write.replaces.is_none() && write.name.ends_with(BACKUP);
        match write.writer {
            Writer::Cluster if is_new_backup => self.taken.extend(write.bytes.clone()),
            Writer::Cluster => {}
            Writer::Heir => self.disturb(true),
            Writer::Rehearsal => {
                self.trespass = Some(format!("a restored copy has changed {}", write.name));
            }
        }
        if write.name.starts_with(hostility::FOREIGN_TAG) {
            self.trespass = Some(format!("a job has changed {}", write.name));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage_contract as contract;

    fn with_store(kind: StoreKind, check: impl FnOnce(&Store, &Process)) {
        let scratch = tempfile::tempdir().unwrap();
        let store = Store::new(kind, "backups", scratch.path().to_owned());
        store.step(Duration::ZERO, TimeMs(1));
        check(&store, &Process::start(&store, "machine", Writer::Cluster));
    }

    #[test]
    fn the_simulated_store_keeps_the_contract() {
        for kind in [
            StoreKind::Folder,
            StoreKind::Bucket,
            StoreKind::VersionedBucket,
        ] {
            with_store(kind, |_, storage| {
                contract::files(storage);
                if kind == StoreKind::VersionedBucket {
                    contract::versions(storage);
                } else {
                    contract::no_versions(storage);
                }
            });
        }
    }

    #[test]
    fn the_simulated_bucket_keeps_the_contract_with_late_versioning_and_an_upload() {
        with_store(StoreKind::Bucket, |store, storage| {
            contract::before_versioning(storage);
            store.lock().volume.kind = StoreKind::VersionedBucket;
            contract::after_versioning(storage);
            let volume = || store.lock();
            volume().volume.begin_upload(contract::UPLOAD, [7].into());
            contract::upload(storage);
        });
    }
}
