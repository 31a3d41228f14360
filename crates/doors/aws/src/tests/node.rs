//! The door in front of a scripted node, and a caller who is signed in to the keyring `shop`.

use crate::Door;
use conclave_door_kit::{Answer, Holder, NodeState, Visit, WebDoor as _};
use conclave_examples::Node;
use conclave_proto::{ERROR_DOMAIN, Presented, v1};
use serde_json::Value;
use std::collections::HashMap;
use std::time::UNIX_EPOCH;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

pub(super) const ID: [u8; 16] = [0xab; 16];
pub(super) const UUID: &str = "abababab-abab-abab-abab-abababababab";
pub(super) const ARN: &str =
    "arn:aws:kms:eu-west-1:162489073725:key/abababab-abab-abab-abab-abababababab";
pub(super) const REQUEST_ID: [u8; 16] = [0x11; 16];
pub(super) const REQUEST_UUID: &str = "11111111-1111-1111-1111-111111111111";

/// Puts the door in front of a node.
pub(super) trait Ask: Sized {
    fn door(&self) -> Door;
    async fn ask(self, operation: &str, body: impl ToString) -> Value;
}

impl Ask for Node {
    fn door(&self) -> Door {
        Door::new(Box::new(self.clone()), Box::new(self.clone()))
    }

    async fn ask(self, operation: &str, body: impl ToString) -> Value {
        let answer = self
            .door()
            .answer(visit(operation, &body.to_string()))
            .await;
        assert!(
            self.is_finished(),
            "calls are missing: {}",
            json_of(&answer)
        );
        assert_eq!(answer.headers()["x-amzn-requestid"], REQUEST_UUID);
        json_of(&answer)
    }
}

pub(super) fn visit(operation: &str, body: &str) -> Visit {
    let scope = "cvc1.0.app/20260228/eu-west-1/kms/aws4_request";
    let request = http::Request::post("/")
        .header(
            "authorization",
            format!(
                "AWS4-HMAC-SHA256 Credential={scope},SignedHeaders=host,Signature={:064}",
                0
            ),
        )
        .header("x-amz-target", format!("TrentService.{operation}"))
        .header("amz-sdk-invocation-id", REQUEST_UUID)
        .header("amz-sdk-request", "ttl=20260228T235900Z; attempt=2; max=5");
    Visit {
        head: request.body(()).unwrap().into_parts().0,
        body: body.as_bytes().to_vec().into(),
        caller: Presented::default(),
        holder: Some(Holder {
            principal: "app".into(),
            credential_id: "0".into(),
            keyring: Some("shop".into()),
            expires_at: UNIX_EPOCH,
            token: None,
        }),
        request_id: ID,
        now: UNIX_EPOCH,
        node: NodeState {
            is_initialized: true,
            has_vault_formats: true,
            is_sealed: false,
            lacks_lease: false,
        },
    }
}

pub(super) fn json_of(answer: &Answer) -> Value {
    serde_json::from_slice(answer.body()).unwrap()
}

pub(super) fn key(algorithm: v1::Algorithm, state: v1::KeyState) -> v1::Key {
    v1::Key {
        name: "shop/k".into(),
        key_id: ID.into(),
        algorithm: algorithm.into(),
        state: state.into(),
        ..Default::default()
    }
}

pub(super) fn refusal(code: Code, reason: &str, state: Option<&str>) -> Status {
    let metadata: HashMap<_, _> = state
        .map(|it| ("state".to_owned(), it.to_owned()))
        .into_iter()
        .collect();
    Status::with_error_details(
        code,
        "the node's advice",
        ErrorDetails::with_error_info(reason, ERROR_DOMAIN, metadata),
    )
}
