//! [`Upkeep`]: deletes what has expired, erases destroyed material, and tells the cluster what the last look has shown.

use super::heartbeat::Task;
use super::job::Job;
use super::newest::Newest;
use super::records::Records;
use super::view::View;
use crate::error::Error;
use crate::limits::{ERASURE_REPORTS_APART_MAX, UPKEEP_ROUNDS_MAX};
use crate::text::time_ms;
use conclave_backup::reconcile::{Done, Findings, Goal, Opening, Plan, Retention, Seen};
use conclave_backup::{BackupError, Erasure};
use conclave_client::v1;
use conclave_core::Revision;
use conclave_core::places::Leftover;
use conclave_env::blocking::block_in_place;
use prost_types::Timestamp;
use std::num::NonZeroUsize;
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::Instant;

const RETURNED: &str =
    "a file with destroyed key material has come back, and the job erases it again. Find out why";

#[derive(Default)]
pub(super) struct Upkeep {
    findings: Findings,
    /// Each report is an audit record, so the job repeats none without a reason.
    reported: Option<Reported>,
}

/// What a look shows of destroyed material.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Outcome {
    through: Revision,
    left: Vec<Leftover>,
    is_unknown: bool,
    is_erasing: bool,
    /// Whether all backups from before these destructions have expired. The cluster then needs the keys no longer.
    has_expired: bool,
}

struct Reported {
    outcome: Outcome,
    oldest_records: u64,
    observed_at: Option<Timestamp>,
    at: Instant,
}

