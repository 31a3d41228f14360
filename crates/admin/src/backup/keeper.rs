//! [`Keeper`]: takes one backup, saves the audit records after it, and reads it back.

use super::checkpoint;
use super::deposit::deposit;
use super::erasure::Eraser;
use super::job::Task;
use super::records::Last;
use super::store::Store;
use super::summary::Summary;
use crate::audit::log::page;
use crate::error::Error;
use crate::limits::RECORDS_PER_PAGE;
use conclave_backup::{BackupError, Deposited, Sequel, pieces_of_entries};
use conclave_client::v1;
use tokio::sync::Mutex;
use tokio::task::block_in_place;
use tokio::time::Instant;

pub(super) struct Keeper {
    pub(super) store: Store,
    last: Mutex<Option<Last>>,
    stored: parking_lot::Mutex<Option<Stored>>,
    eraser: Eraser,
}

/// The last backup that this process has stored.
#[derive(Clone)]
struct Stored {
    name: String,
    digest: [u8; 32],
    manifest: String,
}

impl Keeper {
    pub(super) fn new(store: Store) -> Self {
        Self {
            store,
            last: Mutex::default(),
            stored: None.into(),
            eraser: Eraser::default(),
        }
    }

    /// Returns when the last regular backup was taken, and whether key material has come since the last one of any kind.
    pub(super) async fn last_taken(&self) -> (Option<Instant>, bool) {
        let last = self.last.lock().await;
        last.as_ref()
            .map_or((None, false), |last| (last.taken, last.lacks_material))
    }

    async fn make_due(&self) {
        if let Some(last) = self.last.lock().await.as_mut() {
            (last.taken, last.is_replaceable) = (None, false);
        }
    }

    /// Forgets all about the repository, because another job changes it now.
    pub(super) async fn stand_by(&self) {
        *self.last.lock().await = None;
        *self.stored.lock() = None;
        self.eraser.forget();
    }

    /// Reports a failure. No failure ends a schedule: it must go on keeping checkpoints.
    pub(super) fn tell(&self, ended: Result<(), Error>) {
        if let Err(error) = ended {
            self.store.host.dialog().report_failure(&error);
        }
    }

    /// Asks the cluster whether key material lacks a backup. This is faster than the records, but blind to what the backups of others
    /// have. The follower reports errors.
    pub(super) async fn is_material_missing(&self) -> bool {
        let client = &self.store.client;
        let status = client.cluster_status(v1::ClusterStatusRequest::default());
        let recovery = status
            .await
            .unwrap_or_default()
            .recovery
            .unwrap_or_default();
        let faults = &recovery.backup_faults;
        if faults.iter().any(|fault| fault == "old_shares") {
            // The custodians wait for this backup, and the cluster refuses it until all keys are re-wrapped.
            let custody = client.custody_status(v1::CustodyStatusRequest {}).await;
            return custody.is_ok_and(|custody| custody.renewal.is_none());
        }
        recovery.versions_without_backup > 0 || recovery.data_keys_without_backup > 0
    }

    /// Keeps the newest checkpoint, and saves the records up to it.
    pub(super) async fn follow(&self) -> Result<(), Error> {
        let mut last = self.last.lock().await;
        let (size, signed) = self.store.newest().await?;
        // This comes first, so that a restore knows if the records never reached the repository.
        let kept = self.keep_checkpoint(&signed.checkpoint).await;
        let saved = async {
            let Some(repository) = self.store.open_in_turn().await? else {
                return Ok(());
            };
            if last.is_none() && kept.is_ok() {
                *last = Last::resume(&self.store, &repository, size).await?;
            }
            match last.as_mut() {
                Some(last) => {
                    last.save_records(&self.store, &repository, size, signed)
                        .await
                }
                None => Ok(()),
            }
        };
        let saved = saved.await;
        kept.and(saved)
    }

    async fn keep_checkpoint(&self, new: &str) -> Result<(), Error> {
        let (store, dialog) = (&self.store, self.store.host.dialog());
        let Some(path) = &store.options.checkpoint_out else {
            return Ok(());
        };
        checkpoint::keep(path, &store.client, &store.trust(), new, dialog).await
    }

    /// Takes a backup. For an early one, `regular` is the time of the last regular one.
    pub(super) async fn back_up(&self, regular: Option<Instant>) -> Result<(), Error> {
        let (taken, is_early) = (regular.or(Some(Instant::now())), regular.is_some());
        let identity = self.store.identity.lock().clone();
        let own = self.stored.lock().as_ref().map(|own| own.name.clone());
        let stored = Box::pin(deposit(&self.store, own.as_deref())).await;
        // While the cluster refuses backups, those who open the last one must also open its records.
        if stored.is_err() && identity.is_some() {
            *self.store.identity.lock() = identity;
        }
        self.store.job.note(Task::Store, stored.as_ref().map(drop));
        let mut stored = stored?;
        let ended = self.settle(&mut stored, taken, is_early).await;
        self.store.job.note(Task::Upkeep, ended.as_ref().copied());
        ended?;
        let erased = Box::pin(self.eraser.erase(&self.store, &stored.verified, is_early)).await;
        erased.inspect_err(|error| self.store.job.note(Task::Erasure, Err(error)))
    }

