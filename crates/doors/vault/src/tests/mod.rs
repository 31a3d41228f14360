//! Tests the door with a node that gives the answers of a script.

mod allocations;
mod hostile;
mod keys;
mod uses;

use crate::Door;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_door_kit::tokens::{Evidence, Terms, Tokens};
use conclave_door_kit::{Answer, Holder, NodeState, Visit, WebDoor as _};
use conclave_examples::Node;
use conclave_proto::v1::{self, Algorithm, KeyState};
use conclave_proto::{ERROR_DOMAIN, Presented};
use http::request::Parts;
use serde_json::Value;
use std::collections::HashMap;
use std::time::{Duration, UNIX_EPOCH};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};
use zeroize::Zeroizing;

const KEY_ID: [u8; 16] = [7; 16];

/// Puts the door in front of a node.
trait Ask: Sized {
    fn refuses(self, code: Code, reason: &str) -> Self;
    fn door(&self) -> Door;
    /// `line` is a method and a path below `/v1/`.
    async fn ask(&self, line: &str, body: impl ToString) -> (u16, Value);
}

impl Ask for Node {
    fn refuses(self, code: Code, reason: &str) -> Self {
        self.fails(status(code, reason))
    }

    fn door(&self) -> Door {
        Door::new(
            Box::new(self.clone()),
            Box::new(self.clone()),
            Box::new(self.clone()),
            Box::new(NoTokens),
        )
    }

    async fn ask(&self, line: &str, body: impl ToString) -> (u16, Value) {
        read(&self.door().answer(visit(line, &body.to_string())).await)
    }
}

/// The tests with real clusters cover the logins.
struct NoTokens;

#[tonic::async_trait]
impl Tokens for NoTokens {
    async fn issue(
        &self,
        _: &Visit,
        _: Evidence<'_>,
        _: Option<&str>,
        _: Terms,
    ) -> Result<(Zeroizing<String>, Holder), Status> {
        Err(status(Code::Unauthenticated, "CREDENTIAL_INVALID"))
    }

    async fn renew(&self, _: &Visit, _: Option<Duration>) -> Result<Holder, Status> {
        unreachable!("no caller has a token")
    }

    async fn revoke(&self, _: &Visit) -> Result<(), Status> {
        unreachable!("no caller has a token")
    }
}

fn status(code: Code, reason: &str) -> Status {
    let details = ErrorDetails::with_error_info(reason, ERROR_DOMAIN, HashMap::new());
    Status::with_error_details(code, "the node's text", details)
}

fn head(line: &str, headers: &[(&str, &str)]) -> Parts {
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = http::Request::builder()
        .method(method)
        .uri(format!("/v1/{path}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(()).unwrap().into_parts().0
}

fn visit(line: &str, body: &str) -> Visit {
    Visit {
        head: head(line, &[("x-vault-token", "token")]),
        body: body.as_bytes().to_vec().into(),
        caller: Presented::default(),
        holder: Some(Holder {
            principal: "shop".to_owned(),
            credential_id: "c1".to_owned(),
            keyring: Some("t".to_owned()),
            expires_at: UNIX_EPOCH + Duration::from_secs(60),
            token: None,
        }),
        request_id: [1; 16],
        now: UNIX_EPOCH,
        node: NodeState {
            is_initialized: true,
            has_vault_formats: true,
            is_sealed: false,
            lacks_lease: false,
        },
    }
}

fn read(answer: &Answer) -> (u16, Value) {
    let body = serde_json::from_slice(answer.body()).unwrap_or_default();
    (answer.status().as_u16(), body)
}

/// The key `t/k`, with one version for each state.
fn key(algorithm: Algorithm, states: &[KeyState]) -> v1::Key {
    let versions = (1..).zip(states).map(|(number, state)| v1::KeyVersion {
        number,
        state: (*state).into(),
        ..Default::default()
    });
    v1::Key {
        name: "t/k".to_owned(),
        key_id: KEY_ID.to_vec(),
        algorithm: algorithm.into(),
        state: KeyState::Active.into(),
        primary_version: states.len().try_into().unwrap(),
        versions: versions.collect(),
        ..Default::default()
    }
}

fn deleted_key() -> v1::Key {
    v1::Key {
        state: KeyState::DestroyScheduled.into(),
        ..key(Algorithm::Aes256Gcm, &[KeyState::Active])
    }
}

/// The beginning of a message.
fn message(key_id: [u8; 16], version: u32) -> Vec<u8> {
    [&[1, 1], &key_id[..], &version.to_be_bytes()].concat()
}

fn ciphertext(version: u32) -> String {
    format!(
        "vault:v{version}:{}",
        STANDARD.encode(message(KEY_ID, version))
    )
}
