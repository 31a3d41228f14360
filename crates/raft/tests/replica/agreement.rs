//! Tests that a node notices when somebody changed its disk while it was stopped.

use crate::support::{Cluster, grant, soon};
use conclave_core::Table;
use conclave_env::{Batch, Database, Storage as _};
use conclave_raft::inspect::{LOG_TABLE, STATE_DATABASE};

const RULES: &str = "rules";

impl Cluster {
    /// The node must be stopped.
    pub(crate) fn change(
        &self,
        node: u64,
        (database, table): (&'static str, &'static str),
        change: impl FnOnce(&mut Batch),
    ) {
        let store = self.disks[&node].open(Database {
            name: database,
            tables: vec![table].leak(),
        });
        let mut batch = Batch::new();
        change(&mut batch);
        let store = store.unwrap();
        store.write(batch).unwrap();
        store.sync(Box::new(|synced| synced.unwrap()));
    }

    fn change_rules(&self, node: u64, change: impl FnOnce(&mut Batch)) {
        self.change(node, (STATE_DATABASE, RULES), change);
    }
}

/// The bytes with `user-2` in the place of `user-1`. `None` if they do not contain `user-1`.
fn forged(bytes: &[u8]) -> Option<Vec<u8>> {
    let name = b"user-1";
    let at = bytes.windows(name.len()).position(|it| it == name)?;
    let mut forged = bytes.to_owned();
    forged[at..at + name.len()].copy_from_slice(b"user-2");
    Some(forged)
}

#[tokio::test(start_paused = true)]
async fn a_node_finds_out_that_its_disk_was_changed() {
    let mut cluster = Cluster::start(3).await;
    cluster.propose(1, grant(1)).await.unwrap();
    cluster.converge().await;
    cluster.assert_confirmed(&[1, 2, 3]).await;

    cluster.stop(3).await;
    let rows = cluster.disks[&3].rows(STATE_DATABASE, RULES);
    let mut found = rows
        .into_iter()
        .filter_map(|(row, value)| Some((forged(&row)?, value)));
    let (forged, value) = found.next().unwrap();
    cluster.change_rules(3, |batch| batch.put(RULES, forged.clone(), value));
    cluster.run(3).await;
    let fault = cluster.replica(3).agreed(soon()).await.fault().unwrap();
    assert!(fault.contains("nodes 1, 2"), "{fault}");

    cluster.stop(3).await;
    cluster.change_rules(3, |batch| batch.delete(RULES, forged));
    cluster.run(3).await;
    cluster.assert_confirmed(&[3]).await;
}

/// The node replays its log. An earlier comparison in that log is right, but the entries after it are forged.
#[tokio::test(start_paused = true)]
async fn a_node_finds_out_that_its_log_was_changed() {
    let mut cluster = Cluster::start(3).await;
    cluster.assert_confirmed(&[1, 2, 3]).await;
    cluster.propose(1, grant(1)).await.unwrap();
    cluster.converge().await;

    cluster.stop(3).await;
    for table in Table::ALL.map(Table::name) {
        let rows = cluster.disks[&3].rows(STATE_DATABASE, table);
        cluster.change(3, (STATE_DATABASE, table), |batch| {
            for (row, _) in rows {
                batch.delete(table, row);
            }
        });
    }
    let (log, entries) = LOG_TABLE;
    let rows = cluster.disks[&3].rows(log, entries);
    let mut found = rows
        .into_iter()
        .filter_map(|(row, entry)| Some((row, forged(&entry)?)));
    let (row, entry) = found.next().unwrap();
    cluster.change(3, LOG_TABLE, |batch| batch.put(entries, row, entry));
    cluster.run(3).await;
    let fault = cluster.replica(3).agreed(soon()).await.fault().unwrap();
    assert!(fault.contains("nodes 1, 2"), "{fault}");
}
