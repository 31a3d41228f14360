//! [`Job`]: what the tasks of a backup job share. All of it can be found again, so a restart or another job loses nothing.

use super::checkpoint;
use super::heartbeat::Heartbeat;
use super::host::Host;
use super::options::Options;
use super::view::{Cache, View};
use crate::audit::log::{self, ask_for_root};
use crate::error::Error;
use conclave_backup::storage::Location;
use conclave_backup::{BackupError, Repository, Trust};
use conclave_client::{Client, v1};
use conclave_env::Entropy;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Notify;

pub(super) struct Job {
    pub(super) options: Options,
    pub(super) host: Arc<dyn Host>,
    pub(super) client: Client,
    pub(super) heartbeat: Heartbeat,
    /// `None` for a single file.
    pub(super) repository: Option<Repository>,
    /// Held during a look, so that looks are in order.
    pub(super) cache: tokio::sync::Mutex<Cache>,
    /// `None` if the last look has failed.
    pub(super) latest: Mutex<Option<Arc<View>>>,
    /// Wakes the upkeep.
    pub(super) changed: Notify,
    /// Follows the succession, so a retired key never counts again.
    trust: Mutex<Trust>,
    /// Held while the file of `--checkpoint-out` is replaced, so that it never goes back.
    checkpoint: tokio::sync::Mutex<()>,
}

impl Job {
    pub(super) async fn new(
        options: Options,
        host: Arc<dyn Host>,
        client: Client,
        entropy: &dyn Entropy,
    ) -> Result<Self, Error> {
        let open = |text: &String| {
            let location = Location::parse_for_writing(text)?;
            let storage = host.storage(&location).map_err(BackupError::at(text))?;
            Ok::<_, BackupError>(Repository::new(location, storage))
        };
        let repository = options.to.as_ref().map(open).transpose()?;
        let trust = match &options.verifier_key {
            Some(key) => Trust::new(key)?,
            None => ask_for_root(&client).await?.1,
        };
        Ok(Self {
            heartbeat: Heartbeat::new(&options, host.name(), entropy),
            options,
            host,
            client,
            repository,
            cache: Cache::default().into(),
            latest: None.into(),
            changed: Notify::new(),
            trust: trust.into(),
            checkpoint: ().into(),
        })
    }

    pub(super) fn trust(&self) -> Trust {
        self.trust.lock().clone()
    }

    pub(super) fn follow_succession(&self, succession: &str) {
        self.trust.lock().follow(succession);
    }

    /// Learns the cluster's first key from the succession, if the job was given a later key. The files of a repository are named after it.
    pub(super) async fn find_first_key(&self) -> Result<(), Error> {
        if self.options.verifier_key.is_none() || self.trust().keys().is_succession() {
            return Ok(());
        }
        // The caller may lack the permission `audit`.
        let named = ask_for_root(&self.client).await;
        if named.is_ok_and(|(_, trust)| trust.keys().first() != trust.keys().newest()) {
            self.log_end().await?;
        }
        Ok(())
    }

    /// Returns the size of the audit log, and the piece with its newest checkpoint.
    pub(super) async fn log_end(&self) -> Result<(u64, v1::BackupPiece), Error> {
        let proofs = log::newest(&self.client).await?;
        self.follow_succession(&proofs.succession);
        let piece = v1::BackupPiece {
            checkpoint: proofs.checkpoint,
            succession: proofs.succession,
            ..Default::default()
        };
        Ok((proofs.size, piece))
    }

    /// Puts a checkpoint into the file of `--checkpoint-out`: the given one, or else the newest.
    pub(super) async fn keep_checkpoint(&self, given: Option<&str>) -> Result<(), Error> {
        let Some(path) = &self.options.checkpoint_out else {
            return Ok(());
        };
        let _in_order = self.checkpoint.lock().await;
        let new = match given {
            Some(given) => given.to_owned(),
            None => self.log_end().await?.1.checkpoint,
        };
        checkpoint::keep(path, &self.client, &self.trust(), &new, self.host.dialog()).await
    }

    /// Prints a failure. No failure ends a schedule: it must go on keeping checkpoints.
    pub(super) fn tell<T>(&self, ended: Result<T, Error>) -> Option<T> {
        ended
            .inspect_err(|error| self.host.dialog().report_failure(error))
            .ok()
    }
}
