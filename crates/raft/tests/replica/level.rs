//! Tests the level of the cluster with nodes that support different levels (docs/adr/0024).

use crate::support::{Cluster, by, grant, soon, write_with};
use conclave_core::{Change, Command, Level, NodeId, Revision, State};
use conclave_env::StoreError;
use conclave_raft::{ProposeError, RaftError, Replica};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const OLD: Level = Level::FIRST;

/// Raises the level to the second one.
fn raise(number: u64) -> Command {
    let to = OLD.next();
    write_with(number, |it| it.change = Change::RaiseLevel { to })
}

impl Cluster {
    async fn of_levels(levels: [Level; 3]) -> Self {
        let mut cluster = Self::prepare(3).await;
        cluster.levels = (1..).zip(levels).collect();
        cluster.form().await;
        cluster
    }

    async fn upgrade(&mut self, id: u64, level: Level) {
        self.stop(id).await;
        self.levels.insert(id, level);
        self.run(id).await;
    }

    /// Waits until every node knows what all nodes support.
    async fn hears(&self, levels: [Level; 3]) {
        let known: BTreeMap<_, _> = (1..).map(NodeId).zip(levels.map(Some)).collect();
        self.eventually("the levels are known", |it| {
            let all = it.nodes.values().all(|node| node.replica.levels() == known);
            all.then_some(())
        })
        .await;
    }

    fn level(&self, id: u64) -> Level {
        self.replica(id).with_state(State::level)
    }
}

#[tokio::test(start_paused = true)]
async fn the_level_rises_when_the_last_node_supports_it() {
    let new = OLD.next();
    let mut cluster = Cluster::of_levels([new, new, OLD]).await;
    cluster.hears([new, new, OLD]).await;
    let deadline = Instant::now() + Duration::from_secs(1);
    let early = cluster.replica(1).propose(&raise(1), deadline).await;
    assert!(
        matches!(&early, Err(ProposeError::NotProposed { why }) if why.contains("node 3")),
        "{early:?}"
    );
    cluster.upgrade(3, new).await;
    cluster.hears([new; 3]).await;
    cluster.must(1, raise(2)).await;
    cluster.converge().await;
    assert_eq!([1, 2, 3].map(|id| cluster.level(id)), [new; 3]);
}

#[tokio::test(start_paused = true)]
async fn the_level_does_not_rise_while_a_node_is_away() {
    let mut cluster = Cluster::of_levels([OLD.next(); 3]).await;
    cluster.hears([OLD.next(); 3]).await;
    cluster.stop(3).await;
    let is_missed = |it: &Cluster, id| it.replica(id).levels()[&NodeId(3)].is_none();
    cluster
        .eventually("it is missed", |it| {
            (is_missed(it, 1) && is_missed(it, 2)).then_some(())
        })
        .await;
    let leader = cluster.leader().await;
    let deadline = Instant::now() + Duration::from_secs(1);
    let refused = cluster
        .replica(leader)
        .propose(&by(leader, raise(1)), deadline)
        .await;
    assert!(
        matches!(refused, Err(ProposeError::NotProposed { .. })),
        "{refused:?}"
    );
}

/// A node that goes back to the old version must not apply what it may not understand.
#[tokio::test(start_paused = true)]
async fn a_node_that_is_too_old_takes_no_part_and_says_why() {
    let new = OLD.next();
    let mut cluster = Cluster::of_levels([new; 3]).await;
    cluster.hears([new; 3]).await;
    let away = cluster.followers().await[0];
    let here = cluster.leader().await;
    // The node still answers, but the raise does not get into its log.
    let path = "disk".to_owned();
    cluster.disks[&away].fail_writes(Some(StoreError::NoSpace { path }));
    cluster.must(here, raise(1)).await;
    cluster.kill(away).await;
    cluster.disks[&away].fail_writes(None);
    cluster.levels.insert(away, OLD);
    cluster.run(away).await;
    let fault = cluster
        .eventually("it says why", |it| it.replica(away).level_fault())
        .await;
    assert!(fault.contains("upgrade this node"), "{fault}");
    assert_eq!(cluster.level(away), OLD);

    // It says the same when it gets a snapshot instead of the entries.
    cluster.stop(away).await;
    cluster.converge().await;
    let raised = Revision(cluster.replica(here).status().applied);
    for node in cluster.nodes.values() {
        let deadline = soon();
        while node.replica.erase(raised).await.is_err() {
            assert!(Instant::now() < deadline, "the log is not purged");
        }
    }
    cluster.run(away).await;
    let again = cluster.eventually("it says why again", |it| it.replica(away).level_fault());
    assert_eq!(again.await, fault);

    // It goes on after an upgrade.
    cluster.upgrade(away, new).await;
    cluster.must(away, grant(2)).await;
    cluster.converge().await;
    assert_eq!(cluster.level(away), new);

    cluster.stop(away).await;
    cluster.levels.insert(away, OLD);
    let (env, config) = (cluster.env(away), cluster.config(away));
    let started = timeout(Duration::from_secs(9), Replica::start(&env, config)).await;
    let Ok(Err(error @ RaftError::TooOld(_))) = started else {
        panic!("it started, or said something else");
    };
    assert_eq!(error.damage(), None);
    let other = cluster.followers().await[0];
    cluster.must(other, grant(3)).await;
}
