//! Keeps one cluster with working clients through many trials, and checks after each trial what must hold.

use super::draws::Draws;
use super::ledger::Ledger;
use super::workload::{Rest, Workload, caller};
use anyhow::{Context as _, Result, bail};
use conclave_checker::evidence::Evidence;
use conclave_checker::history::{Answer, Asked, History, MessageId};
use conclave_checker::invariants::judge_evidence;
use conclave_client::v1::{NodeStatus, SealState};
use conclave_harness::{Cluster, LoopDisk, NODES, Options, until};
use futures::future::join_all;
use std::collections::BTreeMap;

/// The most violations that one check reports.
const TOLD_MAX: usize = 10;

pub(super) struct Arena {
    /// They come first, because the cluster cannot delete its files while they are mounted.
    pub(super) disks: Vec<LoopDisk>,
    pub(super) cluster: Cluster,
    /// The clients rest between trials.
    pub(super) work: Workload,
    rest: Option<Rest>,
    ledger: Ledger,
    /// How many calls of the history were checked.
    calls_seen: usize,
    /// How many bytes of each node's log were checked.
    logs_seen: BTreeMap<u64, u64>,
}

impl Arena {
    /// Starts a cluster whose clients rest until [`Arena::go`].
    pub(super) async fn open(options: Options, seed: u64) -> Result<Self> {
        Self::with(Cluster::start(options).await?, seed).await
    }

    /// Takes a cluster that was started in another way. Its clients rest, too.
    pub(super) async fn with(cluster: Cluster, seed: u64) -> Result<Self> {
        let (work, rest) = Workload::begin(&cluster, seed).await?;
        Ok(Self {
            disks: Vec::new(),
            cluster,
            work,
            rest: Some(rest),
            ledger: Ledger::default(),
            calls_seen: 0,
            logs_seen: BTreeMap::new(),
        })
    }

    /// Lets the clients work.
    pub(super) fn go(&mut self) {
        self.rest = None;
    }

    /// Waits until no call is under way, and lets none begin.
    pub(super) async fn rest(&mut self) {
        if self.rest.is_none() {
            self.rest = Some(self.work.rest().await);
        }
    }

    /// Starts nodes that were killed, all at once, and lets custodians unseal them.
    pub(super) async fn bring_back(&mut self, ids: &[u64]) -> Result<()> {
        for id in ids {
            if !self.cluster.node(*id).is_started() {
                self.cluster.node(*id).spawn()?;
            }
        }
        for id in ids {
            self.cluster.answers(*id).await?;
        }
        for id in ids {
            self.cluster.catches_up(*id).await?;
            let status = self.cluster.status(*id).await?;
            if status.seal() != SealState::Unsealed {
                self.cluster
                    .unseal(*id)
                    .await
                    .with_context(|| format!("unsealing node {id}"))?;
            }
        }
        Ok(())
    }

    /// Lets the clients rest, and lists what is wrong: nodes that panicked, a log that is not the one that was read
    /// before, and acknowledged calls that are not in the log. An error is a violation, too: nodes do not answer, do
    /// not reach the same log, or do not open a message.
    pub(super) async fn check(&mut self, draws: &mut Draws) -> Result<Vec<String>> {
        self.rest().await;
        let mut broken = self.panics();
        self.open_messages(draws).await?;
        let statuses = self.same_everywhere().await?;
        let reader = draws.one(NODES);
        self.ledger
            .read_on(&self.cluster.client_at("admin", reader)?)
            .await?;
        for status in statuses {
            let root = self.ledger.root(status.audit_size);
            if root.as_ref().map(<[u8; 32]>::as_slice) != Some(status.audit_root.as_slice()) {
                broken.push(format!(
                    "node {} says that the root of {} records is {}, and they were read otherwise",
                    status.node_id,
                    status.audit_size,
                    hex::encode(status.audit_root)
                ));
            }
        }
        broken.extend(self.lost());
        broken.truncate(TOLD_MAX);
        Ok(broken)
    }

    /// The messages of panics since the last check.
    pub(super) fn panics(&mut self) -> Vec<String> {
        let mut found = Vec::new();
        for node in self.cluster.nodes() {
            let seen = self.logs_seen.entry(node.id()).or_default();
            let text = node.log_since(*seen);
            *seen = node.log_bytes();
            if let Some(at) = text.find("panicked at") {
                let text: String = text[at..].chars().take(300).collect();
                found.push(format!("node {} panicked: {text}", node.id()));
            }
        }
        found
    }

