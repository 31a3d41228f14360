//! Shows anybody the public keys for signing that the principal `jwks` may read in a keyring, as a JSON Web Key Set (RFC 7517).

use crate::context::NodeContext;
use crate::services::published::published;
use conclave_core::KeyringName;
use conclave_crypto::PublicKey;
use conclave_door_kit::{Answer, Proof, Visit, WebDoor};
use conclave_proto::{jose, v1};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{Method, Response, StatusCode};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::SystemTime;
use tonic::Status;

const PREFIX: &str = "/jwks/";

pub(super) struct Jwks(pub(super) Arc<NodeContext>);

#[tonic::async_trait]
impl WebDoor for Jwks {
    fn takes(&self, head: &Parts) -> bool {
        head.method == Method::GET && head.uri.path().starts_with(PREFIX)
    }

    fn proof(&self, _: &Parts, _: SystemTime) -> Result<Proof, Box<Answer>> {
        Ok(Proof::Stranger)
    }

    fn body_bytes_max(&self, _: &Parts) -> usize {
        0
    }

    async fn answer(&self, visit: Visit) -> Answer {
        // A node that is cut off would go on vouching for a key that is compromised.
        let Some(replica) = self.0.replica.any().filter(conclave_raft::Replica::is_led) else {
            return error(
                StatusCode::SERVICE_UNAVAILABLE,
                "this node has no leader: ask another node",
            );
        };
        let keyring = &visit.head.uri.path()[PREFIX.len()..];
        let Ok(name) = KeyringName::new(keyring) else {
            return error(StatusCode::NOT_FOUND, "ask for /jwks/KEYRING");
        };
        if replica
            .with_state(|state| self.0.check_lease_of(state, &name))
            .is_err()
        {
            return error(
                StatusCode::SERVICE_UNAVAILABLE,
                "this region has no lease: ask home",
            );
        }
        let Some(published) =
            replica.with_state(|state| published(state, keyring, self.0.env.clock.now()))
        else {
            return error(
                StatusCode::INTERNAL_SERVER_ERROR,
                "the keyring has too many signing keys for a JWKS: disable old ones, or use several keyrings",
            );
        };
        let keys: Vec<_> = published
            .iter()
            .filter_map(|(algorithm, spki)| jwk(*algorithm, spki))
            .collect();
        reply(StatusCode::OK, "max-age=60", &json!({ "keys": keys }))
    }

    fn refuse(&self, status: &Status, _: [u8; 16]) -> Answer {
        error(StatusCode::SERVICE_UNAVAILABLE, status.message())
    }
}

fn jwk(algorithm: i32, spki: &[u8]) -> Option<Value> {
    let text = PublicKey::from_spki(spki).ok()?.jwk().ok()?;
    let mut key: Value = serde_json::from_str(&text).ok()?;
    (key["kid"], key["use"]) = (jose::kid(&text).into(), "sig".into());
    if let [(alg, _)] = jose::algs(v1::Algorithm::try_from(algorithm).ok()?).collect::<Vec<_>>()[..]
    {
        key["alg"] = alg.into();
    }
    Some(key)
}

fn error(status: StatusCode, text: &str) -> Answer {
    reply(status, "no-store", &json!({ "error": text }))
}

fn reply(status: StatusCode, cache: &str, body: &Value) -> Answer {
    let head = Response::builder()
        .status(status)
        .header(CACHE_CONTROL, cache)
        .header(CONTENT_TYPE, "application/json")
        .header(X_CONTENT_TYPE_OPTIONS, "nosniff");
    head.body(body.to_string().into_bytes().into())
        .expect("the headers are valid")
}
