//! [`BackupJobs`]: the backup schedules that run now, and which of them writes each repository (docs/adr/0073).

use super::is_plain;
use super::planned::{Look, PlannedRepository};
use crate::codec::Later;
use crate::ids::{JobId, PlaceId, TimeMs};
use crate::limits::{
    BACKUP_JOB_LEASE_MS, BACKUP_JOBS_MAX, BACKUP_PROBLEM_BYTES_MAX, PLACE_NAME_BYTES_MAX,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What a job says of itself, again and again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupJob {
    pub machine: String,
    pub place: String,
    /// `None` until the job has reached its repository.
    pub repository: Option<PlaceId>,
    /// Whether the repository looks like a disk of a member.
    pub is_on_member: bool,
    /// Whether the job works only while it has the turn.
    pub takes_turns: bool,
    /// Whether the job cannot store backups.
    pub is_failing: bool,
    pub problem: String,
    /// `None` if the job erases nothing.
    pub erases_after_ms: Option<u64>,
    /// The job counts as gone if it is silent for this long.
    pub lease_ms: u64,
    /// Only from the job that works.
    pub later: Later<Option<Look>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupJobs {
    running: BTreeMap<JobId, Running>,
    /// Several machines have reached these repositories, so they are on no single one.
    shared: BTreeSet<PlaceId>,
    /// The end of the last lease.
    until: TimeMs,
    later: Later<FifthJobsFields>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct FifthJobsFields {
    planned: BTreeMap<PlaceId, PlannedRepository>,
    later: Later<()>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Running {
    job: BackupJob,
    seen: TimeMs,
    turn_since: Option<TimeMs>,
}

impl BackupJob {
    pub fn is_bounded(&self) -> bool {
        is_plain(&self.machine, PLACE_NAME_BYTES_MAX)
            && is_plain(&self.place, PLACE_NAME_BYTES_MAX)
            && is_plain(&self.problem, BACKUP_PROBLEM_BYTES_MAX)
            && BACKUP_JOB_LEASE_MS.contains(&self.lease_ms)
            && self.later.0.as_ref().is_none_or(Look::is_bounded)
    }
}

impl BackupJobs {
    pub fn running(&self, now: TimeMs) -> impl Iterator<Item = &BackupJob> {
        let all = self.running.values();
        all.filter(move |it| it.is_alive(now)).map(|it| &it.job)
    }

    pub fn planned(&self) -> &BTreeMap<PlaceId, PlannedRepository> {
        &self.later.planned
    }

    /// When the last job counted as running. 0 if there never was one.
    pub fn until(&self) -> TimeMs {
        self.until
    }

    /// Whether this job's repository would be lost with the members. A folder that is local to all of several machines is on none of
    /// them. If it is local to only some, a member exports it to the others.
    pub fn is_on_member(&self, job: &BackupJob) -> bool {
        let all = self.running.values().map(|it| &it.job);
        let same = all
            .filter(|it| it.repository == job.repository)
            .chain([job]);
        let mut answers = same.map(|it| it.is_on_member);
        let is_shared = job.repository.is_some_and(|it| self.shared.contains(&it));
        answers.clone().any(|it| it) && !(is_shared && answers.all(|it| it))
    }

    /// Returns whether the job may work. A failing job keeps the turn for one lease, and then the next job tries.
    pub(crate) fn renew(&mut self, id: JobId, mut job: BackupJob, now: TimeMs) -> bool {
        let look = job.later.0.take();
        self.running.retain(|_, it| it.is_alive(now));
        let earlier = self.running.remove(&id);
        if self.running.len() >= BACKUP_JOBS_MAX {
            return !job.takes_turns;
        }
        let is_same_place = |it: &BackupJob| it.repository == job.repository;
        let earlier = earlier.filter(|it| is_same_place(&it.job));
        let mut turn_since = earlier.and_then(|it| it.turn_since);
        let wants_turn = job.takes_turns && job.repository.is_some();
        let mut is_free = wants_turn;
        for other in self.running.values_mut() {
            if !is_same_place(&other.job) {
                continue;
            }
            let is_elsewhere = other.job.machine != job.machine;
            self.shared.extend(job.repository.filter(|_| is_elsewhere));
            let has_failed =
                |since: &mut TimeMs| other.job.is_failing && since.plus(other.job.lease_ms) <= now;
            other.turn_since.take_if(|it| wants_turn && has_failed(it));
            is_free &= other.turn_since.is_none();
        }
        turn_since = turn_since.or(is_free.then_some(now));
        let may_work = turn_since.is_some() || !job.takes_turns;
        self.note_look(&job, look, now);
        let seen = now;
        self.running.insert(
            id,
            Running {
                job,
                seen,
                turn_since,
            },
        );
        let all = || self.running.values();
        self.until = all().map(Running::until).max().unwrap_or_default();
        self.shared
            .retain(|id| all().any(|it| it.job.repository == Some(*id)));
        may_work
    }

    /// Forgets a planned repository, or all of them.
    pub(crate) fn give_up(&mut self, repository: Option<PlaceId>) {
        let planned = &mut self.later.0.planned;
        planned.retain(|id, _| repository.is_some_and(|given_up| *id != given_up));
        if planned.is_empty() {
            // Nobody misses the jobs that have ended.
            self.until = TimeMs::default();
        }
    }

    fn note_look(&mut self, job: &BackupJob, look: Option<Look>, now: TimeMs) {
        let Some(id) = job.repository else { return };
        let (is_on_member, is_shared) = (self.is_on_member(job), self.shared.contains(&id));
        let all = &mut self.later.0.planned;
        if look.is_some() && all.len() < BACKUP_JOBS_MAX {
            all.entry(id).or_default();
        }
        if let Some(planned) = all.get_mut(&id) {
            planned.is_on_member = is_on_member;
            planned.is_shared |= is_shared;
            if let Some(look) = look {
                planned.note((&job.place, &job.machine), look, now);
            }
        }
    }
}

impl Running {
    fn until(&self) -> TimeMs {
        self.seen.plus(self.job.lease_ms)
    }

    /// Recorded time may have been set back.
    fn is_alive(&self, now: TimeMs) -> bool {
        self.seen.0.abs_diff(now.0) < self.job.lease_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE_MS: u64 = 40_000;

    fn job(machine: &str, repository: u8) -> BackupJob {
        BackupJob {
            machine: machine.to_owned(),
            repository: Some(PlaceId([repository; 16])),
            is_on_member: true,
            takes_turns: true,
            lease_ms: LEASE_MS,
            ..BackupJob::default()
        }
    }

    fn renew(jobs: &mut BackupJobs, id: u8, job: BackupJob, now_ms: u64) -> bool {
        jobs.renew(JobId([id; 16]), job, TimeMs(now_ms))
    }

    #[test]
    fn one_job_writes_a_repository_until_its_lease_ends() {
        let jobs = &mut BackupJobs::default();
        assert!(renew(jobs, 1, job("kms1", 7), 0));
        assert!(renew(jobs, 3, job("kms3", 8), 0), "another repository");
        assert!(!renew(jobs, 2, job("kms2", 7), LEASE_MS - 1));
        assert!(renew(jobs, 2, job("kms2", 7), LEASE_MS));
        assert!(!renew(jobs, 1, job("kms1", 7), LEASE_MS + 1));
    }

    #[test]
    fn a_repository_is_judged_by_the_latest_look_until_it_is_given_up() {
        let jobs = &mut BackupJobs::default();
        let looking = |at| BackupJob {
            later: Later(Some(Look {
                at: TimeMs(at),
                ..Look::default()
            })),
            ..job("kms1", 7)
        };
        let looked_at = |jobs: &BackupJobs| Some(jobs.planned().get(&PlaceId([7; 16]))?.look.at.0);
        renew(jobs, 1, job("kms1", 7), 10);
        assert_eq!(looked_at(jobs), None, "no look yet");
        renew(jobs, 1, looking(20), 21);
        renew(jobs, 2, looking(15), 22);
        renew(jobs, 3, job("kms3", 8), 9 * LEASE_MS);
        assert_eq!(looked_at(jobs), Some(20), "a late report, and no job");
        renew(jobs, 1, looking(5), 6);
        assert_eq!(looked_at(jobs), Some(5), "time was set back");
        jobs.give_up(Some(PlaceId([8; 16])));
        assert_eq!(looked_at(jobs), Some(5));
        jobs.give_up(Some(PlaceId([7; 16])));
        assert_eq!(looked_at(jobs), None);
    }

    #[test]
    fn failing_jobs_try_one_after_the_other() {
        let jobs = &mut BackupJobs::default();
        let failing = |machine| BackupJob {
            is_failing: true,
            ..job(machine, 7)
        };
        let mut turns = Vec::new();
        for now_ms in (0..3 * LEASE_MS).step_by(10_000) {
            let both = [(1, "kms1"), (2, "kms2")];
            let both = both.map(|(id, machine)| renew(jobs, id, failing(machine), now_ms));
            turns.push(both);
        }
        assert_eq!((turns[3], turns[5]), ([true, false], [false, true]));
        assert_eq!(turns[9], [true, false]);
    }

    #[test]
    fn a_folder_that_two_machines_reach_is_on_no_member() {
        let jobs = &mut BackupJobs::default();
        renew(jobs, 1, job("kms1", 7), 0);
        renew(jobs, 2, job("kms1", 7), 0);
        assert!(jobs.is_on_member(&job("kms1", 7)));
        renew(jobs, 3, job("kms3", 7), 0);
        renew(jobs, 3, job("kms3", 7), 2 * LEASE_MS);
        assert!(!jobs.is_on_member(&job("kms3", 7)));
        assert!(jobs.is_on_member(&job("kms3", 8)));
    }

    #[test]
    fn a_folder_that_a_member_exports_is_on_that_member() {
        let jobs = &mut BackupJobs::default();
        let mounted = BackupJob {
            is_on_member: false,
            ..job("kms2", 7)
        };
        renew(jobs, 2, mounted.clone(), 0);
        assert!(!jobs.is_on_member(&mounted));
        renew(jobs, 1, job("kms1", 7), 0);
        assert!(jobs.is_on_member(&mounted) && jobs.is_on_member(&job("kms1", 7)));
    }
}
