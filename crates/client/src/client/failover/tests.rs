//! The decisions of a client with regions. A data key that is registered stands for all changes. An id needs no listing.

use crate::testing::{TestCluster, TestNode};
use crate::{Client, ClientError, v1};
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

const LONG: Duration = Duration::from_secs(20);
const ID: &str = "0123456789abcdef0123456789abcdef";

fn status(reason: &str) -> Status {
    let code = match reason {
        "ASK_HOME" => Code::FailedPrecondition,
        "KEY_NOT_FOUND" => Code::NotFound,
        "PERMISSION_DENIED" => Code::PermissionDenied,
        _ => Code::Unavailable,
    };
    let details = ErrorDetails::with_error_info(reason, "conclave.v1", HashMap::new());
    Status::with_error_details(code, reason, details)
}

/// A cluster of one node, which refuses with these reasons first. It answers no race, and lists no keys.
fn site(reasons: &[&str]) -> (Client, Arc<TestNode>) {
    let mut cluster = TestCluster::default();
    let node = cluster.serving(reasons.iter().copied().map(status));
    (cluster.client(LONG), node)
}

fn dead_site() -> Client {
    let mut cluster = TestCluster::default();
    cluster.closed(io::ErrorKind::ConnectionRefused);
    cluster.closed(io::ErrorKind::ConnectionRefused);
    cluster.client(LONG)
}

async fn generate(client: &Client, key: &str, register: bool) -> Result<(), ClientError> {
    let request = v1::GenerateDataKeyRequest {
        key: key.to_owned(),
        register,
        ..Default::default()
    };
    client.generate_data_key(request).await.map(drop)
}

fn request_ids(node: &TestNode) -> Vec<Vec<u8>> {
    node.seen.lock().iter().map(|(id, _)| id.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_change_follows_a_switchover_through_the_moment_without_a_home() {
    let (first, old) = site(&["ASK_HOME", "ASK_HOME"]);
    let (second, new) = site(&["ASK_HOME"]);
    let client = first.with_regions([second]);
    generate(&client, "a/b", true).await.unwrap();
    assert_eq!(request_ids(&old), request_ids(&new));
    assert_eq!(request_ids(&new).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_change_that_may_be_made_goes_nowhere_else() {
    let (first, _) = site(&["OUTCOME_UNKNOWN", "ASK_HOME"]);
    let (second, new) = site(&[]);
    let client = first.with_regions([second]);
    let error = generate(&client, ID, true).await.unwrap_err();
    assert_eq!(error.reason(), "OUTCOME_UNKNOWN");
    assert!(request_ids(&new).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_change_leaves_a_dead_cluster_but_not_for_one_that_lacks_the_keyring() {
    let (second, new) = site(&[]);
    let client = dead_site().with_regions([second]);
    generate(&client, "a/b", true).await.unwrap_err();
    assert!(request_ids(&new).is_empty());
    generate(&client, ID, true).await.unwrap();
    assert_eq!(request_ids(&new).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_change_returns_to_a_home_that_has_its_quorum_again() {
    let (first, home) = site(&["NO_QUORUM"]);
    let (second, _) = site(&["ASK_HOME"]);
    let client = first.with_regions([second]);
    generate(&client, ID, true).await.unwrap();
    assert_eq!(request_ids(&home).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_use_finds_a_key_that_only_the_new_home_has() {
    let (first, _) = site(&["KEY_NOT_FOUND", "ASK_HOME", "KEY_NOT_FOUND"]);
    let (second, new) = site(&[]);
    let client = first.with_regions([second]);
    generate(&client, "a/b", false).await.unwrap_err();
    generate(&client, "a/b", true).await.unwrap();
    generate(&client, "a/b", false).await.unwrap();
    assert_eq!(request_ids(&new).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn the_first_cluster_decides_on_a_use_that_another_has_no_rule_for() {
    let (first, home) = site(&["NODE_SEALED"; 16]);
    let (second, other) = site(&["PERMISSION_DENIED"]);
    let client = first.with_regions([second]);
    let error = generate(&client, "a/b", false).await.unwrap_err();
    assert_eq!(error.reason(), "PERMISSION_DENIED");
    // Now the second cluster becomes the nearest.
    generate(&client, "a/b", false).await.unwrap();
    home.script.lock().clear();
    other.script.lock().push_back(status("PERMISSION_DENIED"));
    generate(&client, "a/b", false).await.unwrap();
    assert!(other.script.lock().is_empty());
}
