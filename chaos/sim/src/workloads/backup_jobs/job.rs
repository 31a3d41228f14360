//! [`Job`]: one process of `conclave backup take`, on a simulated machine.

use crate::workloads::key_users::now;
use crate::workloads::person::{Employer, Person};
use crate::world::machine::Machine;
use crate::world::shared::Shared;
use crate::world::store::{Process, Store, Writer};
use crate::world::time::elapsed;
use async_trait::async_trait;
use conclave_admin::backup::{Host, Options, Summary, take};
use conclave_admin::{Context, Dialog, Error, Question};
use conclave_backup::storage::{Location, Storage};
use conclave_core::{TimeMs, UptimeMs};
use conclave_env::Clock;
use conclave_mem::MemEntropy;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::io;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use zeroize::Zeroizing;

const SKEW_MAX_MS: i64 = 400 * 86_400_000;

pub(super) struct Job {
    /// Those of the run's schedule.
    pub(super) options: Options,
    /// The present members.
    pub(super) endpoints: Vec<Machine>,
    host: Arc<JobHost>,
    seed: u64,
}

struct JobHost {
    shared: Shared,
    name: String,
    process: Arc<Process>,
    skew_ms: i64,
}

impl Job {
    /// The clock of every third process is wrong.
    pub(super) fn new(
        shared: &Shared,
        store: &Store,
        writer: Writer,
        machine: u64,
        rng: &mut ChaCha8Rng,
    ) -> Self {
        let (schedule, name) = (&shared.schedule, format!("backup-{machine}"));
        let options = Options {
            out: None,
            to: Some(store.lock().location.clone()),
            recipients: Vec::new(),
            encrypt: schedule.encrypts,
            erase_after: schedule.erase_after,
            every: Some(schedule.every),
            records_every: schedule.records_every,
            no_early_backups: false,
            take_turns: true,
            beside_node: false,
            keep: NonZeroUsize::new(schedule.keep as usize),
            checkpoint_out: None,
            verifier_key: None,
            take_over: None,
        };
        let seated = shared.seated();
        let members = (shared.machines.iter()).filter(|machine| seated.contains_key(&machine.id));
        let mut endpoints: Vec<_> = members.cloned().collect();
        let first = rng.random_range(0..endpoints.len());
        endpoints.rotate_left(first);
        let skew_ms = rng.random_range(-SKEW_MAX_MS..SKEW_MAX_MS);
        let host = JobHost {
            shared: shared.clone(),
            process: Arc::new(Process::start(store, &name, writer)),
            name,
            skew_ms: if rng.random_ratio(1, 3) { skew_ms } else { 0 },
        };
        Self {
            options,
            endpoints,
            host: Arc::new(host),
            seed: rng.next_u64(),
        }
    }

    /// Takes one backup into the repository.
    pub(super) fn by_hand(shared: &Shared, rng: &mut ChaCha8Rng) -> Self {
        let mut job = Self::new(shared, &shared.store, Writer::Cluster, 0, rng);
        (job.options.every, job.options.take_turns) = (None, false);
        job
    }

    /// Runs the job until it ends, or dies in a call of the store. Kills it after `life`. Returns whether it has finished.
    pub(super) async fn run(self, life: Duration) -> bool {
        let host = &*self.host;
        let employer = Employer::Cluster(&host.shared);
        let context = Context {
            profile: &Person::new(employer, "admin", self.endpoints, self.seed),
            clock: host,
            dialog: host,
        };
        host.note(&format!(
            "it starts, and its clock is {} ms ahead",
            host.skew_ms
        ));
        let entropy = MemEntropy::new(self.seed);
        let mut running = Box::pin(take::run(
            self.options,
            self.host.clone(),
            &entropy,
            context,
        ));
        tokio::select! {
            biased;
            () = host.process.died() => host.note("it has died"),
            () = sleep(life) => {
                host.process.kill();
                host.shared.count("backup job killed");
                host.note("it is killed");
            }
            ended = &mut running => match ended {
                Ok(()) => return true,
                Err(error) => host.report_failure(&error),
            },
        }
        false
    }
}

#[async_trait]
impl Host for JobHost {
    fn name(&self) -> String {
        self.name.clone()
    }

    async fn has_address(&self, _: &str) -> bool {
        false
    }

    fn storage(&self, _: &Location) -> io::Result<Arc<dyn Storage>> {
        Ok(self.process.clone())
    }

    fn now(&self) -> TimeMs {
        Clock::now(self)
    }

    fn dialog(&self) -> &dyn Dialog {
        self
    }

    fn show(&self, backup: &Summary, _: u64) -> Result<(), Error> {
        self.shared.count("backup stored");
        self.note(&format!("it has stored {}", backup.location));
        Ok(())
    }
}

impl Clock for JobHost {
    fn now(&self) -> TimeMs {
        let right_ms = now(&self.shared).time_ms;
        TimeMs(right_ms.saturating_add_signed(self.skew_ms))
    }

    fn uptime(&self) -> UptimeMs {
        UptimeMs(elapsed().as_millis().try_into().unwrap_or(u64::MAX))
    }
}

/// The log of a service. Nobody is there to answer.
#[async_trait]
impl Dialog for JobHost {
    fn note(&self, text: &str) {
        let line = text.lines().next().unwrap_or_default();
        let line = format!("job on {}: {line}", self.name);
        self.shared.trace.line(elapsed(), &line);
    }

    fn warn(&self, text: &str) {
        self.note(text);
    }

    fn explain(&self, text: &str) {
        self.note(text);
    }

    fn report_failure(&self, error: &Error) {
        self.note(&error.to_string());
    }

    fn can_ask(&self) -> bool {
        false
    }

    async fn ask(&self, question: Question<'_>) -> Result<String, Error> {
        panic!("a backup job asks: {}", question.text)
    }

    async fn ask_secret(&self, text: &str) -> Result<Zeroizing<String>, Error> {
        panic!("a backup job asks: {text}")
    }
}
