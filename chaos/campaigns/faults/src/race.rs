//! Callers who race for a few keys without a pause, through gRPC and the doors. Each trial has new keys, and a checker that others
//! wrote judges its history (docs/internals/fault-injection.md).

mod racer;

use super::draws::Draws;
use super::report::Report;
use super::settings::Settings;
use anyhow::{Context as _, Result};
use conclave_checker::key_history::{Api, KeyCall, Outcome, is_conclusive, judge_keys};
use conclave_harness::{Cluster, requests, until_in};
use parking_lot::Mutex;
use racer::{Key, Racer};
use rand::seq::IndexedRandom as _;
use std::fs::File;
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::RwLock;
use tokio::task::JoinSet;

const ACCEPTED: &str = "racing calls that are linearizable";
const UNDECIDED: &str = "racing calls on which the checker gave up";
const KEYRING: &str = "race";
const RACE_MAX: Duration = Duration::from_secs(120);
const CALLERS_EACH_KEY: u64 = 3;

#[derive(Default)]
struct Board {
    keys: Vec<Key>,
    history: Vec<KeyCall>,
}

pub(super) struct Race {
    board: Arc<Mutex<Board>>,
    keys: u64,
    file: Option<File>,
    racers: JoinSet<()>,
}

impl Race {
    /// Each call holds a share of `gate`, which must be closed now.
    pub(super) async fn begin(
        cluster: &Cluster,
        settings: &Settings,
        gate: &Arc<RwLock<()>>,
    ) -> Result<Self> {
        let (board, mut racers) = (Arc::<Mutex<Board>>::default(), JoinSet::new());
        for number in 0..settings.racers {
            let mut racer = Racer::new(cluster, KEYRING, number).await?;
            let (board, gate) = (board.clone(), gate.clone());
            let mut draws = Draws::of_racer(settings.seed, number);
            racers.spawn(async move {
                loop {
                    let _turn = gate.read().await;
                    let key = board.lock().keys.choose(&mut draws.0).cloned();
                    let call = racer
                        .call(&key.expect("each trial begins with keys"), &mut draws)
                        .await;
                    board.lock().history.extend(call);
                }
            });
        }
        let open = |path: &std::path::PathBuf| {
            let opened = File::options().create(true).append(true).open(path);
            opened.with_context(|| format!("cannot write {}", path.display()))
        };
        Ok(Self {
            board,
            keys: settings.racers.div_ceil(CALLERS_EACH_KEY),
            file: settings.history.as_ref().map(open).transpose()?,
            racers,
        })
    }

    /// The names differ between clusters, so one file can hold the histories of many runs.
    pub(super) async fn make_keys(&self, cluster: &Cluster, trial: u64) -> Result<()> {
        let (run, mut keys) = (hex::encode(&cluster.layout().cluster_id()[..4]), Vec::new());
        for number in 0..self.keys {
            let request = requests::create_key(&format!("{KEYRING}/k-{run}-{trial}-{number}"));
            let made = cluster.client("admin")?.create_key(request).await?;
            keys.push(Key {
                name: made.name,
                id: made.key_id,
            });
        }
        self.board.lock().keys = keys;
        Ok(())
    }

    pub(super) async fn reaches(&self, calls: usize) -> Result<()> {
        let has_enough = async || (self.board.lock().history.len() >= calls).then_some(());
        until_in(RACE_MAX, &format!("{calls} racing calls"), has_enough).await
    }

    /// No call may be under way.
    pub(super) fn judge(&self, report: &mut Report) -> Result<Vec<String>> {
        let history = std::mem::take(&mut self.board.lock().history);
        if history.is_empty() {
            return Ok(Vec::new());
        }
        if let Some(mut file) = self.file.as_ref() {
            let lines = history
                .iter()
                .map(|it| serde_json::to_string(it).map(|line| line + "\n"));
            file.write_all(lines.collect::<Result<String, _>>()?.as_bytes())?;
        }
        for api in Api::ALL {
            let done = history
                .iter()
                .filter(|it| it.api == api && it.outcome == Outcome::Done);
            report.count_many(done_through(api), done.count() as u64);
        }
        let judged = judge_keys(&history);
        report.count_many(ACCEPTED, judged.accepted);
        report.count_many(UNDECIDED, judged.undecided);
        Ok(judged.violations)
    }

    /// Stops the racers, and checks that their calls have shown something.
    pub(super) fn end(self, report: &mut Report) {
        if self.racers.is_empty() || !report.is_well() {
            return;
        }
        if !is_conclusive(report.times(ACCEPTED), report.times(UNDECIDED)) {
            report.blame_all("the checker has given up on too many calls");
        }
        for api in Api::ALL.into_iter().take(self.racers.len()) {
            if report.times(&done_through(api)) == 0 {
                report.blame_all(&format!("no call through {api:?} has succeeded"));
            }
        }
    }
}

fn done_through(api: Api) -> String {
    format!("racing calls done through {api:?}")
}
