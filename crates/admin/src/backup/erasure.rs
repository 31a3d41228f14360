//! Erases destroyed key material from the older backups of a repository.

use super::job::Task;
use super::store::{Store, destination};
use crate::error::Error;
use crate::text::time_ms;
use conclave_backup::{BackupError, Erasure, Opening, Pass, Verified};
use conclave_client::v1;
use conclave_core::places::Leftover;
use conclave_core::{Feature, PlaceId, Revision, TimeMs};
use parking_lot::Mutex;
use std::time::{Duration, UNIX_EPOCH};
use tokio::task::block_in_place;

/// Remembers its last pass, so that it reads the repository again only when more can be erased.
#[derive(Default)]
pub(super) struct Eraser {
    erased: Mutex<Option<Erased>>,
}

/// The last pass over a repository.
struct Erased {
    repository: PlaceId,
    through: Revision,
    /// Whether all backups from before these destructions had expired. The cluster then needs the keys no longer.
    has_expired: bool,
    /// When another pass may erase more. `None` if nothing is left.
    again_at: Option<TimeMs>,
}

impl Eraser {
    pub(super) fn forget(&self) {
        *self.erased.lock() = None;
    }

    /// Erases, in one pass, the material of all destructions whose grace period is over. An early backup leaves the leftovers alone.
    pub(super) async fn erase(
        &self,
        store: &Store,
        newest: &Verified,
        is_early: bool,
    ) -> Result<(), Error> {
        let (grace, job) = (store.options.erase_after, &store.job);
        let grace_ms = grace.and_then(|grace| grace.as_millis().try_into().ok());
        if grace_ms.is_some() && !newest.state.has(Feature::BackupJobs) {
            return Err(Error::NothingDone {
                problem: "the backup is stored, but --erase-after needs feature level 4".to_owned(),
                remedy: "run `conclave cluster level --raise`",
            });
        }
        let erasure = grace_ms.and_then(|grace_ms| Erasure::after(newest, grace_ms));
        let Some(erasure) = erasure else {
            return Ok(());
        };
        let Some((repository, survey)) = store.open().await? else {
            return Ok(());
        };
        let (now, through) = (newest.state.time(), erasure.through());
        let oldest = block_in_place(|| repository.oldest_records(&store.trust()))?;
        let has_expired = erasure.is_before(oldest);
        let is_done = |erased: &Erased| {
            (erased.repository, erased.through, erased.has_expired)
                == (survey.id, through, has_expired)
                && erased.again_at.is_none_or(|at| is_early || now < at)
        };
        if self.erased.lock().as_ref().is_some_and(is_done) {
            return Ok(());
        }
        let opening = Opening {
            trust: &store.trust(),
            identity: &store.opener(),
            recipients: &store.options.recipients,
        };
        let pass = || Pass::over(&repository, &erasure, opening, &|| job.may_work());
        let pass = block_in_place(pass)?;
        let left = pass.leftovers();
        let request = v1::ConfirmBackupErasureRequest {
            request_id: Vec::new(),
            repository: Some(destination(&survey)),
            through_revision: through.0,
            leftovers: left.iter().map(leftover).collect(),
            oldest_backup_records: oldest,
        };
        store.client.confirm_backup_erasure(request).await?;
        *self.erased.lock() = Some(Erased {
            repository: survey.id,
            through,
            has_expired,
            again_at: left
                .iter()
                .map(|leftover| leftover.locked_until.unwrap_or(now))
                .min(),
        });
        store.host.dialog().note(&describe(&pass, &left));
        let problems = pass.problems.first().map(|first| {
            let count = pass.problems.len();
            let what = format!("{count} backup(s) may still have destroyed key material");
            Error::from(BackupError::at(what)(first))
        });
        job.note(Task::Erasure, problems.as_ref().map_or(Ok(()), Err));
        problems.map_or(Ok(()), Err)
    }
}

fn leftover(left: &Leftover) -> v1::BackupLeftover {
    let time = |time: TimeMs| (UNIX_EPOCH + Duration::from_millis(time.0)).into();
    v1::BackupLeftover {
        first_revision: left.first.0,
        last_revision: left.last.0,
        locked_until: left.locked_until.map(time),
    }
}

fn describe(pass: &Pass, left: &[Leftover]) -> String {
    let mut text = format!(
        "erased destroyed key material from {} backup(s)",
        pass.rewritten
    );
    if pass.deleted > 0 {
        text = format!(
            "{text}, and deleted {} old version(s) of backups",
            pass.deleted
        );
    }
    let locks = left.iter().filter_map(|leftover| leftover.locked_until);
    if let Some(until) = locks.max() {
        let until = time_ms(until.0);
        text = format!("{text}. The store locks versions that still have it until {until}");
    }
    text
}
