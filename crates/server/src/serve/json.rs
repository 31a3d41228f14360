//! Serves `conclave.v1` by the Connect protocol, at the web port (docs/adr/0096). The node admits a request as at any door. Its message
//! then meets the limits of gRPC, and goes to the same method.

use super::dispatcher::Dispatcher;
use crate::admission::{bytes_max, decoded_bytes};
use crate::callers::Party;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{JSON_NAMES_BYTES, LOGIN_BYTES_MAX};
use bytes::Bytes;
use conclave_door_json::{Callers, Exchange, refusal};
use conclave_door_kit::{Answer, Proof, Visit, WebDoor};
use conclave_proto::v1::UpdateKeyRequest;
use http::header::AUTHORIZATION;
use http::request::Parts;
use prost::Message as _;
use std::sync::Arc;
use std::time::SystemTime;
use tonic::{Request, Status};
use zeroize::Zeroizing;

pub(super) struct JsonDoor {
    pub(super) context: Arc<NodeContext>,
    pub(super) services: Vec<Dispatcher>,
}

#[tonic::async_trait]
impl WebDoor for JsonDoor {
    fn takes(&self, head: &Parts) -> bool {
        conclave_door_json::takes(head)
    }

    fn proof(&self, head: &Parts, _: SystemTime) -> Result<Proof, Box<Answer>> {
        Exchange::of(head)?;
        let bearer = head.headers.get(AUTHORIZATION).map(|header| {
            let words = header.to_str().ok().and_then(|text| text.split_once(' '));
            let words = words.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
            Zeroizing::new(words.unwrap_or_default().1.to_owned())
        });
        match (Callers::of(head.uri.path()), bearer) {
            (Callers::Anybody, _) => Ok(Proof::Stranger),
            (Callers::BearersAndLogins, Some(secret)) => Ok(Proof::Token(secret)),
            (Callers::BearersAndLogins | Callers::Logins, None) => Ok(Proof::Certificate),
            (Callers::Logins, Some(_)) => {
                let error = ServiceError::NoProof(
                    "an API key or a token works only for CryptoService, KeyService and WhoAmI: for this call, leave the header \
                     `authorization` out and show the certificate of a login, or use gRPC with your own certificate",
                );
                Err(Box::new(refusal(&error.into())))
            }
        }
    }

    /// Room for the longest message, if all of it is in base64.
    fn body_bytes_max(&self, head: &Parts) -> usize {
        match Callers::of(head.uri.path()) {
            Callers::Anybody => LOGIN_BYTES_MAX,
            Callers::BearersAndLogins | Callers::Logins => {
                bytes_max(method_of(head)).div_ceil(3) * 4 + JSON_NAMES_BYTES
            }
        }
    }

    async fn answer(&self, visit: Visit) -> Answer {
        let exchange = match Exchange::of(&visit.head) {
            Ok(exchange) => exchange,
            Err(answer) => return *answer,
        };
        match self.call(&exchange, visit).await {
            Ok(encoded) => exchange.answer(encoded),
            Err(status) => refusal(&status),
        }
    }

    fn refuse(&self, status: &Status, _: [u8; 16]) -> Answer {
        refusal(status)
    }
}

impl JsonDoor {
    async fn call(&self, exchange: &Exchange, visit: Visit) -> Result<Zeroizing<Vec<u8>>, Status> {
        let (mut head, party) = (visit.head, visit.caller.attached::<Party>());
        let message = exchange.request(visit.body.into())?;
        let mut _memory = None;
        // Only a login has no party, and its body is short.
        if let Some(party) = party {
            self.context.check_service(party, head.uri.path())?;
            let bytes = decoded_bytes(method_of(&head), &message)?;
            _memory = Some(self.context.memory(party.principal(), bytes)?);
            check_goals(method_of(&head), &message)?;
            head.extensions.insert(party.clone());
        }
        let (path, metadata) = (head.uri.path(), exchange.metadata(&head.headers));
        let request = Request::from_parts(metadata, head.extensions, Bytes::from_owner(message));
        let service = self.services.iter().find(|service| service.has(path));
        let call = service.and_then(|service| service.call_unary(path, request));
        call.ok_or_else(|| Status::unimplemented("this node does not serve the call"))?
            .await
    }
}

/// A state for no version changes nothing, but looks like a success. gRPC must go on taking it, because released programs compute such
/// lists.
fn check_goals(method: &str, message: &[u8]) -> Result<(), ServiceError> {
    if method == "UpdateKey"
        && let Ok(request) = UpdateKeyRequest::decode(message)
        && request.states.iter().any(|goal| goal.versions.is_empty())
    {
        let rule = "each state needs `versions`: write [0] for the key as a whole";
        return Err(ServiceError::invalid("states", rule));
    }
    Ok(())
}

fn method_of(head: &Parts) -> &str {
    head.uri.path().rsplit('/').next().unwrap_or_default()
}
