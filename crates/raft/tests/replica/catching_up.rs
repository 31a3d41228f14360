//! Tests nodes that were away, and nodes with slow links.

use crate::support::{Cluster, grant, is_done, long};
use conclave_core::NodeId;
use conclave_env::{Batch, Database, Storage as _};
use conclave_raft::inspect::{LOG_TABLE, META_TABLE, PURGED_ROW};
use std::ops::Range;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const STATE: Database = Database {
    name: "state",
    tables: &[],
};

impl Cluster {
    /// Three nodes, one of which is down and needs a snapshot when it comes back. Also returns the id of that node, and the id of a
    /// running one.
    async fn with_one_left_behind(grants: u64) -> (Self, u64, u64) {
        let mut cluster = Self::prepare(3).await;
        (cluster.snapshot_every, cluster.keep) = (100, 20_000);
        cluster.form().await;
        let away = cluster.followers().await[0];
        cluster.kill(away).await;
        let here = cluster.running()[0];
        cluster.grant_all(here, 0..grants).await;
        cluster.purge(&cluster.running()).await;
        (cluster, away, here)
    }

    async fn grant_all(&self, by: u64, numbers: Range<u64>) {
        let all = numbers.map(|number| self.propose(by, grant(number)));
        for outcome in futures::future::join_all(all).await {
            assert!(is_done(&outcome.unwrap()));
        }
    }
}

/// A node applies entries that others have committed, even if its own log has not written them yet.
#[tokio::test(start_paused = true)]
async fn a_node_catches_up_from_a_leader_whose_state_was_ahead_of_its_log() {
    let (mut cluster, away, here) = Cluster::with_one_left_behind(10).await;
    cluster.grant_all(here, 10..20).await;
    let (applied, _) = cluster.converge().await;
    for node in (1..=3).filter(|it| *it != away) {
        cluster.stop(node).await;
    }
    let log = Database {
        name: LOG_TABLE.0,
        tables: &[LOG_TABLE.1, META_TABLE.1],
    };
    let mut lost = Batch::new();
    lost.delete_range(LOG_TABLE.1, applied.to_be_bytes(), u64::MAX.to_be_bytes());
    cluster.disks[&here]
        .open_journal(log)
        .unwrap()
        .write(lost)
        .unwrap();
    for node in [here, away] {
        cluster.run(node).await;
    }
    cluster.grant_all(here, 20..21).await;
    cluster.converge().await;
}

