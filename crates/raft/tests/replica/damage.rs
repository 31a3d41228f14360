//! Tests disks that lose data. The disks are real, and the test changes their files.

use crate::support::{Cluster, grant};
use std::fs;
use std::path::PathBuf;

impl Cluster {
    /// The table files of a node's snapshots.
    fn snapshot_tables(&self, node: u64) -> Vec<PathBuf> {
        let snapshots = self.directory(node).unwrap().join("state/checkpoints");
        let inside = |dir: PathBuf| fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
        let files = inside(snapshots).flat_map(|snapshot| inside(snapshot.join("db")));
        files
            .filter(|file| file.to_string_lossy().contains(".sst"))
            .collect()
    }
}

/// Otherwise, nodes that need the leader's snapshot could never catch up.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_snapshot_is_damaged_takes_itself_out() {
    let mut cluster = Cluster::prepare_real(3).await;
    (cluster.snapshot_every, cluster.keep) = (100, 4_000);
    cluster.form().await;
    let away = cluster.followers().await[0];
    cluster.stop(away).await;
    let here = cluster.running()[0];
    for number in 0..150 {
        cluster.propose(here, grant(number)).await.unwrap();
    }
    cluster.purge(&cluster.running()).await;
    let leader = cluster.leader().await;
    for table in cluster.snapshot_tables(leader) {
        // The database shares this file with the snapshot. The test replaces the file, so the database keeps the old one.
        let mut data = fs::read(&table).unwrap();
        data[10] ^= 1;
        fs::remove_file(&table).unwrap();
        fs::write(&table, data).unwrap();
    }
    cluster.run(away).await;
    let fault = |cluster: &Cluster| cluster.replica(leader).fault();
    let fault = cluster.eventually("the leader's fault", fault).await;
    assert!(fault.contains("is damaged"), "{fault}");
    // The next leader sends its own snapshot.
    cluster.stop(leader).await;
    let (size, _) = cluster.converge().await;
    assert_eq!(size, 151);
    assert_eq!(cluster.replica(away).fault(), None);
}
