//! [`Job`]: what a backup schedule tells the cluster about itself, and whether it has the turn (docs/adr/0073).

use super::host::Host;
use super::options::Options;
use crate::error::Error;
use crate::limits::{BACKUP_JOB_BEAT_MAX, BACKUP_JOB_BEATS_PER_LEASE, REPOSITORY_SILENCE_MAX};
use conclave_backup::Survey;
use conclave_client::{Client, ClientError, v1};
use conclave_env::Entropy;
use conclave_proto::Reason;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The parts of the work. Each has its own last problem, and the first one is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    Survey,
    Store,
    Records,
    /// All that follows when a backup is stored.
    Upkeep,
    Erasure,
    ReadBack,
}

pub(super) struct Job {
    pub(super) beat: Duration,
    /// What never changes.
    fixed: v1::ReportBackupJobRequest,
    now: Mutex<Condition>,
}

#[derive(Default)]
struct Condition {
    survey: Option<Survey>,
    surveying_since: Option<Instant>,
    is_beside_node: bool,
    problems: BTreeMap<Task, String>,
    turn_until: Option<Instant>,
}

impl Job {
    pub(super) fn new(options: &Options, machine: String, entropy: &dyn Entropy) -> Self {
        let beat = options.pause().min(BACKUP_JOB_BEAT_MAX);
        let mut job_id = vec![0; 16];
        entropy.fill(&mut job_id);
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let fixed = v1::ReportBackupJobRequest {
            job_id,
            machine,
            place: options.to.clone().unwrap_or_default(),
            takes_turns: options.take_turns,
            erases_after_ms: options.erase_after.map(ms),
            lease_ms: ms(beat * BACKUP_JOB_BEATS_PER_LEASE),
            ..Default::default()
        };
        let now = Mutex::new(Condition {
            is_beside_node: options.beside_node,
            ..Condition::default()
        });
        Self { beat, fixed, now }
    }

    pub(super) fn may_work(&self) -> bool {
        let until = self.now.lock().turn_until;
        !self.fixed.takes_turns || until.is_some_and(|until| Instant::now() < until)
    }

    /// Notes how a task has ended. A cluster that does not answer, or that rotates its root key, has its own warnings.
    pub(super) fn note(&self, task: Task, ended: Result<(), &Error>) {
        let problems = &mut self.now.lock().problems;
        match ended {
            Ok(()) => drop(problems.remove(&task)),
            Err(Error::Client(error)) if is_passing(error) => {}
            Err(error) => drop(problems.insert(task, error.to_string().replace('\n', " "))),
        }
    }

    pub(super) fn survey(
        &self,
        look: impl FnOnce() -> Result<Survey, Error>,
    ) -> Result<Survey, Error> {
        let (may_work, begun) = (self.may_work(), Instant::now());
        self.now.lock().surveying_since.get_or_insert(begun);
        let found = tokio::task::block_in_place(look);
        self.note(Task::Survey, found.as_ref().map(drop));
        let mut now = self.now.lock();
        now.surveying_since = None;
        let found = found?;
        // The job with the turn has stored a backup, and reports from now on.
        let earlier = now.survey.replace(found.clone());
        if !may_work && earlier.is_some_and(|earlier| earlier.newest != found.newest) {
            now.problems.clear();
        }
        Ok(found)
    }

    /// Notes whether this machine has the address of a member.
    pub(super) async fn look_for_node(&self, client: &Client, machine: &dyn Host) {
        for node in crate::fleet::discover(client).await {
            let host = node.address.rsplit_once(':').map_or("", |(host, _)| host);
            if machine.has_address(host).await {
                self.now.lock().is_beside_node = true;
            }
        }
    }

    pub(super) async fn report(&self, client: &Client) -> Result<(), ClientError> {
        let (asked, request) = (Instant::now(), self.request());
        let may_work = match client.report_backup_job(request).await {
            Ok(answer) => answer.may_work,
            // A cluster below level 4 gives no turns.
            Err(error) if is_too_old(&error) => true,
            Err(error) => return Err(error),
        };
        let until = asked + Duration::from_millis(self.fixed.lease_ms);
        self.now.lock().turn_until = may_work.then_some(until);
        Ok(())
    }

    fn request(&self) -> v1::ReportBackupJobRequest {
        let (now, mut request) = (self.now.lock(), self.fixed.clone());
        if let Some(survey) = &now.survey {
            (request.place, request.repository_id) = (survey.name.clone(), survey.id.0.into());
            request.on_member = survey.is_local && now.is_beside_node;
        }
        if let Some((task, problem)) = now.problems.first_key_value() {
            (request.failing, request.problem) = (*task <= Task::Store, problem.clone());
        }
        let since = now.surveying_since;
        if since.is_some_and(|since| since.elapsed() > REPOSITORY_SILENCE_MAX) {
            (request.failing, request.problem) =
                (true, format!("{} does not answer", request.place));
        }
        request
    }
}

fn is_too_old(error: &ClientError) -> bool {
    error.code() == Some(tonic::Code::Unimplemented)
        || error.reason() == Reason::AboveLevel.as_str()
}

fn is_passing(error: &ClientError) -> bool {
    crate::fleet::may_pass(error) || error.reason() == Reason::HandoverState.as_str()
}
