//! Tests replicas that drop the segments which the archive has.

use crate::members::replace;
use crate::support::{Cluster, is_done, write_with};
use conclave_core::audit::{Reach, SEGMENT_LEVEL, Subtree, leaf_hash, root_by_path, root_over};
use conclave_core::{
    Actor, AuditSequence, Authentication, BatchId, Body, Change, Command, EncryptionContext, Later,
    Level, NodeId, Operation, PrincipalName, RequestId, Table, UseBatch, UseRecord, UseRefusal,
    no_signatures,
};
use conclave_mem::{Cut, MemArchive};
use conclave_raft::export_survivor;
use conclave_raft::inspect::STATE_DATABASE;

const SEGMENT: u64 = 1 << 16;

/// Starts three nodes, each with an empty archive of its own.
async fn start() -> Cluster {
    let mut cluster = Cluster::prepare(3).await;
    cluster.archives = (1..=3).map(|id| (id, MemArchive::default())).collect();
    cluster.form().await;
    cluster
}

/// Adds 1,000 refusals for each of these numbers.
pub(crate) async fn fill(cluster: &Cluster, numbers: std::ops::Range<u64>) {
    let record = UseRecord {
        request: RequestId::default(),
        attempt: 0,
        principal: PrincipalName::new("stranger").unwrap(),
        authentication: Authentication::Certificate([1; 32]),
        source: "127.0.0.1:1".to_owned(),
        operation: Operation::GenerateRandom,
        key: None,
        destination: None,
        data_key: None,
        context: EncryptionContext::default(),
        destination_context: EncryptionContext::default(),
        aad_replaced: false,
        count: 1,
        refusal: Some(UseRefusal::PermissionDenied),
        exported_to: None,
        holds: None,
        later: Later::default(),
    };
    for sequence in numbers {
        let id = BatchId {
            incarnation: 1,
            sequence,
        };
        let batch = UseBatch::new(id, vec![record.clone(); 1_000]);
        cluster
            .propose(1, Command::new(NodeId(1), Body::Uses(batch)))
            .await
            .unwrap();
    }
    cluster.converge().await;
}

fn leaves(cluster: &Cluster, id: u64, count: usize) -> Option<Vec<Vec<u8>>> {
    let found = cluster.replica(id).audit_records(AuditSequence(0), count);
    Some(found.ok()?.into_iter().map(|(_, leaf)| leaf).collect())
}

/// Returns the whole log, and puts it into all archives.
fn archive(cluster: &Cluster) -> Vec<Vec<u8>> {
    let all = leaves(cluster, 1, usize::MAX).unwrap();
    for archive in cluster.archives.values() {
        archive.change(|it| it.clone_from(&all));
    }
    all
}

async fn report(cluster: &Cluster, id: u64, archived: u64, expired: u64) -> bool {
    let change = Change::Archived(Reach { archived, expired });
    let command = write_with(0, |it| (it.actor, it.change) = (Actor::Node, change));
    let outcome = cluster.propose(id, command).await.unwrap();
    cluster.converge().await;
    is_done(&outcome)
}

/// Checks the archive as far as it is good, and drops what may be dropped. Returns which of the first two segments the node has.
async fn follow(cluster: &Cluster, id: u64) -> [bool; 2] {
    while cluster.replica(id).check_archive() == Ok(true) {}
    cluster.replica(id).drop_archived().await.unwrap();
    [0, 1].map(|it| cluster.disks[&id].durable_segment_bytes(STATE_DATABASE, it) > 0)
}

