//! Tests the segments of the audit log, on real disks.

use crate::support::{Cluster, grant};
use conclave_core::AuditSequence;
use conclave_core::audit::root_by_path;
use std::fs;

#[tokio::test(flavor = "multi_thread")]
async fn leaves_move_out_of_snapshots_and_nodes_fetch_what_they_lack() {
    let mut cluster = Cluster::prepare_real(3).await;
    cluster.form().await;
    cluster.stop(3).await;
    for number in 0..800 {
        cluster.propose(1, grant(number)).await.unwrap();
    }
    let (size, root) = cluster.converge().await;
    let leaves = cluster
        .replica(1)
        .audit_records(AuditSequence(0), 1_000)
        .unwrap();
    cluster.purge(&[1, 2]).await;
    let inside = |dir| fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    let snapshots = inside(cluster.directory(1).unwrap().join("state/checkpoints"));
    let files: Vec<u8> = snapshots
        .flat_map(|it| inside(it.join("db")))
        .flat_map(|it| fs::read(it).unwrap())
        .collect();
    assert_eq!(
        [300, 799].map(|at| memchr::memmem::find(&files, &leaves[at].1).is_some()),
        [false, true]
    );

    // Neither node has the whole segment any more.
    let paths = [1, 2, 3].map(|id| {
        cluster
            .directory(id)
            .unwrap()
            .join("state/segments/0000000000")
    });
    let whole = fs::read(&paths[0]).unwrap();
    let mut changed = whole.clone();
    changed[500] ^= 1;
    fs::write(&paths[0], changed).unwrap();
    fs::write(&paths[1], &whole[..whole.len() - 1]).unwrap();

    cluster.run(3).await;
    cluster.converge().await;
    for (id, path) in (1..).zip(paths) {
        let read = |it: &Cluster| it.replica(id).audit_records(AuditSequence(0), 1_000).ok();
        assert_eq!(cluster.eventually("a whole log", read).await, leaves);
        assert_eq!(fs::read(path).unwrap(), whole);
        let path = cluster
            .replica(id)
            .inclusion_path(AuditSequence(300), size)
            .unwrap();
        assert_eq!(root_by_path(&leaves[300].1, 300, size, &path), Some(root));
        assert_eq!(cluster.replica(id).fault(), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_names_a_segment_that_nobody_has_until_it_is_back() {
    let mut cluster = Cluster::prepare_real(3).await;
    cluster.form().await;
    for number in 0..600 {
        cluster.propose(1, grant(number)).await.unwrap();
    }
    cluster.converge().await;
    cluster.purge(&[1, 2, 3]).await;
    let path = |id| {
        cluster
            .directory(id)
            .unwrap()
            .join("state/segments/0000000000")
    };
    let (paths, whole) = ([1, 2, 3].map(path), fs::read(path(1)).unwrap());
    for path in &paths {
        fs::write(path, []).unwrap();
    }
    let look = |cluster: &Cluster| {
        drop(cluster.replica(1).audit_records(AuditSequence(0), 10));
        cluster.replica(1).unmended_segment()
    };
    assert_eq!(cluster.eventually("the loss is named", look).await, 0);

    fs::write(&paths[1], whole).unwrap();
    let is_mended = |cluster: &Cluster| look(cluster).is_none().then_some(());
    cluster.eventually("it is mended", is_mended).await;
}
