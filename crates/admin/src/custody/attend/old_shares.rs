//! Deletes a share that was replaced, and records this, when the newest backup no longer needs it.

use super::{Attendee, View, shares};
use crate::custody::handover::check_destroyed;
use crate::custody::progress;
use crate::custody::share::SharePaths;
use crate::custody::status::named;
use crate::dialog::Topic;
use crate::error::Error;
use crate::text;
use conclave_client::v1::{self, CustodyStatus, OldSet};

const QUESTION: &str =
    "Have you destroyed your copies of these two files, and shall I delete them here?";
/// With these, nobody knows whether each repository has a backup for the new shares.
const DOUBTS: [&str; 4] = ["job_problem", "no_job", "old_shares", "repository_behind"];

impl Attendee<'_> {
    /// Discards each of the custodian's old shares that can go. Returns what is missing.
    pub(super) async fn discard_old_shares(
        &mut self,
        view: &View,
    ) -> Result<Option<String>, Error> {
        let status = &view.status;
        let is_custodian = named(&status.custodians, &self.name).is_some();
        if is_custodian && !self.has_share_of(status) {
            return Ok(None);
        }
        let own: Vec<_> = status
            .old_sets
            .iter()
            .filter(|old| old.kept_by.contains(&self.name))
            .collect();
        for set in own {
            let id = hex::encode(&set.set_id);
            // A custodian who has declined the rekey must not wait for it.
            let waits = self.rekey.is_attended && self.failure.is_none();
            match self.obstacle(set, view).await? {
                Some(missing) if waits => return Ok(Some(missing)),
                Some(missing) => _ = self.left.insert(format!("keep your old share of the set {id}, which waits for {missing}")),
                None if self.questions.answer(&id).is_none() => {
                    // The question may take minutes, so the next look decides again.
                    let terms = self.terms(set, status, &self.recovery().await?);
                    self.questions.ask(Topic::DeleteShare, &id, &terms, QUESTION).await?;
                    return Ok(Some("the cluster to answer".to_owned()));
                }
                None if self.questions.answer(&id) == Some(true) => self.discard(set).await?,
                None => _ = self.left.insert(format!("you still have an old share. To discard it without a question, add --approve {id}")),
            }
        }
        Ok(None)
    }

    /// Completes "waiting for". `None` if the share can go.
    async fn obstacle(&mut self, set: &OldSet, view: &View) -> Result<Option<String>, Error> {
        let is_free = |status: &CustodyStatus| {
            let is_old = status.set_id == view.status.set_id
                && status
                    .old_sets
                    .iter()
                    .any(|old| (&old.set_id, old.abandoned) == (&set.set_id, set.abandoned));
            is_old && (set.abandoned || progress::missing(status).is_none())
        };
        if !is_free(&view.status) {
            return Ok(progress::missing(&view.status));
        }
        if !self.shares.are_plain() {
            return Ok(Some(
                "you to delete it by hand, and to run `conclave custody discard`".to_owned(),
            ));
        }
        // A stranger's word must not cost a share that still counts.
        if let Some(sender) = &mut self.sender {
            let seen = sender
                .meet(
                    view.answers.iter().map(|(node, _)| node.clone()).collect(),
                    |_| false,
                )
                .await?;
            let agreeing = seen.iter().filter(|(node, seen)| {
                seen.as_ref().is_ok_and(|seen| is_free(&seen.status)) && sender.to(node).is_ok()
            });
            if 2 * agreeing.count() <= seen.len() {
                return Ok(Some(
                    "most nodes, of those that you know, to agree that it is old".to_owned(),
                ));
            }
        }
        let faults = self.recovery().await?.backup_faults;
        let is_in_doubt =
            !set.abandoned && faults.iter().any(|fault| DOUBTS.contains(&fault.as_str()));
        Ok(is_in_doubt.then(|| "a backup job without a problem in each repository, unless it is given up: see `conclave status`".to_owned()))
    }

    async fn recovery(&self) -> Result<v1::Recovery, Error> {
        let status = self
            .client
            .cluster_status(v1::ClusterStatusRequest::default());
        Ok(status.await?.recovery.unwrap_or_default())
    }

    fn terms(&self, set: &OldSet, status: &CustodyStatus, recovery: &v1::Recovery) -> String {
        let kept = self.shares.paths_of(&set.set_id);
        let files = if self.is_usual(set) {
            &self.shares.0
        } else {
            &kept
        };
        let (id, share, identity) = (
            hex::encode(&set.set_id),
            files.share.display(),
            files.identity.display(),
        );
        let why = if set.abandoned {
            "is from a rekey that was abandoned. This cluster does not need it.\nIf the cluster was restored, later backups of its predecessor may."
        } else if status.backup_set_id.is_empty() {
            "is replaced. THE CLUSTER KNOWS OF NO BACKUP.\nIf somebody has a copy of a node's disk instead, that copy opens only with it."
        } else {
            "is replaced, and the newest backup does not need it.\nOlder backups open only with it. If somebody keeps copies, such as \
             tapes, have them make a new one first."
        };
        let is_needed = !set.abandoned && !status.backup_set_id.is_empty();
        let cost = if is_needed {
            cost(recovery)
        } else {
            String::new()
        };
        format!("Your share of the set {id} {why}{cost}\n  {share}\n  {identity}")
    }

    /// Deletes the files, and records this. The files go first: the audit log must not say that a share is destroyed while it lies here.
    async fn discard(&mut self, set: &OldSet) -> Result<(), Error> {
        // With --share, the old share may still be in the profile.
        if SharePaths::of_profile(self.context).is_some_and(|own| own.share != self.shares.0.share)
        {
            check_destroyed(self.context, &set.set_id).await?;
        }
        let kept = self.shares.paths_of(&set.set_id);
        let is_here = self.is_usual(set) || kept.share.exists();
        if self.is_usual(set) {
            shares::delete(&self.shares.0)?;
            self.sender = None;
        }
        shares::delete(&kept)?;
        let request = v1::DiscardShareRequest {
            request_id: Vec::new(),
            set_id: set.set_id.clone(),
        };
        self.client.discard_share(request).await?;
        self.report(if is_here {
            "your old share is deleted, and the audit log says so".to_owned()
        } else {
            format!(
                "there was no {}. The audit log has your word that your old share is destroyed",
                kept.share.display()
            )
        });
        Ok(())
    }

    /// Returns whether the share of this set has the usual name, as with a custodian who leaves.
    fn is_usual(&self, set: &OldSet) -> bool {
        self.sender
            .as_ref()
            .is_some_and(|sender| sender.share.set.set_id.as_bytes()[..] == set.set_id)
    }
}

/// Says what the discarding ends, and until when each repository has promised an undo that needs the old share.
fn cost(recovery: &v1::Recovery) -> String {
    let promises = recovery.repositories.iter().filter_map(|repository| {
        // The rekey came before this backup.
        let taken_ms = u64::try_from(repository.backup_at?.seconds).ok()? * 1_000;
        let until = text::time_ms(taken_ms.saturating_add(repository.undo_ms));
        (repository.undo_ms > 0).then(|| {
            format!(
                "\n{} keeps backups for such an undo until {until} at the latest.",
                repository.name
            )
        })
    });
    let promises: String = promises.collect();
    let advice = if promises.is_empty() {
        ""
    } else {
        " To keep this undo, answer no, and attend again later."
    };
    format!(
        "\nOnce too few of these shares are left, NO RESTORE CAN UNDO a mistake from before the rekey: a key that was deactivated, \
         compromised or destroyed, or a data key that was deleted.{promises}{advice}"
    )
}
