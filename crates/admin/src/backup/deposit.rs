//! Fetches one backup from the cluster, stores it in a repository or a file, and confirms it.

use super::heartbeat::Task;
use super::job::Job;
use super::newest::Newest;
use super::schedule::Kind;
use super::summary::Summary;
use super::view::View;
use crate::audit::log::page;
use crate::error::Error;
use crate::limits::{BACKUP_ATTEMPTS_MAX, RECORDS_PER_PAGE};
use crate::text::printable;
use conclave_backup::{BackupError, BackupName, Deposit, Deposited, Sequel, pieces_of_entries};
use conclave_client::v1;
use conclave_env::blocking::block_in_place;
use std::sync::Arc;

impl Job {
    /// Stores a new backup in the repository. The next look finds it verified.
    pub(super) async fn deposit(&self, view: &View, kind: Kind) -> Result<Arc<Newest>, Error> {
        let (trust, records_min) = (self.trust(), view.cluster.audit_size);
        // The job deletes a part only when it has read all backups, so it must be able to open them.
        let can_open = view.identity.text().is_some() || self.options.recipients.is_empty();
        let writes_parts = can_open && view.cluster.plans_repositories();
        let suspects = self.cache.lock().await.scrub.bad.clone();
        let begin = || {
            let listing = view.repository.list(&trust)?;
            if !listing.has_marker() {
                return Err(BackupError::at(&view.id.name)("the repository is gone"));
            }
            let mut deposit = Deposit::in_repository(
                (&view.repository, listing),
                &trust,
                records_min,
                writes_parts,
            )?;
            deposit.check_segments(&suspects);
            Ok(deposit)
        };
        let stored = self.receive(begin, view.destination()).await;
        self.heartbeat.note(Task::Store, stored.as_ref().map(drop));
        let stored = stored?;
        if kind == Kind::Early {
            // Without its marker, the backup counts as a regular one.
            self.tell(block_in_place(|| {
                Ok(view.repository.mark_early(&stored.name)?)
            }));
        }
        let problem = stored
            .problems
            .first()
            .map(BackupError::at("a shared file cannot be read"));
        let problem = problem.map(Error::from);
        self.heartbeat
            .note(Task::SharedFiles, problem.as_ref().map_or(Ok(()), Err));
        problem.inspect(|problem| self.host.dialog().warn(&problem.to_string()));
        let newest = Arc::new(Newest::stored(&stored));
        self.cache.lock().await.newest = Some(Arc::clone(&newest));
        self.show(&stored);
        self.check_readers(view);
        Ok(newest)
    }

    /// A job on a replaced machine may lack the options of the others.
    fn check_readers(&self, view: &View) {
        let is_exposed = |before: BackupName<'_>| view.repository.drops_encryption(before.name);
        if block_in_place(|| view.listing.newest().is_some_and(is_exposed)) {
            let warning = "this backup is in clear, and the one before it was encrypted. Add --encrypt, or its --recipient";
            self.host.dialog().warn(warning);
        }
        let dropped =
            |before: BackupName<'_>| view.repository.dropped_readers(before.name, &view.identity);
        for reader in block_in_place(|| view.listing.newest().map(dropped)).unwrap_or_default() {
            let reader = printable(&reader);
            (self.host.dialog()).warn(&format!(
                "the backup before this one was also encrypted to {reader}. To keep this reader, give each job --recipient"
            ));
        }
    }

    /// Stores a new backup in a single file, with the records up to its confirmation.
    pub(super) async fn deposit_file(&self, path: &str) -> Result<(), Error> {
        let whole = std::path::absolute(path).unwrap_or_else(|_| path.into());
        let destination = v1::BackupDestination {
            name: format!("{}:{}", self.host.name(), whole.display()),
            ..Default::default()
        };
        let trust = self.trust();
        let begin = || Deposit::as_file(path, &self.options.recipients, &trust);
        let stored = self.receive(begin, destination).await?;
        self.show(&stored);
        let manifest = &stored.verified.manifest;
        let kept = self.keep_checkpoint(Some(manifest)).await;
        self.confirm(manifest).await.and(kept)?;
        if let Some(sequel) = stored.sequel {
            self.excuse(
                self.continue_file(sequel, stored.verified.state.audit().size())
                    .await,
            );
        }
        Ok(())
    }

    pub(super) async fn confirm(&self, manifest: &str) -> Result<(), Error> {
        let request = v1::ConfirmBackupRequest {
            request_id: Vec::new(),
            manifest: manifest.to_owned(),
        };
        Ok(self.client.confirm_backup(request).await.map(drop)?)
    }

    /// A single backup is worth having without the records after it. Saving them needs the permission `audit`.
    pub(super) fn excuse(&self, saved: Result<(), Error>) {
        if let Err(error) = saved {
            let note = format!(
                "note: the backup is whole, but a restore will miss the records after it: {error}"
            );
            self.host.dialog().note(&note);
        }
    }

    async fn receive<'a>(
        &self,
        begin: impl Fn() -> Result<Deposit<'a>, BackupError>,
        destination: v1::BackupDestination,
    ) -> Result<Deposited, Error> {
        let (mut held_max, mut attempts) = (u64::MAX, 0);
        loop {
            let mut deposit = block_in_place(&begin)?;
            let request = v1::TakeBackupRequest {
                request_id: Vec::new(),
                segments_held: deposit.segments_held().min(held_max),
                destination: Some(destination.clone()),
            };
            let mut pieces = self.client.take_backup(request).await?;
            let received = async {
                while let Some(piece) = pieces.next().await? {
                    deposit.push(piece)?;
                }
                Ok(())
            };
            attempts += 1;
            match received.await {
                Ok(()) => return Ok(block_in_place(|| deposit.finish())?),
                Err(error) if attempts == BACKUP_ATTEMPTS_MAX => return Err(error),
                Err(Error::Backup(BackupError::SegmentMissing(number))) => held_max = number,
                Err(Error::Client(error)) => {
                    (self.host.dialog()).note(&format!("note: the backup begins again: {error}"));
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn show(&self, stored: &Deposited) {
        self.follow_succession(&stored.verified.succession);
        self.tell(
            self.host
                .show(&Summary::of(&stored.place, &stored.verified), stored.bytes),
        );
    }

    /// Adds the records up to the confirmation. Without them, the backup would look outdated beside any later checkpoint.
    async fn continue_file(&self, sequel: Sequel, mut next: u64) -> Result<(), Error> {
        let (size, signed) = self.log_end().await?;
        self.keep_checkpoint(Some(&signed.checkpoint)).await?;
        if size.saturating_sub(next) > RECORDS_PER_PAGE.into() {
            let remedy = "use --to, because one file has no room for so many";
            return Err(BackupError::at("a busy cluster")(remedy).into());
        }
        let mut later = Vec::new();
        while next < size {
            let entries = page(&self.client, next..size).await?;
            next += entries.len() as u64;
            later.extend(pieces_of_entries(entries));
        }
        later.push(signed);
        Ok(sequel.finish(&later)?)
    }
}
