//! [`Backups`]: judges each planned repository by the backup that a restore would take from it. Without planned repositories, judges
//! the newest confirmed backup.

use crate::limits::{BACKUP_AGE_MAX_MS, BACKUP_LAG_MAX_MS, ERASURE_DELAY_MS};
use crate::time::timestamp;
use conclave_core::custody::Backup;
use conclave_core::places::{BackupJob, PlannedRepository};
use conclave_core::{PlaceId, Revision, SetId, State, TimeMs};
use conclave_proto::v1 as wire;
use std::collections::BTreeSet;

const JOB_PROBLEM: &str = "job_problem";
const NO_JOB: &str = "no_job";
const ONLY_ON_MEMBERS: &str = "only_on_members";
const OLD_SHARES: &str = "old_shares";
const BEHIND: &str = "repository_behind";
const ERASURE_OVERDUE: &str = "erasure_overdue";
pub(crate) const BACKUP_FAULTS: [&str; 6] = [
    JOB_PROBLEM,
    NO_JOB,
    ONLY_ON_MEMBERS,
    OLD_SHARES,
    BEHIND,
    ERASURE_OVERDUE,
];

pub(super) struct Backups<'a> {
    state: &'a State,
    set: SetId,
    now: TimeMs,
    /// A cause comes before its effect.
    pub(super) warnings: Vec<String>,
    pub(super) faults: BTreeSet<&'static str>,
}

impl<'a> Backups<'a> {
    /// `set` is the present set of shares.
    pub(super) fn of(state: &'a State, set: SetId, now: TimeMs) -> Self {
        let mut judged = Self {
            state,
            set,
            now,
            warnings: Vec::new(),
            faults: BTreeSet::new(),
        };
        let jobs = state.places().jobs();
        for job in jobs.running(now).filter(|job| !job.problem.is_empty()) {
            let problem = format!("the backup job on {} says: {}", job.machine, job.problem);
            judged.warn(JOB_PROBLEM, problem);
        }
        judged.check_outside();
        if jobs.planned().is_empty() {
            judged.check_newest();
        }
        for (id, repository) in jobs.planned() {
            judged.check_planned(*id, repository);
        }
        judged
    }

