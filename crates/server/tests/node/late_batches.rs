//! A batch of a process that has ended can reach the log after a batch of the next process.

use crate::world::{World, assert_reason};
use conclave_core::{BatchId, Body, Command, NodeId, UseBatch};
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test]
async fn a_late_batch_costs_one_retry() {
    let world = World::unsealed().await;
    world.encrypt("app", "demo/first", b"x").await.unwrap();
    let id = BatchId {
        incarnation: 7,
        sequence: 0,
    };
    let late = Command::new(NodeId(1), Body::Uses(UseBatch::new(id, Vec::new())));
    let replica = world
        .node
        .as_ref()
        .unwrap()
        .context()
        .replica
        .get()
        .unwrap();
    let deadline = Instant::now() + Duration::from_secs(20);
    replica.propose(&late, deadline).await.unwrap();
    let refused = world.encrypt("app", "demo/first", b"x").await;
    assert_reason(refused, "OUTCOME_UNKNOWN");
    world.encrypt("app", "demo/first", b"x").await.unwrap();
}