    /// Saves the records around a new backup, confirms it, and deletes older ones.
    async fn settle(
        &self,
        stored: &mut Deposited,
        taken: Option<Instant>,
        is_early: bool,
    ) -> Result<(), Error> {
        let (name, verified) = (&stored.name, &stored.verified);
        *self.stored.lock() = Some(Stored {
            name: name.clone(),
            digest: stored.digest,
            manifest: verified.manifest.clone(),
        });
        self.store.follow_succession(&verified.succession);
        let summary = Summary::of(&stored.place, verified);
        self.tell(self.store.host.show(&summary, stored.bytes));
        let log = verified.state.audit().clone();
        let (size, manifest) = (log.size(), verified.manifest.clone());
        let mut new = Last {
            name: name.clone(),
            log,
            taken,
            lacks_material: false,
            is_replaceable: is_early,
        };
        let (kept, mut replaced);
        if self.store.options.every.is_some() {
            // First saves the records for the earlier backup, because the new one may be damaged later.
            let saved = self.follow().await;
            let mut last = self.last.lock().await;
            // If the job knew no earlier backup, it has saved these records for the new one.
            if let Some(resumed) = last.take_if(|last| last.name == new.name) {
                new.log = resumed.log;
            }
            replaced = last.replace(new);
            drop(last);
            replaced.take_if(|replaced| !replaced.is_replaceable || saved.is_err());
            self.tell(saved);
            kept = self.follow().await;
        } else {
            replaced = self.last.lock().await.replace(new);
            kept = self.keep_checkpoint(&manifest).await;
        }
        let request = v1::ConfirmBackupRequest {
            request_id: Vec::new(),
            manifest,
        };
        self.store.client.confirm_backup(request).await?;
        kept?;
        if self.store.options.every.is_none()
            && let Err(error) = self.save_confirmation(stored.sequel.take(), size).await
        {
            self.store.host.dialog().note(&format!(
                "note: the backup is whole, but a restore will miss the records after it: {error}"
            ));
        }
        self.thin_out(name, is_early, replaced).await
    }

    async fn thin_out(
        &self,
        newest: &str,
        is_early: bool,
        replaced: Option<Last>,
    ) -> Result<(), Error> {
        let Some(repository) = self.store.open_in_turn().await? else {
            return Ok(());
        };
        if is_early {
            repository.mark_early(newest)?;
        }
        if let Some(replaced) = replaced {
            repository.delete_early(&replaced.name)?;
        }
        if let Some(count) = self.store.options.keep {
            repository.keep(count.get(), newest, &self.store.trust())?;
        }
        Ok(())
    }

    /// Saves the records up to the confirmation. Without them, a backup would look outdated beside any later checkpoint.
    async fn save_confirmation(&self, sequel: Option<Sequel>, mut next: u64) -> Result<(), Error> {
        let Some(sequel) = sequel else {
            return self.follow().await;
        };
        let (size, signed) = self.store.newest().await?;
        self.keep_checkpoint(&signed.checkpoint).await?;
        if size.saturating_sub(next) > RECORDS_PER_PAGE.into() {
            return Err(BackupError::at("a busy cluster")(
                "use --to, because one file has no room for so many",
            )
            .into());
        }
        let mut later = Vec::new();
        while next < size {
            let entries = page(&self.store.client, next..size).await?;
            next += entries.len() as u64;
            later.extend(pieces_of_entries(entries));
        }
        later.push(signed);
        Ok(sequel.finish(&later)?)
    }

    /// Verifies the last backup of this job as the repository has it now. If that fails, the next backup is due at once.
    pub(super) async fn read_back(&self) -> Result<(), Error> {
        let stored = self.stored.lock().clone();
        let (Some((repository, _)), Some(stored)) = (self.store.open().await?, stored) else {
            return Ok(());
        };
        let name = &stored.name;
        let is_closed =
            self.store.identity.lock().is_none() && !self.store.options.recipients.is_empty();
        let checked = block_in_place(|| {
            if is_closed {
                return Ok(repository.check_unchanged(name, stored.digest)?);
            }
            let backup = repository.read_back(name, &self.store.trust(), &self.store.opener())?;
            if backup.manifest != stored.manifest {
                return Err(BackupError::at(name)("another backup has taken its place").into());
            }
            let mended = self.store.mend_identity_files(&repository)?.join(", ");
            let lost =
                || BackupError::at("the .identity files")(format!("{mended} could not open it"));
            mended
                .is_empty()
                .then_some(())
                .ok_or_else(|| Error::from(lost()))
        });
        let Err(error) = checked else { return Ok(()) };
        self.make_due().await;
        Err(BackupError::at(
            "the newest backup was gone or damaged, and the job takes another. Find out why",
        )(error)
        .into())
    }
}
