//! A simulated person at a terminal, who runs the real procedures of `conclave-admin`. People are slow to answer, and sometimes quit in
//! the middle of a command.

use crate::world::folders::Folders;
use crate::world::hosts::{CLUSTER, api};
use crate::world::machine::Machine;
use crate::world::regions::World;
use crate::world::shared::Shared;
use crate::world::time::elapsed;
use async_trait::async_trait;
use conclave_admin::{Context, Dialog, Error, Profile, Question, Settings, Topic};
use conclave_client::Client;
use conclave_core::ClusterId;
use parking_lot::Mutex;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use zeroize::Zeroizing;

/// The `--timeout` of people in a run with one cluster, where nodes are often down.
pub(crate) const PATIENCE: Duration = Duration::from_millis(1_500);
/// Not the `ca.pem` of a profile, so no command tries to renew a certificate: simulated networks have none.
const AUTHORITY_FILE: &str = "authority.der";
/// A person who quits does so in this time. Most steps of a procedure take a few round trips.
const QUITS_WITHIN_MS: [u64; 3] = [100, 500, 2_500];
const ANSWERS_WITHIN_MS: [u64; 6] = [100, 100, 300, 300, 600, 3_000];

/// The cluster that a person works for.
#[derive(Clone, Copy)]
pub(crate) enum Employer<'a> {
    Cluster(&'a Shared),
    /// By its index in the world.
    Site(&'a World, usize),
}

pub(crate) struct Person<'a> {
    pub(crate) name: String,
    /// What the person types when a procedure asks for a value, such as the fingerprint of another site.
    pub(crate) dictated: String,
    employer: Employer<'a>,
    /// The endpoints of the profile.
    machines: Vec<Machine>,
    rng: Mutex<ChaCha8Rng>,
}

impl<'a> Person<'a> {
    /// Makes the profile's folder, if this is the person's first command.
    pub(crate) fn new(
        employer: Employer<'a>,
        name: &str,
        machines: Vec<Machine>,
        seed: u64,
    ) -> Self {
        let person = Self {
            name: name.to_owned(),
            dictated: String::new(),
            employer,
            machines,
            rng: Mutex::new(ChaCha8Rng::seed_from_u64(seed)),
        };
        if !person.file("profile.toml").exists() {
            let made = fs::create_dir_all(person.folders().of(name))
                .and_then(|()| fs::write(person.file(AUTHORITY_FILE), conclave_mem::AUTHORITY))
                .and_then(|()| fs::write(person.file("profile.toml"), ""));
            made.expect("this process made the parent");
        }
        person
    }

    /// Runs a procedure. Returns `None` if it fails, or if the person quits: its future is then dropped, as after Ctrl-C.
    pub(crate) async fn run<T>(
        &self,
        command: &'static str,
        procedure: impl AsyncFnOnce(Context<'_>) -> Result<T, Error>,
    ) -> Option<T> {
        let context = Context {
            profile: self,
            clock: &self.machines[0].clock,
            dialog: self,
        };
        self.count(command);
        self.trace(&format!("runs `{command}`"));
        let running = Box::pin(procedure(context));
        let outcome = match self.time_until_quitting() {
            Some(time) => timeout(time, running).await.ok(),
            None => Some(running.await),
        };
        // So that the safe has each share before a later command can delete it.
        self.folders().shares(&self.name);
        match &outcome {
            Some(Ok(_)) => self.trace(&format!("has finished `{command}`")),
            Some(Err(error)) => self.trace(&format!("fails in `{command}`: {error}")),
            None => {
                self.count("command quit halfway");
                self.trace(&format!("quits `{command}`"));
            }
        }
        outcome?.ok()
    }

    /// Returns true in `times` of `of` calls.
    pub(crate) fn happens_to(&self, times: u32, of: u32) -> bool {
        self.rng.lock().random_ratio(times, of)
    }

    /// Returns the path of a file in the person's folder.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.folders().of(&self.name).join(name)
    }

    /// Returns the machine that the person's calls try first.
    pub(crate) fn first_machine(&self) -> u64 {
        self.machines[0].id
    }

