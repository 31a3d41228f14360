//! Shows anybody the public keys for signing that the principal `jwks` may read in a keyring, as a JSON Web Key Set (RFC 7517).

use crate::context::NodeContext;
use crate::limits::{JWKS_KEYS_MAX, KEYS_EXAMINED_PER_PAGE};
use conclave_core::keys::{KeyFilter, KeyListing};
use conclave_core::{
    Act, Authentication, Key, KeyState, KeyringName, PrincipalName, Purpose, State,
};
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
const PUBLISHER: &str = "jwks";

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
                "the keyring has too many keys for a JWKS: give these keys a keyring of their own",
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

/// Leaves out the oldest versions if there are too many. `None` if there are too many keys. A keyring that does not exist looks like one
/// that publishes nothing.
fn published(
    state: &State,
    keyring: &str,
    now: conclave_core::TimeMs,
) -> Option<Vec<(i32, Vec<u8>)>> {
    let (publisher, proof) = (
        PrincipalName::new(PUBLISHER).expect("it is valid"),
        Authentication::Certificate([0; 32]),
    );
    let mut call = state.call(&publisher, &proof, "");
    // Only home's rules publish home's keys.
    (call.time, call.is_of_home) = (now.max(call.time), state.access().is_of_home(keyring));
    // A rule for all principals does not mean the whole world.
    let scopes: Vec<_> = state
        .access()
        .side_of(&call)
        .allowing(&publisher, Act::ReadKey)
        .filter(|it| it.principal.is_some() && it.scope.keyring() == keyring)
        .map(|it| it.scope.to_string())
        .collect();
    if scopes.is_empty() {
        return Some(Vec::new());
    }
    let is_chosen = |key: &&Key| {
        scopes
            .iter()
            .any(|it| it == keyring || it.eq_ignore_ascii_case(key.info.name.as_str()))
    };
    let wanted = KeyListing {
        prefix: format!("{keyring}/"),
        filter: KeyFilter {
            purpose: Some(Purpose::Sign),
            ..KeyFilter::default()
        },
    };
    let page = state.keys().page(
        state.access(),
        &wanted,
        &call,
        None,
        JWKS_KEYS_MAX + 1,
        KEYS_EXAMINED_PER_PAGE,
    );
    let mut all: Vec<_> = page
        .keys
        .into_iter()
        .filter(is_chosen)
        .flat_map(versions)
        .collect();
    let needed = all.iter().filter(|it| it.age == 0).count();
    if all.len() > JWKS_KEYS_MAX {
        all.sort_by_key(|it| it.age);
        all.truncate(JWKS_KEYS_MAX);
    }
    let all = all.into_iter().map(|it| (it.algorithm, it.spki.to_vec()));
    (page.next.is_none() && needed <= JWKS_KEYS_MAX).then(|| all.collect())
}

struct Published<'a> {
    algorithm: i32,
    spki: &'a [u8],
    /// How many rotations ago the version was the primary one. 0 if it signs, or is about to.
    age: u32,
}

/// Those that verify, or are about to sign.
fn versions(key: &Key) -> impl Iterator<Item = Published<'_>> {
    let is_shown =
        |state| [KeyState::PreActive, KeyState::Active, KeyState::Suspended].contains(&state);
    let shown = key
        .versions
        .iter()
        .filter(move |(_, it)| is_shown(key.info.state) && is_shown(it.state));
    shown.filter_map(|(number, it)| {
        Some(Published {
            algorithm: key.info.algorithm.number(),
            spki: it.public.as_deref()?,
            age: key.info.primary.0.saturating_sub(number.0),
        })
    })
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
