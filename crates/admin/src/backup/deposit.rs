//! Fetches one backup from the cluster, and stores it in a repository or a file.

use super::store::{Store, destination};
use crate::audit::log::ask_for_root;
use crate::error::Error;
use crate::limits::{BACKUP_ATTEMPTS_MAX, LATER_INCARNATION_INDEXES_MIN};
use conclave_backup::{BackupError, Deposit, Deposited, Repository, Survey};
use conclave_client::v1;
use tokio::task::block_in_place;

const OVERTAKEN: &str = "a cluster that was restored from this one has written a backup here, so this job writes none. Stop the old nodes, \
    or give each cluster its own place";

/// Stores a new backup. `own` is the name of the last one that this job has stored.
pub(super) async fn deposit(store: &Store, own: Option<&str>) -> Result<Deposited, Error> {
    find_first_key(store).await?;
    store.refresh_identity().await?;
    let Some((repository, survey)) = store.open().await? else {
        let path = store.options.out.as_deref().unwrap_or_default();
        let whole = std::path::absolute(path).unwrap_or_else(|_| path.into());
        let destination = v1::BackupDestination {
            name: format!("{}:{}", store.host.name(), whole.display()),
            ..Default::default()
        };
        let trust = store.trust();
        let begin = || Deposit::as_file(path, &store.options.recipients, &trust);
        return receive(store, begin, destination).await;
    };
    check_not_overtaken(store, &repository, &survey, own).await?;
    let trust = store.trust();
    let begin = || Deposit::in_repository(&repository, &trust);
    let stored = receive(store, begin, destination(&survey)).await?;
    // The shares may have changed meanwhile.
    store.refresh_identity().await?;
    store.mend_identity_files(&repository)?;
    Ok(stored)
}

async fn receive<'a>(
    store: &Store,
    begin: impl Fn() -> Result<Deposit<'a>, BackupError>,
    destination: v1::BackupDestination,
) -> Result<Deposited, Error> {
    let (mut held_max, mut attempts) = (u64::MAX, 0);
    loop {
        let mut deposit = begin()?;
        let request = v1::TakeBackupRequest {
            request_id: Vec::new(),
            segments_held: deposit.segments_held().min(held_max),
            destination: Some(destination.clone()),
        };
        let mut pieces = store.client.take_backup(request).await?;
        let received = async {
            while let Some(piece) = pieces.next().await? {
                deposit.push(piece)?;
            }
            Ok(())
        };
        attempts += 1;
        match received.await {
            Ok(()) => return Ok(deposit.finish()?),
            Err(error) if attempts == BACKUP_ATTEMPTS_MAX => return Err(error),
            Err(Error::Backup(BackupError::SegmentMissing(number))) => held_max = number,
            Err(Error::Client(error)) => store
                .host
                .dialog()
                .note(&format!("note: the backup begins again: {error}")),
            Err(error) => return Err(error),
        }
    }
}

/// Learns the cluster's first key from the succession, if the job was given a later key. The files of a repository are named after it.
async fn find_first_key(store: &Store) -> Result<(), Error> {
    let is_one_key = store.options.verifier_key.is_some() && !store.trust().keys().is_succession();
    if store.options.to.is_none() || !is_one_key {
        return Ok(());
    }
    // The caller may lack the permission `audit`.
    let named = ask_for_root(&store.client).await;
    if named.is_ok_and(|(_, trust)| trust.keys().first() != trust.keys().newest()) {
        store.newest().await?;
    }
    Ok(())
}

/// Fails if the newest backup is from a later incarnation. Its repository must not get the backups of nodes that came back.
async fn check_not_overtaken(
    store: &Store,
    repository: &Repository,
    survey: &Survey,
    own: Option<&str>,
) -> Result<(), Error> {
    let other = survey.newest.as_deref().filter(|name| own != Some(name));
    let Some(other) = other.filter(|_| store.options.take_turns) else {
        return Ok(());
    };
    let status = v1::ClusterStatusRequest::default();
    let applied = store.client.cluster_status(status).await?.applied_index;
    let read = block_in_place(|| repository.read_back(other, &store.trust(), &store.opener()));
    if read
        .is_ok_and(|backup| backup.index.0 > applied.saturating_add(LATER_INCARNATION_INDEXES_MIN))
    {
        return Err(BackupError::at(&survey.name)(OVERTAKEN).into());
    }
    Ok(())
}
