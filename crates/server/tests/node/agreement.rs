//! A node uses keys only by the state that most nodes have, whatever is on its own disk.

use crate::world::{World, assert_reason, eventually};
use conclave_proto::v1 as wire;
use conclave_raft::inspect::STATE_DATABASE;

const RULES: &str = "rules";

/// The row that grants `principal` a role.
fn grant_of(world: &World, principal: &str) -> Option<(Vec<u8>, Vec<u8>)> {
    let rows = world.storage.rows(STATE_DATABASE, RULES);
    let names = |row: &[u8]| row.windows(3).any(|it| it == principal.as_bytes());
    rows.into_iter().find(|(row, _)| names(row))
}

#[tokio::test]
async fn a_row_on_one_disk_gives_no_power() {
    let mut cluster = World::cluster(3).await;
    cluster[0].hold_ceremony().await;
    cluster[0].grant("app", "demo").await;
    cluster[0]
        .create("demo/first", wire::Protection::Software)
        .await;
    let secret = cluster[0]
        .encrypt("app", "demo/first", b"secret")
        .await
        .unwrap();
    let shares = std::mem::take(&mut cluster[0].shares);
    let victim = &mut cluster[2];
    victim.shares = shares;
    eventually("the grant is on its disk", async || {
        grant_of(victim, "app").is_some()
    })
    .await;

    victim.stop().await;
    let (row, value) = grant_of(victim, "app").unwrap();
    let at = row.windows(3).position(|it| it == b"app").unwrap();
    let forged = [&row[..at], b"eve", &row[at + 3..]].concat();
    victim.change_state(|batch| batch.put(RULES, forged.clone(), value));
    victim.run().await;
    for custodian in [0, 1] {
        assert_reason(victim.submit(custodian).await, "STATE_DIFFERS");
    }
    assert!(victim.status().await.state_fault.contains("of nodes 1, 2"));
    assert_reason(victim.decrypt("eve", &secret).await, "NODE_SEALED");

    // Without the forged row, the node serves again.
    victim.stop().await;
    victim.change_state(|batch| batch.delete(RULES, forged));
    victim.run_unsealed().await;
    assert_eq!(victim.status().await.state_fault, "");
    assert_eq!(victim.decrypt("app", &secret).await.unwrap(), b"secret");
    assert_reason(victim.decrypt("eve", &secret).await, "PERMISSION_DENIED");
}