    fn warn(&mut self, kind: &'static str, warning: String) {
        self.faults.insert(kind);
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    fn check_outside(&mut self) {
        let jobs = self.state.places().jobs();
        let reached = jobs
            .running(self.now)
            .filter(|job| job.repository.is_some());
        let reached = reached.map(|job| (&job.place, jobs.is_on_member(job)));
        let planned = jobs.planned().values();
        let planned = planned.map(|planned| (&planned.name, planned.is_on_member));
        let all: Vec<_> = reached.chain(planned).collect();
        if let Some((name, _)) = all.first()
            && all.iter().all(|(_, is_on_member)| *is_on_member)
        {
            let warning = format!(
                "all backups are on the machines of the nodes, such as {name}, and would be lost with them: send them to a place \
                 outside the cluster (manual: Backups)"
            );
            self.warn(ONLY_ON_MEMBERS, warning);
        }
    }

    fn check_newest(&mut self) {
        let jobs = self.state.places().jobs();
        let newest = self.state.custodians().succession().backup;
        // Below level 5, somebody who takes a backup by hand after the last job has ended vouches for it.
        if jobs.running(self.now).next().is_none() && jobs.until() > newest.unwrap_or_default().time
        {
            let warning = "no backup job runs any more, so nobody knows whether the last backups are still there: start one (manual: Backups)";
            self.warn(NO_JOB, warning.to_owned());
        }
        let has_job = jobs.running(self.now).any(|job| !job.is_failing);
        let lack = newest.map_or(Some("the cluster has no backup".to_owned()), |newest| {
            self.lack_of(newest, has_job)
        });
        let remedy = self.remedy(has_job);
        (self.warnings).extend(lack.map(|lack| format!("{lack}: {remedy}")));
        let is_old = newest.is_some_and(|newest| newest.set != self.set);
        self.faults.extend(is_old.then_some(OLD_SHARES));
    }

    fn check_planned(&mut self, id: PlaceId, repository: &PlannedRepository) {
        let (state, now) = (self.state, self.now);
        let PlannedRepository { name, look, .. } = repository;
        let has_job = jobs_of(state, id, now).any(|job| !job.is_failing);
        if jobs_of(state, id, now).next().is_none() {
            let warning = format!(
                "no backup job runs any more for {name}, so nobody knows whether its backups are still there: start one, or run \
                 `conclave backup give-up` (manual: Backups)"
            );
            self.warn(NO_JOB, warning);
        } else if look.at.plus(BACKUP_LAG_MAX_MS) < now {
            let minutes = (now.0 - look.at.0) / 60_000;
            let warning = format!(
                "no backup job has looked at {name} for {minutes} minutes: read the job's log"
            );
            self.warn(JOB_PROBLEM, warning);
        }
        let none = Some("there is no backup that a restore could use".to_owned());
        if let Some(lack) = (look.newest).map_or(none, |newest| self.lack_of(newest, has_job)) {
            let is_old = look.newest.is_some_and(|newest| newest.set != self.set);
            let warning = format!("in {name}, {lack}: {}", self.remedy(has_job));
            self.warn(if is_old { OLD_SHARES } else { BEHIND }, warning);
        }
        if let Some((due, grace_ms)) = erasure_due(state, id, now)
            && due.plus(grace_ms.clamp(*ERASURE_DELAY_MS.start(), *ERASURE_DELAY_MS.end())) < now
        {
            let due = timestamp(due);
            let warning = format!(
                "{name} should have lost destroyed key material at {due}, and may still have it: read the job's log"
            );
            self.warn(ERASURE_OVERDUE, warning);
        }
    }

    /// Returns what a backup lacks. A job that works has some time for new key material.
    fn lack_of(&self, backup: Backup, has_job: bool) -> Option<String> {
        let age_ms = self.now.0.saturating_sub(backup.time.0);
        if backup.set != self.set {
            return Some("the newest backup opens only with old shares".to_owned());
        }
        if age_ms > BACKUP_AGE_MAX_MS {
            let hours = age_ms / 3_600_000;
            return Some(format!("the newest backup is {hours} hours old"));
        }
        let until = has_job.then(|| self.now.0.saturating_sub(BACKUP_LAG_MAX_MS));
        let until = TimeMs(until.unwrap_or(u64::MAX));
        match self.state.keys().missing_in(backup, until) {
            (0, 0) => None,
            (0, count) => Some(format!(
                "no backup has {count} of the registered data keys yet"
            )),
            (count, _) => Some(format!("no backup has {count} of the key versions yet")),
        }
    }

    fn remedy(&self, has_job: bool) -> &'static str {
        if self.state.custodians().check_backup().is_err() {
            "finish the rotation of the root key (see `conclave custody status`), and then take a backup"
        } else if has_job {
            "a backup job runs, so look again in two minutes. If this lasts, read the job's log"
        } else if self.state.places().jobs().planned().is_empty() {
            "run `conclave backup take --to PLACE --encrypt`, best as a schedule (manual: Backups)"
        } else {
            "correct what its backup job reports, or start one (manual: Backups)"
        }
    }
}

pub(super) fn planned(state: &State, now: TimeMs) -> Vec<wire::PlannedRepository> {
    let shown = |(id, repository): (&PlaceId, &PlannedRepository)| {
        let (look, place) = (&repository.look, state.places().all().get(id));
        let observed_at = place.map(|place| place.later.observed_at);
        wire::PlannedRepository {
            repository_id: id.0.into(),
            name: repository.name.clone(),
            location: look.location.clone(),
            only_machine: repository.only_machine().unwrap_or_default().to_owned(),
            looked_at: Some(timestamp(look.at)),
            backup_at: look.newest.map(|newest| timestamp(newest.time)),
            backup_index: look.newest.map_or(0, |newest| newest.index.0),
            backup_set_id: look.newest.iter().flat_map(|newest| newest.set.0).collect(),
            undo_ms: look.undo_ms,
            erased_revision: place.map_or(0, |place| place.erased.0),
            erasure_observed_at: observed_at.filter(|at| at.0 > 0).map(timestamp),
            erasure_due_at: erasure_due(state, *id, now).map(|(due, _)| timestamp(due)),
        }
    };
    state.places().jobs().planned().iter().map(shown).collect()
}

fn jobs_of(state: &State, id: PlaceId, now: TimeMs) -> impl Iterator<Item = &BackupJob> {
    let running = state.places().jobs().running(now);
    running.filter(move |job| job.repository == Some(id))
}

/// Returns when the repository must lose the next destroyed material, and the grace period.
fn erasure_due(state: &State, id: PlaceId, now: TimeMs) -> Option<(TimeMs, u64)> {
    let grace_ms = jobs_of(state, id, now).filter_map(|job| job.erases_after_ms);
    let (grace_ms, place) = (grace_ms.min()?, state.places().all().get(&id));
    let erased = place.map_or(Revision(0), |place| place.erased);
    let destroyed_at = state.keys().next_destruction(erased)?;
    Some((destroyed_at.plus(grace_ms), grace_ms))
}
