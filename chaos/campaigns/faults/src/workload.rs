//! Clients that work on all nodes through the client library. Their calls are random, and the answers go into the
//! history. They rest while the cluster is checked.

use super::draws::Draws;
use anyhow::Result;
use conclave_checker::calls::worker::{Now, PRINCIPALS, Worker, kinds};
use conclave_checker::calls::{Caller, Stopwatch};
use conclave_checker::history::{Asked, History, Recorder};
use conclave_env::clock::Clock as _;
use conclave_env::os::OsClock;
use conclave_harness::{Cluster, NODES};
use rand::RngExt as _;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const WORKERS_PER_NODE: u64 = 2;
/// Includes retries.
const CALL_DEADLINE: Duration = Duration::from_secs(6);
/// A worker pauses at most this long between two calls, so that the nodes get their share of a small machine.
const PAUSE_MS_MAX: u64 = 30;
/// A write is repeated if it began less than this ago.
const REPEATED_WITHIN: Duration = Duration::from_secs(5);
/// In the long run all keys are out of service. So after this many calls, the next number is free for names of new keys.
const CALLS_PER_NUMBER: usize = 300;
/// How many numbers are free at a time.
const NUMBERS: usize = 6;

/// The time since the first call of this function.
pub(super) fn elapsed() -> Duration {
    static START: OnceLock<Instant> = OnceLock::new();
    START.get_or_init(Instant::now).elapsed()
}

struct Shared {
    recorder: Recorder,
    /// Each call holds a share of this lock. Whoever holds the lock alone knows that all workers rest.
    gate: Arc<RwLock<()>>,
    is_over: AtomicBool,
}

pub(super) struct Workload {
    shared: Arc<Shared>,
    workers: JoinSet<()>,
}

/// All workers rest as long as this exists.
pub(super) struct Rest(#[expect(dead_code, reason = "held")] OwnedRwLockWriteGuard<()>);

impl Workload {
    /// Grants the usual roles, creates a key, and starts the workers. They rest until the returned [`Rest`] is dropped.
    pub(super) async fn begin(cluster: &Cluster, seed: u64) -> Result<(Self, Rest)> {
        let shared = Arc::new(Shared {
            recorder: Recorder::default(),
            gate: Arc::default(),
            is_over: AtomicBool::new(false),
        });
        let rest = Rest(shared.gate.clone().write_owned().await);
        let plaintexts = Arc::default();
        let mut workers = JoinSet::new();
        for node in NODES {
            let callers = callers_from(cluster, node, &shared.recorder)?;
            for number in 0..WORKERS_PER_NODE {
                let worker = Worker {
                    rng: Draws::of_worker(seed, node * WORKERS_PER_NODE + number).0,
                    callers: callers.clone(),
                    recorder: shared.recorder.clone(),
                    plaintexts: Arc::clone(&plaintexts),
                    weights: kinds().map(|_| 1).collect(),
                    keys: NUMBERS,
                    has_all_algorithms: true,
                    memory: NUMBERS * CALLS_PER_NUMBER,
                    destroys: false,
                    now: Now::default(),
                };
                workers.spawn(work(shared.clone(), worker));
            }
        }
        let admin = caller(cluster, "admin", None, &shared.recorder)?;
        for (principal, keyring, role) in [
            ("ops", "*", "operator"),
            ("app", "pay", "user"),
            ("guest", "demo", "user"),
        ] {
            let right = format!("allow {principal} {role} on {keyring}");
            admin.call(Asked::Grant(right)).await;
        }
        // A short trial may draw no new key.
        let key = "demo/k0".to_owned();
        admin.call(Asked::CreateKey { key, later: false }).await;
        Ok((Self { shared, workers }, rest))
    }

    /// Waits until no call is under way, and lets none begin.
    pub(super) async fn rest(&self) -> Rest {
        Rest(self.shared.gate.clone().write_owned().await)
    }

    /// Other callers rest with the workers if each of their calls holds a share of this lock.
    pub(super) fn gate(&self) -> &Arc<RwLock<()>> {
        &self.shared.gate
    }

    pub(super) fn recorder(&self) -> &Recorder {
        &self.shared.recorder
    }

    /// Waits, for 20 seconds at most, until this many more calls have a definite answer.
    pub(super) async fn settles(&self, calls: usize) -> Result<()> {
        let begun = self.recorder().look(|history| history.calls.len());
        let settled = |history: &History| {
            let new = history.calls.iter().skip(begun);
            new.filter(|call| call.is_settled()).count()
        };
        conclave_harness::until(&format!("{calls} calls that are answered"), async || {
            (self.recorder().look(settled) >= calls).then_some(())
        })
        .await
    }

    pub(super) async fn end(mut self) -> Result<History> {
        self.shared.is_over.store(true, Ordering::Relaxed);
        while let Some(worker) = self.workers.join_next().await {
            worker?;
        }
        Ok(self.shared.recorder.history())
    }
}

async fn work(shared: Arc<Shared>, mut worker: Worker) {
    while !shared.is_over.load(Ordering::Relaxed) {
        let pause = worker.rng.random_range(0..=PAUSE_MS_MAX);
        sleep(Duration::from_millis(pause)).await;
        let _turn = shared.gate.read().await;
        // Check again, because the worker may have waited long.
        if !shared.is_over.load(Ordering::Relaxed) {
            let calls = shared.recorder.look(|history| history.calls.len());
            worker.now = Now {
                time_ms: OsClock.now().0,
                repeat_from: elapsed().saturating_sub(REPEATED_WITHIN),
                leap_at: Duration::ZERO,
                first_key: calls / CALLS_PER_NUMBER,
            };
            worker.work().await;
        }
    }
}

/// Calls one node, or all nodes if `node` is `None`.
pub(super) fn caller(
    cluster: &Cluster,
    principal: &str,
    node: Option<u64>,
    recorder: &Recorder,
) -> Result<Caller> {
    let client = match node {
        Some(node) => cluster.client_at(principal, node)?,
        None => cluster.client(principal)?,
    };
    Ok(Caller {
        principal: principal.to_owned(),
        client,
        recorder: recorder.clone(),
        now: elapsed as Stopwatch,
    })
}

fn callers_from(
    cluster: &Cluster,
    node: u64,
    recorder: &Recorder,
) -> Result<BTreeMap<&'static str, Caller>> {
    let of = |principal: &'static str| {
        let client = cluster.client_from(principal, node)?;
        let caller = Caller {
            principal: principal.to_owned(),
            client: client.with_deadline(CALL_DEADLINE),
            recorder: recorder.clone(),
            now: elapsed as Stopwatch,
        };
        anyhow::Ok((principal, caller))
    };
    PRINCIPALS.into_iter().map(of).collect()
}