fn assert_whole(cluster: &Cluster, id: u64, all: &[Vec<u8>]) {
    let replica = cluster.replica(id);
    assert!(
        leaves(cluster, id, all.len()).is_some_and(|it| it == all),
        "node {id}"
    );
    let (size, root) = replica.with_state(|it| (it.audit().size(), it.audit().root()));
    for (record, leaf) in (0..).zip(all).step_by(9_001) {
        let path = replica.inclusion_path(AuditSequence(record), size).unwrap();
        assert_eq!(root_by_path(leaf, record, size, &path), Some(root));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_drops_only_what_a_majority_and_the_node_itself_have_found() {
    let mut cluster = start().await;
    fill(&cluster, 0..133).await;
    cluster.purge(&[1, 2, 3]).await;
    let all = archive(&cluster);
    cluster.archives[&2].change(|it| it[100_000][5] ^= 1);
    cluster.archives[&3].change(|it| it.truncate(60_000));

    assert!(!report(&cluster, 1, 3, 0).await && !report(&cluster, 1, 1, 2).await);
    assert!(report(&cluster, 1, 2, 1).await);
    assert_eq!(follow(&cluster, 1).await, [true, true]);
    // Node 3 lies.
    assert!(report(&cluster, 3, 2, 2).await);
    for (id, kept) in [(1, [false, false]), (2, [false, true]), (3, [true, true])] {
        assert_eq!(follow(&cluster, id).await, kept, "node {id}");
        assert_whole(&cluster, id, &all);
        let personal = cluster
            .replica(id)
            .personal_data(AuditSequence(0), 1)
            .unwrap();
        assert!((SEGMENT - 256..=SEGMENT).contains(&personal[0].0.0));
    }

    // A changed archive gives an error, and neither a wrong record nor a fault.
    cluster.archives[&1].damage(1);
    assert!(leaves(&cluster, 1, 256).is_some() && leaves(&cluster, 1, 257).is_none());
    cluster.archives[&2].change(|it| it[7][5] ^= 1);
    assert!(leaves(&cluster, 2, 10).is_none());
    assert_eq!([1, 2].map(|id| cluster.replica(id).fault()), [None, None]);

    // A restore from a survivor takes all that this node has kept.
    for (id, first) in [(1, 2 << 16), (2, 1 << 16), (3, 0)] {
        cluster.stop(id).await;
        let export = export_survivor(&cluster.disks[&id], Level::NEWEST, no_signatures, false);
        let pieces = export.unwrap().map(Result::unwrap);
        let rows = pieces.filter(|it| it.0 == Table::Audit).flat_map(|it| it.1);
        let found: Vec<_> = rows.map(|(_, leaf)| leaf).collect();
        assert!(found.starts_with(&all[first..]), "node {id}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_node_needs_no_archive_and_a_lagging_node_waits_for_it() {
    let mut cluster = start().await;
    fill(&cluster, 0..1).await;
    cluster.stop(3).await;
    fill(&cluster, 1..133).await;
    let all = archive(&cluster);
    for id in [1, 2] {
        assert!(report(&cluster, id, 2, 2).await);
    }
    for id in [1, 2] {
        assert_eq!(follow(&cluster, id).await, [false, false]);
    }
    cluster.purge(&[1, 2]).await;

    // The snapshot would take node 3's copy of its first records, and its archive has others there.
    cluster.archives[&3].damage(0);
    cluster.run(3).await;
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    assert_eq!(
        (cluster.disks[&3].installs(), cluster.replica(3).fault()),
        (0, None)
    );
    cluster.archives[&3].damage(u64::MAX);
    cluster.converge().await;
    // The check was against a snapshot that might never have been installed.
    assert_eq!(cluster.replica(3).checked_segments(), 0);
    assert_eq!(follow(&cluster, 3).await, [false, false]);
    assert_whole(&cluster, 3, &all);

    for archive in cluster.archives.values() {
        archive.change(Vec::clear);
    }
    let new = replace(&mut cluster, 1).await;
    let kept = cluster
        .replica(new)
        .audit_records(AuditSequence(2 * SEGMENT), 1)
        .unwrap();
    assert_eq!(kept[0].1, all[2 << 16]);
    assert_eq!(leaves(&cluster, new, 1), None);
}

/// The attacker has the archive and the other nodes. The lagging node has the only true copy of segment 0.
#[tokio::test(start_paused = true)]
async fn a_forged_root_in_a_snapshot_does_not_make_a_node_give_up_its_copy() {
    let mut cluster = start().await;
    fill(&cluster, 0..66).await;
    cluster.stop(3).await;
    fill(&cluster, 66..67).await;
    let all = archive(&cluster);
    for id in [1, 2] {
        assert!(report(&cluster, id, 1, 1).await);
    }
    for id in [1, 2] {
        assert!(!follow(&cluster, id).await[0]);
    }

    let root = cluster.archives[&3].change(|it| {
        it[7][5] ^= 1;
        root_over(it[..1 << 16].iter().map(|it| leaf_hash(it)).collect())
    });
    let row = Subtree {
        level: SEGMENT_LEVEL,
        index: 0,
    }
    .row();
    for id in [1, 2] {
        cluster.stop(id).await;
        let table = Table::AuditTree.name();
        cluster.change(id, (STATE_DATABASE, table), |batch| {
            batch.put(table, row.clone(), root);
        });
        cluster.run(id).await;
    }
    fill(&cluster, 67..68).await;
    cluster.purge(&[1, 2]).await;

    cluster.run(3).await;
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    assert!(cluster.disks[&3].received_bytes() > 0);
    assert_eq!(cluster.disks[&3].installs(), 0);
    assert_whole(&cluster, 3, &all[..66_000]);
}

#[tokio::test(start_paused = true)]
async fn the_power_can_fail_at_each_step_of_a_drop() {
    for step in 1.. {
        let mut cluster = start().await;
        fill(&cluster, 0..66).await;
        cluster.purge(&[3]).await;
        let (all, disk) = (archive(&cluster), cluster.disks[&3].clone());
        assert!(report(&cluster, 1, 1, 1).await && report(&cluster, 2, 1, 1).await);
        assert_eq!(cluster.replica(3).check_archive(), Ok(true));
        disk.cut_at(Cut::Change(step));
        drop(cluster.replica(3).drop_archived().await);
        let has_cut = disk.has_cut();
        disk.disarm();
        let has_row = disk
            .durable_row(STATE_DATABASE, Table::Tiles.name(), &[0; 8])
            .is_some();
        assert!(
            !has_row || disk.durable_segment_bytes(STATE_DATABASE, 0) > 0,
            "step {step}"
        );

        cluster.kill(3).await;
        cluster.run(3).await;
        cluster.converge().await;
        assert!(!follow(&cluster, 3).await[0]);
        assert_whole(&cluster, 3, &all);
        if !has_cut {
            return assert!(step > 3);
        }
    }
}
