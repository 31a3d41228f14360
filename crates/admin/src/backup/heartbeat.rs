//! [`Heartbeat`]: what a backup schedule tells the cluster about itself, and whether it has the turn (docs/adr/0073).

use super::host::Host;
use super::options::{Options, ms};
use crate::error::Error;
use crate::limits::{BACKUP_JOB_BEAT_MAX, BACKUP_JOB_BEATS_PER_LEASE, REPOSITORY_SILENCE_MAX};
use conclave_backup::RepositoryId;
use conclave_client::{Client, ClientError, v1};
use conclave_env::Entropy;
use conclave_proto::Reason;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The parts of the work. Each has its own last problem, and the first one is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    Look,
    Store,
    Records,
    /// All that follows when a backup is stored.
    Confirm,
    Upkeep,
    SharedFiles,
}

pub(super) struct Heartbeat {
    pub(super) period: Duration,
    /// What never changes.
    fixed: v1::ReportBackupJobRequest,
    /// How long status shows a lost backup, although a new one has replaced it.
    loss_shown_for: Duration,
    now: Mutex<Condition>,
    has_news: Notify,
}

#[derive(Default)]
struct Condition {
    repository: Option<RepositoryId>,
    look: Option<v1::RepositoryLook>,
    waiting_since: Option<Instant>,
    is_beside_node: bool,
    problems: BTreeMap<Task, String>,
    loss: Option<(Instant, String)>,
    turn_until: Option<Instant>,
}

/// Exists while the job waits for a list of its repository.
pub(super) struct Waiting<'a>(&'a Heartbeat);

impl Heartbeat {
    pub(super) fn new(options: &Options, machine: String, entropy: &dyn Entropy) -> Self {
        let period = options.pause().min(BACKUP_JOB_BEAT_MAX);
        let fixed = v1::ReportBackupJobRequest {
            job_id: entropy.draw::<16>().into(),
            machine,
            place: options.to.clone().unwrap_or_default(),
            takes_turns: options.take_turns,
            erases_after_ms: options.grace_ms(),
            lease_ms: ms(period * BACKUP_JOB_BEATS_PER_LEASE),
            ..Default::default()
        };
        let now = Condition {
            is_beside_node: options.beside_node,
            ..Condition::default()
        };
        Self {
            period,
            fixed,
            loss_shown_for: options.every.unwrap_or_default(),
            now: now.into(),
            has_news: Notify::new(),
        }
    }

    pub(super) fn may_work(&self) -> bool {
        let until = self.now.lock().turn_until;
        !self.fixed.takes_turns || until.is_some_and(|until| Instant::now() < until)
    }

    /// Notes how a task has ended. A cluster that does not answer, or that rotates its root key, has its own warnings.
    pub(super) fn note(&self, task: Task, ended: Result<(), &Error>) {
        let problems = &mut self.now.lock().problems;
        let is_news = match ended {
            Ok(()) => problems.remove(&task).is_some(),
            Err(Error::Client(error)) if is_passing(error) => false,
            Err(error) => problems.insert(task, one_line(error)).is_none(),
        };
        self.hurry_if(is_news);
    }

    pub(super) fn note_repository(&self, id: &RepositoryId) {
        let now = &mut *self.now.lock();
        if now.repository.replace(id.clone()).as_ref() != Some(id) {
            now.look = None;
            self.hurry_if(true);
        }
    }

    pub(super) fn note_look(&self, look: v1::RepositoryLook) {
        let now = &mut *self.now.lock();
        self.hurry_if((now.look.as_ref()).is_none_or(|last| last.manifest != look.manifest));
        now.look = Some(look);
    }

    pub(super) fn note_loss(&self, error: &Error) {
        self.now.lock().loss = Some((Instant::now(), one_line(error)));
        self.hurry_if(true);
    }

    /// Returns when the job last found a backup gone or damaged.
    pub(super) fn last_loss(&self) -> Option<Instant> {
        self.now.lock().loss.as_ref().map(|(at, _)| *at)
    }

    /// The job with the turn reports from now on.
    pub(super) fn stand_by(&self) {
        let now = &mut *self.now.lock();
        now.look = None;
        now.problems.retain(|task, _| *task == Task::Look);
    }

    pub(super) fn wait_for_repository(&self) -> Waiting<'_> {
        self.now.lock().waiting_since = Some(Instant::now());
        Waiting(self)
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

    /// Waits until the next report is due, or until there is news.
    pub(super) async fn wait(&self, since: Instant) {
        drop(tokio::time::timeout_at(since + self.period, self.has_news.notified()).await);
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

    fn hurry_if(&self, is_news: bool) {
        if is_news {
            self.has_news.notify_one();
        }
    }

    fn request(&self) -> v1::ReportBackupJobRequest {
        let (now, mut request) = (self.now.lock(), self.fixed.clone());
        if let Some(repository) = &now.repository {
            (request.place, request.repository_id) =
                (repository.name.clone(), repository.id.0.into());
            request.on_member = repository.is_local && now.is_beside_node;
        }
        // An old look would bring back a repository that somebody has given up.
        request.look = now
            .look
            .clone()
            .filter(|_| !now.problems.contains_key(&Task::Look));
        let loss = now
            .loss
            .as_ref()
            .filter(|(at, _)| at.elapsed() < self.loss_shown_for);
        request.problem = loss.map_or_default(|(_, loss)| loss.clone());
        if let Some((task, problem)) = now.problems.first_key_value() {
            (request.failing, request.problem) = (*task <= Task::Store, problem.clone());
        }
        if (now.waiting_since).is_some_and(|since| since.elapsed() > REPOSITORY_SILENCE_MAX) {
            (request.failing, request.problem) =
                (true, format!("{} does not answer", request.place));
        }
        request
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.now.lock().waiting_since = None;
    }
}

fn one_line(error: &Error) -> String {
    error.to_string().replace('\n', " ")
}

fn is_too_old(error: &ClientError) -> bool {
    error.code() == Some(tonic::Code::Unimplemented)
        || error.reason() == Reason::AboveLevel.as_str()
}

fn is_passing(error: &ClientError) -> bool {
    crate::fleet::may_pass(error) || error.reason() == Reason::HandoverState.as_str()
}