impl Upkeep {
    /// Looks, plans and acts, until a look leaves nothing to do. Fails if it leaves a file that should be gone or erased.
    pub(super) async fn pass(&mut self, job: &Job, records: &Records) -> Result<(), Error> {
        if (self.reported.as_ref())
            .is_some_and(|last| last.at.elapsed() > ERASURE_REPORTS_APART_MAX)
        {
            // An etag can miss a change.
            *self = Self::default();
        }
        let mut done = Done::default();
        for round in 1..=UPKEEP_ROUNDS_MAX {
            let view = job.look(false).await?;
            let Some(newest) = &view.newest else { break };
            check_level(job, newest)?;
            let (erasure, erases) = (job.erasure(&view), self.has_to_report(job, &view));
            let seen = block_in_place(|| Seen::of(&view.repository, view.listing.clone(), erases));
            if round == 1 {
                self.findings.begin_pass(&seen);
            }
            let saved = records.seen.lock().clone();
            let is_uneventful = |range| saved.is_uneventful(range);
            let goal = Goal {
                newest: &newest.name,
                retention: Retention {
                    keep: job.options.keep.map(NonZeroUsize::get),
                    // A backup by hand must not end what the schedule has promised.
                    undo_ms: (job.options.undo_ms())
                        .max(view.planned().map_or(0, |planned| planned.undo_ms)),
                    is_uneventful: &is_uneventful,
                },
                erasure,
                grace_ms: job.options.grace_ms(),
                now: view.now,
            };
            let plan = Plan::of(&seen, &self.findings, &goal);
            let outcome = Outcome::of(&plan, &goal);
            if plan.actions.is_empty() || round == UPKEEP_ROUNDS_MAX {
                let is_news = erases
                    && self
                        .report(job, &view, outcome.clone(), plan.oldest_records)
                        .await?;
                describe(job, &done, &outcome, is_news);
                return problems(&plan);
            }
            if self.is_contradicted_by(&view, &plan, &outcome) {
                job.heartbeat.note(
                    Task::Upkeep,
                    Err(&BackupError::at(&view.id.name)(RETURNED).into()),
                );
                self.report(job, &view, outcome, plan.oldest_records)
                    .await?;
            }
            let opening = Opening {
                repository: &view.repository,
                trust: &job.trust(),
                identity: &view.identity,
                recipients: &job.options.recipients,
            };
            for action in &plan.actions {
                if !job.heartbeat.may_work() {
                    return Ok(());
                }
                block_in_place(|| {
                    action.run(opening, (&seen, &goal), &mut self.findings, &mut done);
                });
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Whether the job has something to erase, or has to stand for an earlier report.
    fn has_to_report(&self, job: &Job, view: &View) -> bool {
        let was_reported = view
            .planned()
            .is_some_and(|planned| planned.erasure_observed_at.is_some());
        job.options.erase_after.is_some()
            && (job.erasure(view).is_some() || was_reported || self.reported.is_some())
    }

    /// Whether certificates may say "erased" of material that the job has just found.
    fn is_contradicted_by(&self, view: &View, plan: &Plan, outcome: &Outcome) -> bool {
        let last = self.reported.as_ref().map(|last| &last.outcome);
        let claimed = view
            .planned()
            .map(|planned| Revision(planned.erased_revision));
        let ranges = |outcome: &Outcome| {
            outcome
                .left
                .iter()
                .map(|left| (left.first, left.last))
                .collect::<Vec<_>>()
        };
        (claimed.max(last.map(|last| last.through)))
            .is_some_and(|claimed| plan.erases_any_through(claimed))
            && last.is_none_or(|last| !last.is_erasing && ranges(last) != ranges(outcome))
    }

    /// Tells the cluster, unless it knows this already. Returns whether it did.
    async fn report(
        &mut self,
        job: &Job,
        view: &View,
        outcome: Outcome,
        oldest_records: u64,
    ) -> Result<bool, Error> {
        let is_known = self.reported.as_ref().is_some_and(|last| {
            let is_ours =
                |planned: &v1::PlannedRepository| planned.erasure_observed_at == last.observed_at;
            last.outcome == outcome
                && last.oldest_records <= oldest_records
                && view.planned().is_none_or(is_ours)
        });
        if is_known {
            return Ok(false);
        }
        let observed_at = view.cluster.recovery.now;
        let request = v1::ConfirmBackupErasureRequest {
            request_id: Vec::new(),
            repository: Some(view.destination()),
            through_revision: outcome.through.0,
            leftovers: outcome.left.iter().map(leftover).collect(),
            oldest_backup_records: oldest_records,
            observed_at,
            unknown: outcome.is_unknown,
            erasing: outcome.is_erasing,
        };
        // If the answer is lost, nobody knows what the cluster has.
        self.reported = None;
        job.client.confirm_backup_erasure(request).await?;
        self.reported = Some(Reported {
            outcome,
            oldest_records,
            observed_at,
            at: Instant::now(),
        });
        Ok(true)
    }
}

impl Outcome {
    fn of(plan: &Plan, goal: &Goal<'_>) -> Self {
        let left = plan.leftovers();
        Self {
            through: goal.erasure.map_or(Revision(0), Erasure::through),
            is_erasing: !plan.actions.is_empty() && !left.is_empty(),
            left,
            is_unknown: plan.is_unknown,
            has_expired: (goal.erasure)
                .is_some_and(|erasure| erasure.is_before(plan.oldest_records)),
        }
    }
}

fn check_level(job: &Job, newest: &Newest) -> Result<(), Error> {
    if job.options.erase_after.is_some() && !newest.is_erasable {
        return Err(Error::NothingDone {
            problem: "the backup is stored, but --erase-after needs feature level 4".to_owned(),
            remedy: "run `conclave cluster level --raise`",
        });
    }
    Ok(())
}

fn problems(plan: &Plan) -> Result<(), Error> {
    let count = plan.unerasable.len();
    let erasure = plan.unerasable.first();
    let erasure = erasure.map(BackupError::at(format!(
        "{count} backup(s) may still have destroyed key material"
    )));
    let count = plan.undeletable.len();
    let deletion = plan.undeletable.first().map(BackupError::at(format!(
        "{count} old file(s) cannot be deleted"
    )));
    erasure
        .or(deletion)
        .map_or(Ok(()), |error| Err(error.into()))
}

fn leftover(left: &Leftover) -> v1::BackupLeftover {
    let until = left
        .locked_until
        .map(|until| UNIX_EPOCH + Duration::from_millis(until.0));
    v1::BackupLeftover {
        first_revision: left.first.0,
        last_revision: left.last.0,
        locked_until: until.map(Timestamp::from),
    }
}

fn describe(job: &Job, done: &Done, outcome: &Outcome, is_news: bool) {
    let dialog = job.host.dialog();
    for file in &done.lost_readers {
        dialog.warn(&format!(
            "{file} is from an earlier release, and does not name its readers. After the erasure, only the custodians and this job's \
             recipients can open it. To keep another reader, give each job its --recipient"
        ));
    }
    if !is_news && done.rewritten + done.purged == 0 {
        return;
    }
    let mut text = format!(
        "erased destroyed key material from {} backup(s)",
        done.rewritten
    );
    if done.purged > 0 {
        text = format!(
            "{text}, and deleted {} old version(s) of backups",
            done.purged
        );
    }
    if let Some(until) = outcome
        .left
        .iter()
        .filter_map(|left| left.locked_until)
        .max()
    {
        text = format!(
            "{text}. The store locks versions that still have it until {}",
            time_ms(until.0)
        );
    }
    dialog.note(&text);
}
