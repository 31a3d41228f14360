//! Operations that read or change keys.

use super::node::{ARN, Ask as _, REQUEST_ID, REQUEST_UUID, UUID, key, refusal};
use conclave_examples::Node;
use conclave_proto::v1::{self, Algorithm, KeyState};
use serde_json::json;
use tonic::{Code, Request};

fn symmetric(state: KeyState) -> v1::Key {
    key(Algorithm::Aes256Gcm, state)
}

#[tokio::test]
async fn a_new_key_is_named_by_the_request_and_keeps_its_description() {
    let node = Node::default().then(|it: Request<v1::CreateKeyRequest>| {
        let it = it.into_inner();
        assert_eq!(it.name, format!("shop/{REQUEST_UUID}"));
        assert_eq!(it.request_id, REQUEST_ID);
        assert_eq!(
            json!(it.labels),
            json!({"aws:description": "é 100%25%0A", "team": ""})
        );
        let created_at = Some(prost_types::Timestamp {
            seconds: 7,
            nanos: 500_000_000,
        });
        let key = key(it.algorithm(), KeyState::Active);
        Ok(v1::Key {
            labels: it.labels,
            created_at,
            ..key
        })
    });
    let body = json!({
        "KeySpec": "RSA_2048", "KeyUsage": "ENCRYPT_DECRYPT", "MultiRegion": false, "Description": "é 100%\n",
        "Tags": [{"TagKey": "team", "TagValue": ""}],
    });
    let metadata = &node.ask("CreateKey", body).await["KeyMetadata"];
    assert_eq!(metadata["Arn"], ARN);
    assert_eq!(metadata["Description"], "é 100%\n");
    assert_eq!(metadata["CreationDate"], 7.5);
    assert_eq!(
        metadata["EncryptionAlgorithms"],
        json!(["RSAES_OAEP_SHA_1", "RSAES_OAEP_SHA_256"])
    );
}

#[tokio::test]
async fn enabling_and_disabling_are_idempotent() {
    for (operation, state, exception) in [
        ("DisableKey", KeyState::Disabled, None),
        ("EnableKey", KeyState::Active, None),
        (
            "EnableKey",
            KeyState::Suspended,
            Some("KMSInvalidStateException"),
        ),
        (
            "DisableKey",
            KeyState::DestroyScheduled,
            Some("KMSInvalidStateException"),
        ),
        ("DisableKey", KeyState::Destroyed, Some("NotFoundException")),
    ] {
        let node = Node::default().then(|_: Request<v1::TransitionRequest>| {
            Err::<v1::Key, _>(refusal(Code::FailedPrecondition, "KEY_STATE", None))
        });
        let answer = node
            .then_read(symmetric(state))
            .ask(operation, json!({"KeyId": ARN}))
            .await;
        assert_eq!(
            answer["__type"].as_str(),
            exception,
            "{operation} {state:?}"
        );
    }
}

#[tokio::test]
async fn a_deletion_is_forced_and_waits_30_days() {
    let node = Node::default().then(|it: Request<v1::ScheduleKeyDestructionRequest>| {
        let it = it.into_inner();
        assert_eq!((it.name.as_str(), it.force), (UUID, true));
        assert_eq!(it.waiting_period.unwrap().seconds, 30 * 86_400);
        Ok(symmetric(KeyState::DestroyScheduled))
    });
    let answer = node
        .ask("ScheduleKeyDeletion", json!({"KeyId": UUID}))
        .await;
    assert_eq!(
        answer,
        json!({"KeyId": ARN, "KeyState": "PendingDeletion", "PendingWindowInDays": 30})
    );
}

#[tokio::test]
async fn a_list_stays_in_the_keyring_and_hides_destroyed_keys() {
    let node = Node::default().then(|it: Request<v1::ListKeysRequest>| {
        let it = it.into_inner();
        assert_eq!(
            (it.prefix.as_str(), it.page_size, it.page_token.as_str()),
            ("shop/", 2, "one")
        );
        let keys = [KeyState::Destroyed, KeyState::Active]
            .map(symmetric)
            .into();
        Ok(v1::ListKeysResponse {
            keys,
            next_page_token: "two".into(),
        })
    });
    let answer = node
        .ask("ListKeys", json!({"Limit": 2, "Marker": "one"}))
        .await;
    assert_eq!(
        answer,
        json!({"Keys": [{"KeyId": UUID, "KeyArn": ARN}], "Truncated": true, "NextMarker": "two"})
    );
}

#[tokio::test]
async fn tags_come_in_pages_and_without_the_description() {
    let labels = ["a", "aws:description", "b"]
        .map(|it| (it.to_owned(), String::new()))
        .into();
    let key = v1::Key {
        labels,
        ..symmetric(KeyState::Active)
    };
    let page = |marker: Option<&str>| {
        let body = json!({"KeyId": UUID, "Limit": 1, "Marker": marker});
        Node::default()
            .then_read(key.clone())
            .ask("ListResourceTags", body)
    };
    let first = page(None).await;
    assert_eq!(first["Tags"], json!([{"TagKey": "a", "TagValue": ""}]));
    let last = page(first["NextMarker"].as_str()).await;
    assert_eq!(
        last,
        json!({"Tags": [{"TagKey": "b", "TagValue": ""}], "Truncated": false})
    );
    assert_eq!(page(Some("3")).await["__type"], "InvalidMarkerException");
}

#[tokio::test]
async fn only_enabled_symmetric_keys_are_rotated() {
    for (key, exception) in [
        (
            key(Algorithm::EcdsaP256, KeyState::Active),
            "UnsupportedOperationException",
        ),
        (symmetric(KeyState::Disabled), "DisabledException"),
    ] {
        let answer = Node::default()
            .then_read(key)
            .ask("RotateKeyOnDemand", json!({"KeyId": UUID}))
            .await;
        assert_eq!(answer["__type"], exception);
    }
}

#[tokio::test]
async fn an_alias_is_in_the_keyring() {
    let node = Node::default().then_read(symmetric(KeyState::Active)).then(
        |it: Request<v1::CreateAliasRequest>| {
            let it = it.into_inner();
            assert_eq!((it.alias.as_str(), it.key.as_str()), ("shop/MyApp", UUID));
            Ok(v1::Alias::default())
        },
    );
    let answer = node
        .ask(
            "CreateAlias",
            json!({"AliasName": "alias/MyApp", "TargetKeyId": ARN}),
        )
        .await;
    assert_eq!(answer, json!({}));
}
