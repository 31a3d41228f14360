//! [`Store`]: the repository of a backup job, with the keys that verify it and the identity that opens it.

use super::host::Host;
use super::identity::ClusterIdentity;
use super::job::Job;
use super::options::Options;
use crate::audit::log::{self, ask_for_root};
use crate::error::Error;
use conclave_backup::{BackupError, Identity, Repository, Survey, Trust};
use conclave_client::{Client, v1};
use conclave_core::{PlaceId, SetId};
use conclave_env::Entropy;
use parking_lot::Mutex;
use std::sync::Arc;

const FOREIGN: &str = "this place has backups of another cluster, and none of this one: name a folder of its own, or move them away";

pub(super) struct Store {
    pub(super) options: Options,
    pub(super) host: Arc<dyn Host>,
    pub(super) client: Client,
    pub(super) job: Job,
    /// Follows the succession, so a retired key never counts again.
    trust: Mutex<Trust>,
    /// `None` unless the repository is encrypted for the custodians.
    pub(super) identity: Mutex<Option<Arc<ClusterIdentity>>>,
    /// The last set of shares whose custodians have got their `.identity` files in a repository.
    announced: Mutex<Option<(SetId, PlaceId)>>,
}

impl Store {
    pub(super) async fn new(
        options: Options,
        host: Arc<dyn Host>,
        client: Client,
        entropy: &dyn Entropy,
    ) -> Result<Self, Error> {
        let trust = match &options.verifier_key {
            Some(key) => Trust::new(key)?,
            None => ask_for_root(&client).await?.1,
        };
        Ok(Self {
            job: Job::new(&options, host.name(), entropy),
            options,
            host,
            client,
            trust: trust.into(),
            identity: None.into(),
            announced: None.into(),
        })
    }

    pub(super) fn trust(&self) -> Trust {
        self.trust.lock().clone()
    }

    pub(super) fn follow_succession(&self, succession: &str) {
        self.trust.lock().follow(succession);
    }

    /// Returns the size of the log, and the piece with its newest checkpoint.
    pub(super) async fn newest(&self) -> Result<(u64, v1::BackupPiece), Error> {
        let proofs = log::newest(&self.client).await?;
        self.follow_succession(&proofs.succession);
        let piece = v1::BackupPiece {
            checkpoint: proofs.checkpoint,
            succession: proofs.succession,
            ..Default::default()
        };
        Ok((proofs.size, piece))
    }

    pub(super) fn survey(&self, location: &str) -> Result<Survey, Error> {
        let (options, host) = (&self.options, &self.host);
        self.job.survey(|| {
            let marks = options.take_turns || options.erase_after.is_some();
            let survey = host
                .repository(location, &[])?
                .survey(&self.trust(), marks)?;
            if survey.is_foreign && options.take_turns {
                return Err(BackupError::at(location)(FOREIGN).into());
            }
            Ok(survey)
        })
    }

    /// Looks at the repository, and learns whether and how its files are encrypted. `None` for a single file.
    pub(super) async fn open(&self) -> Result<Option<(Repository, Survey)>, Error> {
        let (options, host) = (&self.options, &self.host);
        let Some(location) = &options.to else {
            return Ok(None);
        };
        let survey = self.survey(location)?;
        // Once a repository is encrypted, no command adds a backup in clear.
        if !(options.encrypt || survey.has_identity_files) {
            let repository = host.repository(location, &options.recipients)?;
            return Ok(Some((repository, survey)));
        }
        let identity = self.identity().await?;
        let recipients = identity.recipients_with(&options.recipients);
        let repository = host.repository(location, &recipients)?.readable_by_all();
        // The custodians get an identity before anything is encrypted to it.
        let both = Some((identity.set, survey.id));
        if *self.announced.lock() != both {
            repository.mend_identity_files(
                &self.trust(),
                &identity.identity,
                &identity.custodians,
            )?;
            *self.announced.lock() = both;
        }
        Ok(Some((repository, survey)))
    }

    /// Like [`Self::open`], but `None` also while another job has the turn.
    pub(super) async fn open_in_turn(&self) -> Result<Option<Repository>, Error> {
        let opened = self.open().await?.filter(|_| self.job.may_work());
        Ok(opened.map(|(repository, _)| repository))
    }

    /// Forgets the identity of an earlier set of shares, so that a former custodian opens no new backup.
    pub(super) async fn refresh_identity(&self) -> Result<(), Error> {
        let known = self.identity.lock().clone();
        if let Some(known) = known
            && !known.is_current(&self.client).await?
        {
            *self.identity.lock() = None;
            self.identity().await?;
        }
        Ok(())
    }

    /// Writes the custodians' `.identity` files. Returns the custodians whose files were missing or wrong.
    pub(super) fn mend_identity_files(
        &self,
        repository: &Repository,
    ) -> Result<Vec<String>, Error> {
        let Some(known) = self.identity.lock().clone() else {
            return Ok(Vec::new());
        };
        Ok(repository.mend_identity_files(&self.trust(), &known.identity, &known.custodians)?)
    }

    async fn identity(&self) -> Result<Arc<ClusterIdentity>, Error> {
        let known = self.identity.lock().clone();
        let identity = match known {
            Some(known) => known,
            None => Arc::new(ClusterIdentity::fetch(&self.client).await?),
        };
        Ok(self.identity.lock().insert(identity).clone())
    }

    /// Returns the identity that opens the backups. It is empty unless they are encrypted for the custodians.
    pub(super) fn opener(&self) -> Identity {
        let known = self.identity.lock();
        known
            .as_ref()
            .map(|known| known.identity.clone())
            .unwrap_or_default()
    }
}

pub(super) fn destination(survey: &Survey) -> v1::BackupDestination {
    v1::BackupDestination {
        name: survey.name.clone(),
        repository_id: survey.id.0.into(),
        has_older_backups: survey.newest.is_some(),
    }
}