    pub(crate) fn folders(&self) -> &'a Folders {
        match self.employer {
            Employer::Cluster(shared) => &shared.folders,
            Employer::Site(world, site) => &world.sites[site].folders,
        }
    }

    /// After the last fault, a cluster must soon serve again. So people then answer at once, and do not quit.
    fn time_until_hurry(&self) -> Option<Duration> {
        match self.employer {
            Employer::Cluster(shared) => Some(shared.plan.healing_from().saturating_sub(elapsed())),
            Employer::Site(..) => None,
        }
    }

    fn time_until_quitting(&self) -> Option<Duration> {
        let hurry = self.time_until_hurry();
        let whim = self
            .happens_to(1, 5)
            .then(|| self.draw_time(&QUITS_WITHIN_MS));
        // A command that waits for a node that was down begins again when the faults end.
        whim.into_iter()
            .chain(hurry)
            .min()
            .filter(|_| hurry != Some(Duration::ZERO))
    }

    /// Draws one of the bounds, and then a time below it.
    fn draw_time(&self, bounds_ms: &[u64]) -> Duration {
        let mut rng = self.rng.lock();
        let most_ms = bounds_ms[rng.random_range(0..bounds_ms.len())];
        Duration::from_millis(rng.random_range(0..most_ms))
    }

    fn count(&self, what: &'static str) {
        match self.employer {
            Employer::Cluster(shared) => shared.count(what),
            Employer::Site(world, _) => world.count(what),
        }
    }

    /// Writes the first line of a text into the trace. Paths differ between processes, and so do the fingerprints of regions.
    fn trace(&self, text: &str) {
        let (trace, who) = match self.employer {
            Employer::Cluster(shared) => (&shared.trace, self.name.clone()),
            Employer::Site(world, site) => (
                &world.trace,
                format!("{} of {}", self.name, world.sites[site].name),
            ),
        };
        let line = text.lines().next().unwrap_or_default();
        let line = line.replace(&*self.folders().root().to_string_lossy(), "");
        let is_random = |word: &str| word.chars().filter(char::is_ascii_hexdigit).count() >= 24;
        let words = line
            .split(' ')
            .map(|word| if is_random(word) { "…" } else { word });
        trace.line(
            elapsed(),
            &format!("{who} {}", words.collect::<Vec<_>>().join(" ")),
        );
    }
}

impl Profile for Person<'_> {
    fn connect(&self, deadline: Duration) -> Result<Client, Error> {
        Ok(match self.employer {
            Employer::Cluster(shared) => {
                let entropy = self.rng.lock().next_u64();
                shared.connect(&self.name, self.settings()?.endpoints, entropy, deadline)
            }
            Employer::Site(world, _) => world
                .client(&self.name, &self.machines, false)
                .with_deadline(deadline),
        })
    }

    fn timeout(&self) -> Option<Duration> {
        matches!(self.employer, Employer::Cluster(_)).then_some(PATIENCE)
    }

    fn settings(&self) -> Result<Settings, Error> {
        Ok(Settings {
            endpoints: self
                .machines
                .iter()
                .map(|machine| api(machine.id))
                .collect(),
            ca: self.file(AUTHORITY_FILE),
            cert: self.file("cert.pem"),
            cert_key: self.file("key.pem"),
            region: None,
        })
    }

    fn principal(&self) -> Result<String, Error> {
        Ok(self.name.clone())
    }

    fn cluster(&self) -> Option<ClusterId> {
        Some(match self.employer {
            Employer::Cluster(_) => CLUSTER,
            Employer::Site(world, site) => world.sites[site].cluster,
        })
    }
}

#[async_trait]
impl Dialog for Person<'_> {
    fn note(&self, text: &str) {
        self.trace(&format!("reads: {}", text.trim_start()));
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
        true
    }

    /// No simulated node lies to a person, so people agree to everything.
    async fn ask(&self, question: Question<'_>) -> Result<String, Error> {
        if self.time_until_hurry() != Some(Duration::ZERO) {
            sleep(self.draw_time(&ANSWERS_WITHIN_MS)).await;
        }
        self.trace(&format!("answers a question: {:?}", question.topic));
        Ok(if question.topic == Topic::Value {
            self.dictated.clone()
        } else {
            "yes".to_owned()
        })
    }

    async fn ask_secret(&self, _: &str) -> Result<Zeroizing<String>, Error> {
        Err(Error::Locked {
            problem: "no simulated identity has a passphrase".to_owned(),
            remedy: "see which file the procedure has read",
        })
    }
}
