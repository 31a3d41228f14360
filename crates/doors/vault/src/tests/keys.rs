//! The life of a key.

use super::{Ask as _, deleted_key, key};
use conclave_examples::Node;
use conclave_proto::v1::Algorithm::{Aes256Gcm, Ed25519};
use conclave_proto::v1::KeyState::{Active, Disabled, Suspended};
use conclave_proto::v1::{self, KeyState};
use serde_json::json;
use tonic::Code;

fn aes(states: &[KeyState]) -> v1::Key {
    key(Aes256Gcm, states)
}

/// A node that answers so many calls with the same key.
fn showing(key: &v1::Key, calls: usize) -> Node {
    (0..calls).fold(Node::default(), |node, _| node.answers(key.clone()))
}

/// The only change that the door has asked for, after it has read the key.
fn update_of(node: &Node) -> v1::UpdateKeyRequest {
    assert_eq!(node.calls(), ["get_key", "update_key"]);
    node.requests().remove(0)
}

fn goal(state: KeyState, version: u32) -> v1::StateGoal {
    v1::StateGoal {
        state: state.into(),
        versions: vec![version],
        force: false,
    }
}

#[tokio::test]
async fn creating_a_key_twice_is_no_error_unless_the_name_of_a_deleted_one_stays() {
    let taken = || Node::default().refuses(Code::AlreadyExists, "KEY_EXISTS");
    let guarded = taken()
        .answers(deleted_key())
        .refuses(Code::FailedPrecondition, "KEY_IN_USE");
    for (node, expected) in [(taken().answers(aes(&[Active])), 200), (guarded, 400)] {
        assert_eq!(node.ask("PUT t/keys/k", "null").await.0, expected);
    }
}

#[tokio::test]
async fn a_key_for_signatures_shows_its_public_keys() {
    let public = v1::PublicKey {
        algorithm: Ed25519.into(),
        der: [vec![9; 12], vec![0; 32]].concat(),
        ..Default::default()
    };
    let node = Node::default()
        .answers(key(Ed25519, &[Disabled, Active]))
        .answers(public);
    let (_, answer) = node.ask("GET t/keys/k", "").await;
    assert_eq!(answer["data"]["name"], "k");
    assert_eq!(answer["data"]["min_decryption_version"], 2);
    assert_eq!(
        answer["data"]["keys"]["2"]["public_key"],
        "A".repeat(43) + "="
    );
}

#[tokio::test]
async fn a_deleted_key_is_absent() {
    let node = showing(&deleted_key(), 1);
    assert_eq!(
        node.ask("GET t/keys/k", "").await,
        (404, json!({"errors": []}))
    );
    let node = Node::default()
        .refuses(Code::FailedPrecondition, "KEY_STATE")
        .answers(deleted_key())
        .answers(deleted_key());
    let (_, answer) = node.ask("POST t/encrypt/k", r#"{"plaintext":""}"#).await;
    assert_eq!(answer["errors"][0], "encryption key not found");
}

#[tokio::test]
async fn a_list_has_the_keys_that_a_path_can_name() {
    let named = |name: &str| v1::Key {
        name: name.to_owned(),
        ..aes(&[])
    };
    let page = |keys, token: &str| v1::ListKeysResponse {
        keys,
        next_page_token: token.to_owned(),
    };
    for line in [
        "LIST t/keys?after=a&limit=2",
        "GET t/keys/?list=true&after=a&limit=2",
    ] {
        let node = Node::default()
            .answers(page(
                vec![named("t/a"), named("t/b"), named("t/c/d"), deleted_key()],
                "on",
            ))
            .answers(page(vec![named("t/x"), named("t/y")], ""));
        assert_eq!(
            node.ask(line, "").await.1["data"]["keys"],
            json!(["b", "x"])
        );
        assert_eq!(node.requests::<v1::ListKeysRequest>()[1].page_token, "on");
    }
}

#[tokio::test]
async fn deletion_must_be_allowed_first() {
    let mut key = aes(&[Active]);
    assert_eq!(showing(&key, 1).ask("DELETE t/keys/k", "").await.0, 400);
    let node = showing(&key, 2);
    node.ask("POST t/keys/k/config", r#"{"deletion_allowed":"true"}"#)
        .await;
    key.labels = update_of(&node).set_labels;
    let node = showing(&key, 2);
    assert_eq!(node.ask("DELETE t/keys/k", "").await.0, 204);
    assert_eq!(
        update_of(&node).states,
        [v1::StateGoal {
            force: true,
            ..goal(KeyState::DestroyScheduled, 0)
        }]
    );
}

#[tokio::test]
async fn minimum_versions_disable_and_suspend() {
    let node = showing(&aes(&[Active; 3]), 2);
    let body = json!({"min_decryption_version": 2, "min_encryption_version": "3"});
    assert_eq!(node.ask("POST t/keys/k/config", body).await.0, 200);
    let update = update_of(&node);
    assert_eq!(update.states.len(), 2);
    assert!(
        [goal(Disabled, 1), goal(Suspended, 2)]
            .iter()
            .all(|it| update.states.contains(it))
    );
    assert_eq!(update.set_labels.len(), 2);
}

#[tokio::test]
async fn a_config_is_planned_again_if_the_key_has_changed() {
    let read = |revision| v1::Key {
        revision,
        ..aes(&[Active; 2])
    };
    let node = showing(&read(7), 1)
        .refuses(Code::FailedPrecondition, "KEY_CHANGED")
        .answers(read(8))
        .answers(read(9));
    assert_eq!(
        node.ask("POST t/keys/k/config", json!({"min_decryption_version": 2}))
            .await
            .0,
        200
    );
    let updates = node.requests::<v1::UpdateKeyRequest>();
    assert_eq!(
        updates
            .iter()
            .map(|it| it.expected_revision)
            .collect::<Vec<_>>(),
        [7, 8]
    );
    assert_ne!(updates[0].request_id, updates[1].request_id);
}

#[tokio::test]
async fn lower_minimums_free_only_the_versions_that_they_covered() {
    let mut before = aes(&[Disabled, Disabled, Active, Suspended, Active]);
    let label = "vault.min-decryption-version";
    before.labels.insert(label.to_owned(), "2".to_owned());
    let node = showing(&before, 2);
    let body = json!({"min_decryption_version": 1, "min_encryption_version": 0});
    assert_eq!(node.ask("POST t/keys/k/config", body).await.0, 200);
    assert_eq!(update_of(&node).states, [goal(Active, 1)]);
}

#[tokio::test]
async fn a_wrong_config_changes_nothing() {
    for (decryption, encryption) in [(3, 0), (1, 3), (2, 1)] {
        let body = json!({
            "deletion_allowed": true,
            "min_decryption_version": decryption,
            "min_encryption_version": encryption,
        });
        let node = showing(&aes(&[Active; 2]), 1);
        assert_eq!(node.ask("POST t/keys/k/config", body).await.0, 400);
    }
}

#[tokio::test]
async fn a_mount_that_is_too_large_to_list_still_gives_its_first_names() {
    let page = |number| v1::ListKeysResponse {
        keys: vec![v1::Key {
            name: format!("t/k{number:02}"),
            ..aes(&[])
        }],
        next_page_token: "on".to_owned(),
    };
    let node = || {
        (0..crate::limits::LIST_PAGES_MAX).fold(Node::default(), |node, it| node.answers(page(it)))
    };
    assert_eq!(
        node().ask("LIST t/keys?limit=2", "").await.1["data"]["keys"],
        json!(["k00", "k01"])
    );
    assert_eq!(node().ask("LIST t/keys", "").await.0, 400);
}