    /// Waits until all nodes have the same log and have applied it to the end.
    async fn same_everywhere(&self) -> Result<Vec<NodeStatus>> {
        until("all nodes at the same entry", async || {
            let statuses = join_all(NODES.map(|id| self.cluster.status(id))).await;
            let statuses: Vec<NodeStatus> = statuses.into_iter().collect::<Result<_>>().ok()?;
            let place = |it: &NodeStatus| (it.last_log_index, it.applied_index, it.audit_size);
            let is_same = statuses
                .windows(2)
                .all(|pair| place(&pair[0]) == place(&pair[1]));
            let is_done = |it: &NodeStatus| it.last_log_index == it.applied_index;
            (is_same && statuses.iter().all(is_done)).then_some(statuses)
        })
        .await
    }

    /// Lets every node decrypt a message of any age. The answers go into the history and are judged there.
    async fn open_messages(&self, draws: &mut Draws) -> Result<()> {
        let recorder = self.work.recorder();
        let count = recorder.look(|history| history.messages.len());
        if count == 0 {
            return Ok(());
        }
        for id in NODES {
            let messages = vec![MessageId(draws.one(0..count))];
            let caller = caller(&self.cluster, "app", Some(id), recorder)?;
            let call = caller.call(Asked::Decrypt { messages }).await;
            let answer = recorder.look(|history| history.calls[call.0].answer().cloned());
            if let None | Some(Answer::Unknown(_)) = answer {
                bail!("node {id} is well, and answers a decrypt with {answer:?}");
            }
        }
        Ok(())
    }

    /// Calls that were acknowledged since the last check and are not in the log.
    fn lost(&mut self) -> Vec<String> {
        let seen = self.calls_seen;
        let look = |history: &History| {
            let mut lost = Vec::new();
            for call in history.calls.iter().skip(seen) {
                let Some((operation, moment)) = call.asked.operation().zip(call.acknowledged())
                else {
                    continue;
                };
                // If every item of a batch was refused, nothing was done.
                if let Some(Answer::Opened(items)) = call.answer()
                    && items.iter().all(Result::is_err)
                {
                    continue;
                }
                if !self.ledger.has_done(&call.principal, &call.request) {
                    lost.push(format!(
                        "{operation} by {}, request {}, was acknowledged at {} ms and is not in the log",
                        call.principal,
                        hex::encode(&call.request),
                        moment.at.as_millis()
                    ));
                }
            }
            (lost, history.calls.len())
        };
        let (lost, calls_seen) = self.work.recorder().look(look);
        self.calls_seen = calls_seen;
        lost
    }

    /// Applies all invariants to the run so far.
    pub(super) fn judge(&self) -> Vec<String> {
        judged(self.work.recorder().history(), &self.ledger, &self.cluster)
    }

    /// How many calls were begun, and how many of them acknowledged.
    pub(super) fn counts(&self) -> (usize, usize) {
        self.work.recorder().look(|history| {
            let done = history
                .calls
                .iter()
                .filter(|call| call.acknowledged().is_some());
            (history.calls.len(), done.count())
        })
    }

    /// The size of the audit log when it was last read.
    pub(super) fn records(&self) -> u64 {
        self.ledger.size()
    }

    /// Ends the run. The files are kept unless `all_well`.
    pub(super) async fn close(mut self, all_well: bool) -> Result<()> {
        self.rest = None;
        self.work.end().await?;
        self.disks.clear();
        if all_well {
            self.cluster.finish()?;
        }
        Ok(())
    }
}

/// Applies all invariants to a history and a log.
pub(super) fn judged(history: History, ledger: &Ledger, cluster: &Cluster) -> Vec<String> {
    let evidence = Evidence {
        history,
        leaves: ledger.leaves().to_vec(),
        admins: vec!["admin".to_owned()],
        threshold: cluster.ceremony().threshold(),
    };
    let violations = judge_evidence(&evidence);
    violations
        .iter()
        .take(TOLD_MAX)
        .map(ToString::to_string)
        .collect()
}