/// Several newer snapshots are taken before the first one has arrived.
#[tokio::test(start_paused = true)]
async fn a_node_behind_a_slow_link_catches_up_while_writes_go_on() {
    let (mut cluster, slow, here) = Cluster::with_one_left_behind(600).await;
    let link = cluster.wires.clone();
    link.allow(NodeId(slow), 0);
    cluster.run(slow).await;
    let mut number = 600;
    while cluster.disks[&slow].installs() == 0 {
        assert!(
            number < 4_000,
            "it is sent one snapshot after the other, and never a whole one"
        );
        link.allow(NodeId(slow), 200);
        cluster.propose(here, grant(number)).await.unwrap();
        number += 1;
    }
    assert!(number > 900, "the link was not slow: {number}");
    // The log still has the entries after that snapshot, although newer snapshots were taken.
    while cluster.replica(slow).status().applied < cluster.replica(here).status().snapshot {
        assert!(number < 8_000, "it does not catch up");
        link.allow(NodeId(slow), 2_000);
        cluster.propose(here, grant(number)).await.unwrap();
        number += 1;
    }
    link.speed_up(NodeId(slow));
    cluster.converge().await;
    assert_eq!(cluster.disks[&slow].installs(), 1);
    // The state came from another node, and is compared like a state that was read at a start.
    cluster.assert_confirmed(&[slow]).await;
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_breaks_goes_on_where_it_ended() {
    let (mut cluster, away, here) = Cluster::with_one_left_behind(4_000).await;
    let (link, node) = (cluster.wires.clone(), NodeId(away));
    let before = link.carried(node);
    link.allow(node, 400_000);
    cluster.run(away).await;
    for _ in 0..2 {
        let used_up = |_: &Cluster| (link.allowed(node) == Some(0)).then_some(());
        cluster.eventually("half of a snapshot", used_up).await;
        // The first time the connection breaks, the second time the power fails.
        cluster.kill(away).await;
        link.allow(node, 100_000);
        cluster.run(away).await;
    }
    link.speed_up(node);
    let (size, _) = cluster.converge().await;
    assert_eq!(size, 4_001, "of {here}");
    let carried = link.carried(node) - before;
    cluster.kill(away).await;
    let store = cluster.disks[&away].open(STATE).unwrap();
    let received = store.checkpoints().unwrap();
    let received = received.iter().find(|it| it.name.starts_with("r-"));
    let size: u64 = received.unwrap().files.iter().map(|file| file.size).sum();
    let size = size + cluster.disks[&away].durable_segment_bytes(STATE.name, 0) as u64;
    assert!(size > 600_000, "{size} bytes");
    assert!(
        carried < size + 250_000,
        "{carried} bytes went for a snapshot of {size}, and 500000 before it broke"
    );
}

/// No append may be so long that the leader gives it up before the link has carried it.
#[tokio::test(start_paused = true)]
async fn a_node_behind_a_slow_link_catches_up_from_the_log() {
    let mut cluster = Cluster::start(3).await;
    let away = cluster.followers().await[0];
    cluster.kill(away).await;
    let here = cluster.running()[0];
    for _ in 0..20 {
        cluster.propose(here, long(10_000)).await.unwrap();
    }
    let last = cluster.replica(here).status().last_log;
    let (link, node) = (cluster.wires.clone(), NodeId(away));
    link.allow(node, 0);
    cluster.run(away).await;
    let begun = Instant::now();
    // The link carries 150 kB a second, and the node lacks 4 MB.
    while cluster.replica(away).status().applied < last {
        assert!(
            begun.elapsed() < Duration::from_secs(60),
            "{} bytes went to it, and it has {:?}",
            link.carried(node),
            cluster.replica(away).status()
        );
        link.allow(node, 15_000 - link.allowed(node).unwrap());
        sleep(Duration::from_millis(100)).await;
    }
}

/// openraft does not purge entries that it is sending. If a node takes entries more slowly than they come, openraft sends for ever.
#[tokio::test(start_paused = true)]
async fn a_node_that_is_slower_than_the_writes_does_not_fill_the_disk() {
    let mut cluster = Cluster::prepare(3).await;
    (cluster.snapshot_every, cluster.keep) = (100, 20_000);
    cluster.form().await;
    let (leader, slow) = (cluster.leader().await, cluster.followers().await[0]);
    let (link, node) = (cluster.wires.clone(), NodeId(slow));
    link.allow(node, 0);
    // 210 kB a second are written, and 110 kB a second go to the slow node.
    for _ in 0..800 {
        cluster.propose(leader, long(1_000)).await.unwrap();
        link.allow(node, 11_000 - link.allowed(node).unwrap());
        sleep(Duration::from_millis(100)).await;
    }
    let status = cluster.replica(leader).status();
    let kept = status.last_log - status.purged;
    assert!(
        kept < 300,
        "{kept} entries, although a snapshot is taken after each hundred"
    );
    link.speed_up(node);
    cluster.converge().await;
}

/// For each comparison, all nodes take the digest of their states, and apply nothing meanwhile. So there must be few comparisons.
#[tokio::test(start_paused = true)]
async fn a_node_that_lags_compares_its_state_once_it_has_caught_up() {
    let mut cluster = Cluster::start(3).await;
    cluster.assert_confirmed(&[1, 2, 3]).await;
    let away = cluster.followers().await[0];
    cluster.kill(away).await;
    let here = cluster.running()[0];
    for _ in 0..40 {
        cluster.propose(here, long(10_000)).await.unwrap();
    }
    let last = cluster.replica(here).status().last_log;
    let (link, node) = (cluster.wires.clone(), NodeId(away));
    link.allow(node, 0);
    cluster.run(away).await;
    let begun = Instant::now();
    // The link carries 150 kB a second, and the node lacks 8 MB. Nobody writes anything.
    while cluster.replica(away).status().applied < last {
        assert!(begun.elapsed() < Duration::from_secs(180));
        link.allow(node, 15_000 - link.allowed(node).unwrap());
        sleep(Duration::from_millis(100)).await;
    }
    let more = cluster.replica(here).status().last_log - last;
    assert!(more <= 2, "{more} comparisons in {:?}", begun.elapsed());
    link.speed_up(node);
    cluster.assert_confirmed(&[away]).await;
}

/// A few entries can be long, and the log must still not fill the disk.
#[tokio::test(start_paused = true)]
async fn a_long_log_is_purged_however_few_its_entries_are() {
    let cluster = Cluster::start(1).await;
    for _ in 0..24 {
        cluster.propose(1, long(40_000)).await.unwrap();
    }
    let (log, meta) = META_TABLE;
    let purged = |cluster: &Cluster| cluster.disks[&1].durable_row(log, meta, PURGED_ROW);
    cluster.eventually("a log that is purged", purged).await;
}
