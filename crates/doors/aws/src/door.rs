//! The HTTP side of the door: which requests it takes, who signed them, and how answers look in the protocol JSON 1.1.

use crate::account::Account;
use crate::call::Call;
use crate::error::DoorError;
use crate::exception;
use crate::limits::BODY_BYTES_MAX;
use crate::parameters::Parameter;
use crate::signature::{ALGORITHM, Authorization, KMS, TARGET, single_header};
use conclave_door_kit::json::Json;
use conclave_door_kit::optimistic::OptimisticRead;
use conclave_door_kit::{Answer, Crypto, Keys, Proof, Visit, WebDoor, json, object, uuid};
use http::request::Parts;
use http::{Method, Response};
use std::time::SystemTime;
use tonic::Status;

const TARGET_PREFIX: &str = "TrentService.";

/// These may read the key before they use it.
const USES_THAT_READ: [&str; 5] = [
    "Encrypt",
    "Decrypt",
    "ReEncrypt",
    "VerifyMac",
    "DeriveSharedSecret",
];

pub struct Door {
    crypto: Box<Crypto>,
    keys: Box<Keys>,
}

impl Door {
    pub fn new(crypto: Box<Crypto>, keys: Box<Keys>) -> Self {
        Self { crypto, keys }
    }

    async fn translate(&self, visit: &Visit, request_id: [u8; 16]) -> Result<Json, DoorError> {
        let holder = visit.holder.as_ref().ok_or(DoorError::Unsigned)?;
        let keyring = holder.keyring.as_ref().ok_or(DoorError::NoKeyring)?;
        let region = Authorization::parse(&visit.head, KMS)?.region;
        let target = single_header(&visit.head, TARGET).unwrap_or_default();
        let operation = target.strip_prefix(TARGET_PREFIX);
        let operation = operation.ok_or_else(|| DoorError::UnknownOperation(target.into()))?;
        let body = if visit.body.is_empty() {
            object! {}
        } else {
            Json::parse(&visit.body)?
        };
        let call = Call {
            crypto: &*self.crypto,
            keys: &*self.keys,
            caller: &visit.caller,
            account: Account::new(keyring, region),
            request_id,
            request: Parameter::new("the body", Some(&body)),
        };
        call.run(operation).await
    }
}

#[tonic::async_trait]
impl WebDoor for Door {
    fn takes(&self, head: &Parts) -> bool {
        let is_signed =
            single_header(head, "authorization").is_some_and(|it| it.starts_with(ALGORITHM));
        head.method == Method::POST
            && head.uri.path() == "/"
            && (is_signed || head.headers.contains_key(TARGET))
    }

    fn proof(&self, head: &Parts, now: SystemTime) -> Result<Proof, Box<Answer>> {
        let signature = Authorization::parse(head, KMS).and_then(|it| it.check(head, now));
        // The node has drawn no request id yet.
        let refuse = |error| Box::new(respond(Err(error), invocation_id(head).unwrap_or_default()));
        signature.map(Proof::Signed).map_err(refuse)
    }

    fn body_bytes_max(&self, _head: &Parts) -> usize {
        BODY_BYTES_MAX
    }

    async fn answer(&self, mut visit: Visit) -> Answer {
        let request_id = invocation_id(&visit.head).unwrap_or(visit.request_id);
        if let Some(attempt) = attempt(&visit.head) {
            visit.caller.set_attempt(attempt);
        }
        let is_use = single_header(&visit.head, TARGET)
            .and_then(|it| it.strip_prefix(TARGET_PREFIX))
            .is_some_and(|it| USES_THAT_READ.contains(&it));
        let read = is_use.then(|| OptimisticRead::begin(&mut visit.caller));
        loop {
            let answer = self.translate(&visit, request_id).await;
            if read.as_ref().is_none_or(OptimisticRead::end) {
                return respond(answer, request_id);
            }
        }
    }

    fn refuse(&self, status: &Status, request_id: [u8; 16]) -> Answer {
        respond(Err(status.clone().into()), request_id)
    }
}

/// An SDK keeps this id across its retries. Most SDKs do not sign it.
fn invocation_id(head: &Parts) -> Option<[u8; 16]> {
    uuid::parse(single_header(head, "amz-sdk-invocation-id")?)
}

/// The header looks like `attempt=1; max=3`. AWS counts from 1, and we count from 0.
fn attempt(head: &Parts) -> Option<u32> {
    let mut fields = single_header(head, "amz-sdk-request")?.split(';');
    let attempt = fields.find_map(|it| it.trim().strip_prefix("attempt="))?;
    attempt.parse::<u32>().ok()?.checked_sub(1)
}

fn respond(result: Result<Json, DoorError>, request_id: [u8; 16]) -> Answer {
    let head = Response::builder()
        .header("content-type", "application/x-amz-json-1.1")
        .header("cache-control", "no-store")
        .header("x-amzn-requestid", uuid::format(&request_id));
    let answer = match result {
        Ok(body) => head.body(json::encode(&body)),
        Err(error) => {
            let name = exception::name(&error);
            let body = object! { "__type": name, "message": error.to_string() };
            let head = head.status(exception::http_status(name));
            head.header("x-amzn-errortype", name)
                .body(json::encode(&body))
        }
    };
    answer.expect("the headers are ASCII")
}
