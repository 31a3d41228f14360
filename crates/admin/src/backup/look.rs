//! One look at the cluster and the repository. Each task of the job begins with one, and decides only by its [`View`].

use super::admission::{self, Found};
use super::cluster::Cluster;
use super::heartbeat::Task;
use super::identity::ClusterIdentity;
use super::job::Job;
use super::verdict::{Evidence, Verdict};
use super::view::{Cache, View};
use crate::error::Error;
use conclave_backup::{BackupError, Clocks, Erasure, Listing, Repository, RepositoryId};
use conclave_client::v1;
use conclave_core::{PlaceId, Revision, SetId};
use conclave_env::blocking::block_in_place;
use std::fmt::Display;
use std::sync::Arc;

const GONE: &str = "the newest backup was gone or damaged, and the job takes another. Find out why";

impl Job {
    /// Looks, and tells the heartbeat. With `read_again`, verifies the newest backup even if its file seems unchanged.
    pub(super) async fn look(&self, read_again: bool) -> Result<Arc<View>, Error> {
        let mut cache = self.cache.lock().await;
        let view = Box::pin(self.view(&mut cache, read_again))
            .await
            .map(Arc::new);
        self.heartbeat.note(Task::Look, view.as_ref().map(drop));
        let before = std::mem::replace(&mut *self.latest.lock(), view.as_ref().ok().cloned());
        let view = view?;
        self.heartbeat.note_look(v1::RepositoryLook {
            location: view.repository.location().absolute(),
            local: view.id.is_local,
            looked_at: view.cluster.recovery.now,
            manifest: (view.newest.iter())
                .map(|newest| &*newest.manifest)
                .collect(),
            undo_ms: self.options.undo_ms(),
        });
        if before.is_none_or(|before| self.needs_upkeep(&before, &view)) {
            self.changed.notify_one();
        }
        Ok(view)
    }

    /// Verifies the newest backup and the records after it, as the repository has them now.
    pub(super) async fn read_back(&self) -> Result<(), Error> {
        let view = self.look(true).await?;
        let can_open = view.identity.text().is_some() || self.options.recipients.is_empty();
        let Some((newest, name)) = view
            .newest
            .as_ref()
            .zip(view.listing.newest())
            .filter(|_| can_open)
        else {
            return Ok(());
        };
        let (at, log) = ((&view.listing, name), newest.log.clone());
        if let Err(why) = block_in_place(|| {
            (view.repository).verify_records(at, log, &self.trust(), &view.identity)
        }) {
            // A new backup has all records.
            self.note_loss(why);
        }
        Ok(())
    }

    /// For a job without the turn: only finds out whether it could take over.
    pub(super) async fn stand_by(&self) -> Result<(), Error> {
        let mut cache = self.cache.lock().await;
        (cache.newest, *self.latest.lock()) = (None, None);
        self.heartbeat.stand_by();
        let found = self.find_repository(&mut cache).await.map(drop);
        self.heartbeat.note(Task::Look, found.as_ref().copied());
        found
    }

