//! Trials in which a node is frozen with SIGSTOP and continued with SIGCONT. The node does not know that the others
//! went on. What clients were told meanwhile binds it as soon as it runs again.

use super::arena::Arena;
use super::draws::Draws;
use super::report::Report;
use super::settings::{Kind, Settings};
use super::trials::trials;
use super::workload::caller;
use anyhow::{Context as _, Result, ensure};
use conclave_checker::calls::Caller;
use conclave_checker::history::{Answer, Asked, CallId, Recorder};
use conclave_core::Transition;
use conclave_harness::{Cluster, NODES, Options};
use futures::future::join_all;
use std::time::Duration;
use tokio::time::sleep;

/// Uses that wait at the frozen node until it runs again.
const WAITING: usize = 8;
/// After this time, the frozen node's kernel has these uses.
const HANDED_OVER: Duration = Duration::from_millis(100);

pub(super) async fn run(settings: Settings) -> Result<Report> {
    let arena = Arena::open(Options::default(), settings.seed).await?;
    trials(Kind::Freeze, settings, arena, one).await
}

async fn one(arena: &mut Arena, draws: &mut Draws, report: &mut Report) -> Result<Vec<String>> {
    let leader = arena.cluster.leader().await?;
    let victim = if draws.is(1, 2) {
        leader
    } else {
        draws.one(NODES)
    };
    report.count(if victim == leader {
        "leader frozen"
    } else {
        "follower frozen"
    });
    let probe = Probe::new(arena, victim, report.trials)?;
    probe.begin().await?;
    arena.go();
    sleep(draws.millis(50..=400)).await;
    arena.cluster.node(victim).freeze()?;
    let thawed = frozen(&probe, draws, &arena.cluster, victim).await;
    // Whatever went wrong, no process stays frozen.
    arena.cluster.node(victim).thaw()?;
    let uses = thawed?;
    let broken = probe.end(uses).await;
    sleep(draws.millis(0..=300)).await;
    Ok(broken)
}

/// The other nodes suspend the key and revoke the role. Then the frozen node is asked for uses, which it answers when
/// it runs again.
async fn frozen(
    probe: &Probe,
    draws: &mut Draws,
    cluster: &Cluster,
    victim: u64,
) -> Result<Vec<tokio::task::JoinHandle<CallId>>> {
    probe.forbid(cluster, victim).await?;
    sleep(draws.millis(0..=2_000)).await;
    let uses = probe.ask_late();
    sleep(HANDED_OVER).await;
    Ok(uses)
}

/// A key that is suspended and a role that is revoked while the node is frozen.
struct Probe {
    key: String,
    recorder: Recorder,
    admin: Caller,
    /// `app` and `guest` call the frozen node only.
    app: Caller,
    guest: Caller,
}

impl Probe {
    fn new(arena: &Arena, victim: u64, trial: u64) -> Result<Self> {
        let recorder = arena.work.recorder().clone();
        let at = |principal: &str| caller(&arena.cluster, principal, Some(victim), &recorder);
        Ok(Self {
            key: format!("frozen/k{trial}"),
            admin: caller(&arena.cluster, "admin", None, &recorder)?,
            app: at("app")?,
            guest: at("late")?,
            recorder,
        })
    }

    /// Lets both principals use the key at the node that will be frozen.
    async fn begin(&self) -> Result<()> {
        let create = Asked::CreateKey {
            key: self.key.clone(),
            later: false,
        };
        self.must(&self.admin, create).await?;
        self.must(&self.admin, Asked::Grant(Self::right("app")))
            .await?;
        self.must(&self.admin, Asked::Grant(Self::right("late")))
            .await?;
        self.must(&self.app, self.encrypt("before, app")).await?;
        self.must(&self.guest, self.encrypt("before, late")).await
    }

    async fn forbid(&self, cluster: &Cluster, victim: u64) -> Result<()> {
        // Begin at a node that is not frozen.
        let first = Cluster::others(victim).next().context("there are two")?;
        let mut admin = self.admin.clone();
        admin.client = cluster.client_from("admin", first)?;
        let suspend = Asked::Transition {
            key: self.key.clone(),
            version: None,
            transition: Transition::Suspend,
        };
        self.must(&admin, suspend).await?;
        self.must(&admin, Asked::Revoke(Self::right("late"))).await
    }

    fn ask_late(&self) -> Vec<tokio::task::JoinHandle<CallId>> {
        let ask = |number: usize| {
            let caller = if number.is_multiple_of(2) {
                &self.app
            } else {
                &self.guest
            };
            let (caller, asked) = (caller.clone(), self.encrypt(&format!("late {number}")));
            tokio::spawn(async move { caller.call(asked).await })
        };
        (0..WAITING).map(ask).collect()
    }

    /// Lists the late and the new uses that were carried out although they were forbidden.
    async fn end(&self, late: Vec<tokio::task::JoinHandle<CallId>>) -> Vec<String> {
        let mut calls: Vec<CallId> = Vec::new();
        for call in join_all(late).await {
            match call {
                Ok(call) => calls.push(call),
                Err(error) => return vec![error.to_string()],
            }
        }
        calls.push(self.app.call(self.encrypt("after, app")).await);
        calls.push(self.guest.call(self.encrypt("after, late")).await);
        let answer = |call: CallId| self.recorder.look(|it| it.calls[call.0].answer().cloned());
        let answers = calls.into_iter().map(answer);
        let carried_out = answers.filter(|it| matches!(it, Some(Answer::Encrypted(_)) | None));
        carried_out
            .map(|answer| format!("a use of {} after it was forbidden: {answer:?}", self.key))
            .collect()
    }

    fn right(principal: &str) -> String {
        format!("allow {principal} user on frozen")
    }

    fn encrypt(&self, text: &str) -> Asked {
        Asked::Encrypt {
            key: self.key.clone(),
            version: None,
            plaintexts: vec![format!("{} {text}", self.key).into_bytes()],
        }
    }

    async fn must(&self, caller: &Caller, asked: Asked) -> Result<()> {
        let what = format!("{asked:?}");
        let call = caller.call(asked).await;
        let done = self
            .recorder
            .look(|it| it.calls[call.0].acknowledged().is_some());
        let answer = self.recorder.look(|it| it.calls[call.0].answer().cloned());
        ensure!(done, "{what} was answered {answer:?}");
        Ok(())
    }
}
