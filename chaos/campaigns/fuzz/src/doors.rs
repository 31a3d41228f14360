//! Whole requests of a caller whom the node has admitted, at the doors for Vault, AWS KMS, XKS and Azure. The first three bytes choose
//! the algorithm, the state and the origin of the node's keys.

mod json;

use crate::input::{http_head, occurrences, parts, shows};
use crate::node::{Cluster, NOW};
use conclave_door_kit::tokens::{Evidence, Life, Terms, Tokens};
use conclave_door_kit::{Answer, Holder, NodeState, Visit, WebDoor};
use conclave_examples::Node;
use conclave_proto::Presented;
use futures::executor::block_on;
use http::HeaderValue;
use http::request::Parts;
use serde_json::Value;
use std::sync::mpsc;
use std::time::{Duration, SystemTime};
use tonic::Status;
use zeroize::Zeroizing;

/// The seeds have this as their secrets, which are base64 of [`DECODED_SECRET`].
const SECRET: &[u8] = b"Q0FOQVJZ";
const DECODED_SECRET: &[u8] = b"CANARY";
const SECRET_MEMBERS: [&str; 8] = [
    "/plaintext",
    "/batch_input/0/plaintext",
    "/input",
    "/jwt",
    "/secret_id",
    "/Plaintext",
    "/Message",
    "/value",
];
/// The door for AWS KMS takes the region from this header.
const AUTHORIZATION: &str = "AWS4-HMAC-SHA256 Credential=cvc1.0.app/20270115/eu-west-1/kms/aws4_request,SignedHeaders=host,\
    Signature=0000000000000000000000000000000000000000000000000000000000000000";
const HOUR: Duration = Duration::from_hours(1);

/// The name and the encoded request of each call to the node.
type Calls = Vec<(&'static str, Vec<u8>)>;

pub(crate) fn run(input: &[u8]) {
    let Some((&key, request)) = input.split_first_chunk() else {
        return;
    };
    let [head, body] = parts(request);
    let value = json::compare(body);
    let Some((answer, calls)) = ask(key, head, body) else {
        return;
    };
    let errors = errors_in(&answer);
    assert!(
        !(shows(&errors, DECODED_SECRET) && is_only_secret(input, body, value.as_ref())),
        "an error repeats a secret"
    );
    let Some(value) = value else { return };
    if !json::has_fraction(&value)
        && let Some((again, calls_again)) = ask(key, head, format!("{value:#}").as_bytes())
    {
        assert_eq!(
            (answer.status(), calls),
            (again.status(), calls_again),
            "the spelling of the body matters"
        );
    }
}

/// Items of a batch can fail although the request succeeds.
fn errors_in(answer: &Answer) -> Vec<u8> {
    if answer.body().is_empty() {
        return Vec::new();
    }
    let body: Value = serde_json::from_slice(answer.body()).unwrap();
    match body["data"]["batch_results"].as_array() {
        Some(items) => items
            .iter()
            .flat_map(|item| item["error"].to_string().into_bytes())
            .collect(),
        None if answer.status().is_success() => Vec::new(),
        None => answer.body().to_vec(),
    }
}

/// An error may repeat a name, and the fuzzer also copies the secret into names. A body that is no JSON is secret as a whole.
fn is_only_secret(input: &[u8], body: &[u8], value: Option<&Value>) -> bool {
    let in_secrets = value.map_or(occurrences(body, SECRET), |value| {
        let secrets = SECRET_MEMBERS
            .iter()
            .filter_map(|path| value.pointer(path)?.as_str());
        secrets
            .map(|text| occurrences(text.as_bytes(), SECRET))
            .sum()
    });
    in_secrets > 0
        && in_secrets == occurrences(input, SECRET)
        && occurrences(input, DECODED_SECRET) == 0
}

/// `None` if the node would not give the request to any door.
fn ask(key: [u8; 3], head: &[u8], body: &[u8]) -> Option<(Answer, Calls)> {
    let mut head = http_head(head)?;
    head.headers
        .entry("authorization")
        .or_insert(const { HeaderValue::from_static(AUTHORIZATION) });
    let [algorithm, state, origin] = key.map(i32::from);
    let mut cluster = Cluster::new(algorithm % 32, state % 9, origin % 5);
    let (record, calls) = mpsc::channel();
    let node = Node::default().otherwise(move |call, request| {
        record.send((call, request.to_vec())).unwrap();
        cluster.answer(call, request)
    });
    let doors: [&dyn WebDoor; 4] = [
        &conclave_door_vault::Door::new(
            Box::new(node.clone()),
            Box::new(node.clone()),
            Box::new(node.clone()),
            Box::new(AnyLogin),
        ),
        &conclave_door_aws::XksDoor::new(Box::new(node.clone()), Box::new(node.clone())),
        &conclave_door_aws::Door::new(Box::new(node.clone()), Box::new(node.clone())),
        &conclave_door_azure::Door::new(Box::new(node.clone()), Box::new(node)),
    ];
    let door = doors
        .into_iter()
        .find(|door| door.takes(&head) && body.len() <= door.body_bytes_max(&head))?;
    drop(door.proof(&head, now()));
    Some((
        block_on(door.answer(visit(head, body))),
        calls.try_iter().collect(),
    ))
}

fn visit(head: Parts, body: &[u8]) -> Visit {
    Visit {
        head,
        body: body.to_vec().into(),
        caller: Presented::default(),
        holder: Some(holder()),
        request_id: [1; 16],
        now: now(),
        node: NodeState {
            is_initialized: true,
            is_sealed: false,
            lacks_lease: false,
            has_vault_formats: true,
        },
    }
}

fn now() -> SystemTime {
    NOW.try_into().unwrap()
}

fn holder() -> Holder {
    let terms = Terms {
        ttl: HOUR,
        age_max: HOUR,
        is_renewable: true,
    };
    Holder {
        principal: "app".to_owned(),
        credential_id: "0".to_owned(),
        keyring: Some("t".to_owned()),
        expires_at: now() + HOUR,
        token: Some(Life {
            created_at: now(),
            terms,
            has_parent: false,
        }),
    }
}

struct AnyLogin;

#[tonic::async_trait]
impl Tokens for AnyLogin {
    async fn issue(
        &self,
        _: &Visit,
        _: Evidence<'_>,
        _: Option<&str>,
        _: Terms,
    ) -> Result<(Zeroizing<String>, Holder), Status> {
        Ok(("token".to_owned().into(), holder()))
    }

    async fn renew(&self, _: &Visit, _: Option<Duration>) -> Result<Holder, Status> {
        Ok(holder())
    }

    async fn revoke(&self, _: &Visit) -> Result<(), Status> {
        Ok(())
    }
}
