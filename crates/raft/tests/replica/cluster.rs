//! Tests replication with three nodes in one process.

use crate::support::{Cluster, by, form, grant, has_grant, is_done, long, soon};
use conclave_core::{AuditSequence, NodeId, Outcome};
use conclave_env::{Batch, Database, Storage as _, StoreError};
use conclave_raft::inspect::{META_TABLE, PURGED_ROW, STATE_DATABASE};
use conclave_raft::{ProposeError, RaftError, Replica, Role};
use std::time::Duration;
use tokio::time::{Instant, sleep};

fn whole_log(cluster: &Cluster, id: u64) -> Vec<(AuditSequence, Vec<u8>)> {
    let replica = cluster.replica(id);
    replica.audit_records(AuditSequence(0), 10_000).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_proposes_and_all_agree() {
    let cluster = Cluster::start(3).await;
    let mut number = 0;
    for id in 1..=3 {
        for _ in 0..20 {
            number += 1;
            cluster.must(id, grant(number)).await;
        }
    }
    let (size, _) = cluster.converge().await;
    // Forming the cluster leaves one record, together with the grant for its admin. Each other grant leaves one more.
    let records = whole_log(&cluster, 2);
    assert_eq!(records.len() as u64, size);
    assert_eq!(records.first().unwrap().0, AuditSequence(0));
    assert_eq!(records, whole_log(&cluster, 3));
    assert_eq!(
        cluster
            .replica(1)
            .audit_records(AuditSequence(5), 3)
            .unwrap(),
        records[5..8]
    );
    // The nodes remember the request, so the same request leaves no second record.
    cluster.must(2, grant(1)).await;
    assert_eq!(cluster.converge().await.0, size);
}

#[tokio::test(start_paused = true)]
async fn many_proposals_share_one_stream() {
    let cluster = Cluster::start(3).await;
    let follower = cluster.followers().await[0];
    let answers = (1..=3000).map(|number| cluster.propose(follower, grant(number)));
    let answers = futures::future::join_all(answers);
    for answer in answers.await {
        assert!(is_done(&answer.unwrap()));
    }
    assert!(
        cluster.wires.connections(NodeId(follower)) <= 2,
        "one connection a peer"
    );
    cluster.converge().await;
}

#[tokio::test(start_paused = true)]
async fn proposals_that_wait_for_a_dead_leader_share_its_connections() {
    let mut cluster = Cluster::start(3).await;
    let (leader, followers) = (cluster.leader().await, cluster.followers().await);
    cluster.kill_together(&[leader, followers[1]]).await;
    let node = NodeId(followers[0]);
    let before = cluster.wires.attempts(node);
    let answers = (1..=100).map(async |number: u32| {
        sleep(Duration::from_micros(200) * number).await;
        let deadline = Instant::now() + Duration::from_millis(300);
        let command = by(node.0, grant(number.into()));
        cluster.replica(node.0).propose(&command, deadline).await
    });
    for answer in futures::future::join_all(answers).await {
        assert!(
            matches!(answer, Err(ProposeError::NotProposed { .. })),
            "{answer:?}"
        );
    }
    let tried = cluster.wires.attempts(node) - before;
    assert!((1..60).contains(&tried), "{tried} connections");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_on_a_follower_sees_what_was_acknowledged() {
    let cluster = Cluster::start(3).await;
    let followers = cluster.followers().await;
    for number in 1..=200 {
        cluster.propose(followers[0], grant(number)).await.unwrap();
        let reader = cluster.replica(followers[1]);
        reader.read_index(soon()).await.unwrap();
        assert!(has_grant(reader, number), "a stale read of {number}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_others_go_on_when_the_leader_dies_and_it_catches_up() {
    let mut cluster = Cluster::start(3).await;
    let mut number = 0;
    for _ in 0..3 {
        let leader = cluster.leader().await;
        number += 1;
        cluster.propose(leader, grant(number)).await.unwrap();
        cluster.kill(leader).await;
        let survivor = cluster.running()[0];
        let start = Instant::now();
        number += 1;
        cluster.must(survivor, grant(number)).await;
        assert!(
            start.elapsed() < Duration::from_secs(5),
            "took {:?}",
            start.elapsed()
        );
        cluster.run(leader).await;
        cluster.converge().await;
        let missing = (1..=number).find(|n| !has_grant(cluster.replica(leader), *n));
        assert_eq!(missing, None, "acknowledged, and lost by node {leader}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn power_failure_of_all_loses_nothing_acknowledged() {
    let mut cluster = Cluster::start(3).await;
    for round in 0..4 {
        for number in round * 50..(round + 1) * 50 {
            cluster
                .propose(1 + number % 3, grant(number))
                .await
                .unwrap();
        }
        cluster.kill_together(&[1, 2, 3]).await;
        cluster.run_all().await;
        let (size, _) = cluster.converge().await;
        assert_eq!(size, 1 + (round + 1) * 50);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lags_far_is_sent_a_snapshot() {
    let mut cluster = Cluster::prepare(3).await;
    (cluster.snapshot_every, cluster.keep) = (100, 4_000);
    cluster.form().await;
    let lagging = cluster.followers().await[0];
    for round in 0..3 {
        cluster.kill(lagging).await;
        let proposer = cluster.running()[0];
        for number in 0..350 {
            cluster
                .propose(proposer, grant(round * 350 + number))
                .await
                .unwrap();
        }
        let behind = cluster.replica(proposer).status().last_log;
        // A node that still has the entries would send them instead of a snapshot. (A leader may keep what it was sending to a node
        // that died.)
        cluster.purge(&cluster.running()).await;
        cluster.run(lagging).await;
        let (size, root) = cluster.converge().await;
        assert_eq!(size, 1 + (round + 1) * 350);
        cluster
            .eventually("the snapshot that arrived", |cluster| {
                let status = cluster.replica(lagging).status();
                (status.snapshot + 200 > behind).then_some(())
            })
            .await;
        let records = whole_log(&cluster, lagging);
        assert_eq!(records, whole_log(&cluster, proposer));
        // The installed state survives a power failure.
        cluster.kill(lagging).await;
        cluster.run(lagging).await;
        assert_eq!(cluster.converge().await, (size, root));
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_ends_leadership_and_the_node_comes_back_in_the_same_process() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.propose(leader, grant(1)).await.unwrap();
    let full = StoreError::NoSpace {
        path: "memory".into(),
    };
    cluster.disks[&leader].fail_writes(Some(full));
    let command = by(leader, grant(2));
    let answer = cluster.replica(leader).propose(&command, soon()).await;
    let Err(ProposeError::Stopped { fault }) = answer else {
        panic!("{answer:?}")
    };
    assert!(fault.contains("no space left"), "{fault}");
    let status = cluster.replica(leader).status();
    assert_eq!((status.role, status.leader), (Role::Stopped, None));
    assert_eq!(status.fault.as_deref(), Some(fault.as_str()));
    let other = if leader == 1 { 2 } else { 1 };
    let start = Instant::now();
    cluster.must(other, grant(3)).await;
    assert!(
        start.elapsed() < Duration::from_secs(5),
        "took {:?}",
        start.elapsed()
    );
    assert!(cluster.replica(leader).read_index(soon()).await.is_err());
    cluster.stop(leader).await;
    // As long as the disk is full, the node does not start, and does not panic.
    let (env, config) = (cluster.env(leader), cluster.config(leader));
    let refused = Replica::start(&env, config).await;
    assert!(matches!(
        refused,
        Err(RaftError::Storage(StoreError::NoSpace { .. }))
    ));
    cluster.disks[&leader].fail_writes(None);
    cluster.run(leader).await;
    cluster.converge().await;
    assert!(has_grant(cluster.replica(leader), 3));
    cluster.must(leader, grant(4)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_hands_over_leadership_and_closes_the_databases() {
    let mut cluster = Cluster::start(3).await;
    for number in 1..=5 {
        let leader = cluster.leader().await;
        cluster.propose(leader, grant(number)).await.unwrap();
        cluster.stop(leader).await;
        // This opens the same databases in the same process. It fails with `InUse` if anything still holds them.
        cluster.run(leader).await;
    }
    cluster.converge().await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_stops_too_late_takes_further_calls_without_a_panic() {
    const HANG: Duration = Duration::from_secs(60);
    let mut cluster = Cluster::start(3).await;
    let (leader, late) = (cluster.leader().await, cluster.followers().await[0]);
    // In the election, the node waits for its disk to save a vote.
    cluster.disks[&late].set_sync_delay(HANG);
    cluster.kill(leader).await;
    sleep(HANG / 4).await;
    let replica = cluster.replica(late);
    replica.shutdown(Duration::from_secs(3)).await;
    sleep(HANG * 2).await;
    replica.trigger_snapshot().await;
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_nothing_is_acknowledged_and_no_read_succeeds() {
    let mut cluster = Cluster::start(3).await;
    let followers = cluster.followers().await;
    let leader = cluster.leader().await;
    cluster.kill_together(&followers).await;
    let deadline = Instant::now() + Duration::from_secs(2);
    let replica = cluster.replica(leader);
    let command = by(leader, grant(7));
    let (answer, read) = tokio::join!(
        replica.propose(&command, deadline),
        replica.read_index(deadline)
    );
    let is_open = matches!(
        answer,
        Err(ProposeError::Unknown { .. } | ProposeError::NotProposed { .. })
    );
    assert!(is_open, "{answer:?}");
    assert!(read.is_err());
    assert!(!has_grant(replica, 7));
    for id in followers {
        cluster.run(id).await;
    }
    cluster.converge().await;
}

#[tokio::test(start_paused = true)]
async fn a_command_that_is_too_long_is_refused_and_a_second_form_is_nothing() {
    let cluster = Cluster::start(3).await;
    let huge = long(120_000);
    let refused = cluster.replica(1).propose(&huge, soon()).await;
    assert!(
        matches!(refused, Err(ProposeError::NotProposed { .. })),
        "{refused:?}"
    );
    // A second `Form` changes nothing, and its outcome says so on every node.
    assert_eq!(cluster.propose(3, form()).await.unwrap(), Outcome::None);
    cluster.converge().await;
}

/// Otherwise, the node would skip entries that the log no longer has, and nobody would know.
#[tokio::test(start_paused = true)]
async fn a_state_that_ends_before_its_log_begins_is_damaged() {
    let mut cluster = Cluster::prepare(1).await;
    (cluster.snapshot_every, cluster.keep) = (10, 0);
    cluster.form().await;
    for number in 0..30 {
        cluster.propose(1, grant(number)).await.unwrap();
    }
    let (log, meta) = META_TABLE;
    let purged = |cluster: &Cluster| cluster.disks[&1].durable_row(log, meta, PURGED_ROW);
    cluster.eventually("a log that is purged", purged).await;
    cluster.stop(1).await;
    let state = cluster.disks[&1].open(Database {
        name: STATE_DATABASE,
        tables: &["meta"],
    });
    let state = state.unwrap();
    for snapshot in state.checkpoints().unwrap() {
        state.remove_checkpoint(&snapshot.name).unwrap();
    }
    let mut batch = Batch::new();
    batch.delete("meta", *b"raft");
    state.write(batch).unwrap();
    drop(state);
    let started = Replica::start(&cluster.env(1), cluster.config(1)).await;
    let error = started.err().expect("it must not start");
    let is_damage = matches!(error, RaftError::Storage(StoreError::Corrupt { .. }));
    assert!(is_damage, "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_wrong_address_in_one_nodes_file_can_be_corrected() {
    let mut cluster = Cluster::prepare(3).await;
    cluster.mistake = Some((1, 3));
    cluster.form().await;
    cluster.stop(1).await;
    cluster.mistake = None;
    cluster.run(1).await;
    for id in 1..=3 {
        cluster.propose(id, grant(id)).await.unwrap();
    }
    cluster.converge().await;
}