    /// Returns the destructions that the repository should have lost by now.
    pub(super) fn erasure<'a>(&self, view: &'a View) -> Option<Erasure<'a>> {
        let grace = (view.now, self.options.grace_ms()?);
        let erased = view.planned().map_or(0, |planned| planned.erased_revision);
        (view.newest.as_ref()?.destroyed).due(grace, Revision(erased), &view.listing)
    }

    async fn view(&self, cache: &mut Cache, read_again: bool) -> Result<View, Error> {
        let (cluster, mut repository, listing, id) = self.find_repository(cache).await?;
        let refused = BackupError::at(repository.location().clone());
        let needs_owner = |newest| {
            admission::needs_owner(&listing, newest, &cluster, &self.options).map_err(&refused)
        };
        needs_owner(None)?;
        // Once a repository is encrypted, no command adds a backup in clear.
        let is_encrypted =
            self.options.encrypt || listing.has_identity_files() || cache.identity.is_some();
        let own = if is_encrypted {
            Some(self.identity(cache, &cluster).await?)
        } else {
            None
        };
        repository = match &own {
            Some(own) => (repository.encrypting(&own.recipients_with(&self.options.recipients)))
                .readable_by_all(),
            None => repository.encrypting(&self.options.recipients),
        };
        let evidence = Evidence {
            repository: &repository,
            listing: &listing,
            identity: &cache.opener,
            known: cache.newest.as_ref(),
            read_again,
        };
        let verdict = self.judge_newest(evidence, &cluster).await;
        let verdict = verdict.with_segments(&mut cache.scrub, (&repository, &listing), read_again);
        let other = verdict.other_history();
        if let (true, Some(incarnation)) = (needs_owner(other)?, cluster.incarnation()) {
            block_in_place(|| repository.take_over(&listing, incarnation, other.is_some()))?;
        }
        // The custodians get an identity before anything is encrypted to it.
        let mend = |own: &Arc<ClusterIdentity>| {
            repository.mend_identity_files(&listing, &own.identity, &own.custodians)
        };
        let mended = block_in_place(|| own.as_ref().map(mend).transpose())?;
        let expected = Expected::of(cache, &cluster, id.id);
        if let Some(why) =
            expected.and_then(|expected| expected.loss(&verdict, &mended.unwrap_or_default()))
        {
            self.note_loss(why);
        }
        cache.newest = if let Verdict::Good(newest) = verdict {
            Some(newest)
        } else {
            None
        };
        let recorded = cluster
            .now()
            .or(cache.newest.as_ref().map(|newest| newest.backup.time));
        Ok(View {
            now: Clocks {
                cluster: recorded.unwrap_or_default(),
                machine: self.host.now(),
            },
            identity: cache.opener.clone(),
            newest: cache.newest.clone(),
            is_other_history: other.is_some(),
            cluster,
            listing,
            id,
            repository,
        })
    }

    /// Lists the repository. Makes it only if none should be here.
    async fn find_repository(
        &self,
        cache: &mut Cache,
    ) -> Result<(Cluster, Repository, Listing, RepositoryId), Error> {
        let repository = self
            .repository
            .clone()
            .expect("only a job with a repository looks");
        self.find_first_key().await?;
        let (cluster, trust) = (Cluster::ask(&self.client).await?, self.trust());
        let _waiting = self.heartbeat.wait_for_repository();
        let (listing, id) = block_in_place(|| {
            let with_id = |listing| repository.identify(&listing).map(|id| (listing, id));
            let listed = repository.list_if_there(&trust)?.map(with_id).transpose()?;
            let found = Found {
                machine: &self.host.name(),
                location: &repository.location().absolute(),
                repository: listed.as_ref(),
                earlier: cache.repository,
            };
            let needs_marker = admission::needs_marker(&found, &cluster, &self.options);
            match (
                needs_marker.map_err(BackupError::at(repository.location()))?,
                listed,
            ) {
                (false, Some(listed)) => Ok(listed),
                _ => repository
                    .init(&trust)
                    .and_then(|()| with_id(repository.list(&trust)?)),
            }
        })?;
        if cache.repository.replace(id.id) != Some(id.id) {
            cache.newest = None;
        }
        self.heartbeat.note_repository(&id);
        Ok((cluster, repository, listing, id))
    }

    /// Fetches the identity again after a rekey, so that a former custodian opens no new backup.
    async fn identity(
        &self,
        cache: &mut Cache,
        cluster: &Cluster,
    ) -> Result<Arc<ClusterIdentity>, Error> {
        if let Some(known) = (cache.identity.clone()).filter(|known| Some(known.set) == cluster.set)
        {
            return Ok(known);
        }
        let fetched = Arc::new(ClusterIdentity::fetch(&self.client).await?);
        cache.opener = fetched.identity.clone().with(&cache.opener);
        Ok(Arc::clone(cache.identity.insert(fetched)))
    }

    fn note_loss(&self, why: impl Display) {
        let error = Error::from(BackupError::at(GONE)(why));
        self.heartbeat.note_loss(&error);
        self.host.dialog().report_failure(&error);
    }

    fn needs_upkeep(&self, before: &View, now: &View) -> bool {
        let state = |view: &View| {
            let files = view
                .listing
                .backups()
                .map(|backup| view.listing.file(backup.name).cloned());
            (
                files.collect::<Vec<_>>(),
                self.erasure(view).map(Erasure::through),
            )
        };
        state(before) != state(now)
    }
}

/// A backup for the present shares that some job has seen in the repository before.
#[derive(Clone, Copy)]
struct Expected {
    index: u64,
}

impl Expected {
    fn of(cache: &Cache, cluster: &Cluster, id: PlaceId) -> Option<Self> {
        let own =
            (cache.newest.as_ref()).map(|newest| (newest.backup.index.0, Some(newest.backup.set)));
        let planned = cluster.planned(id);
        let planned = planned.map(|planned| {
            (
                planned.backup_index,
                SetId::from_slice(&planned.backup_set_id),
            )
        });
        let (index, set) = own.or(planned)?;
        (set.is_some() && set == cluster.set).then_some(Self { index })
    }

    /// Returns what has happened to that backup. `mended` are the custodians whose `.identity` file was missing or wrong.
    fn loss(self, verdict: &Verdict, mended: &[String]) -> Option<String> {
        match verdict {
            Verdict::Bad(error) => Some(error.to_string()),
            Verdict::OtherHistory(_) => {
                Some("another incarnation of the cluster has written a newer file".to_owned())
            }
            Verdict::Empty => Some("the repository has no backup".to_owned()),
            Verdict::Good(newest) if newest.backup.index.0 < self.index => {
                Some(format!("{} is an older one", newest.name))
            }
            Verdict::Good(_) if !mended.is_empty() => Some(format!(
                "the .identity files: {} could not open it",
                mended.join(", ")
            )),
            Verdict::Good(_) | Verdict::Unknown => None,
        }
    }
}
