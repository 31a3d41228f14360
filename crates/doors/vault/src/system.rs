//! The paths under `sys/` that need no token.

use crate::error::Result;
use crate::params;
use crate::reply;
use crate::route::{self, Public};
use conclave_door_kit::{Answer, Visit};
use http::{Method, StatusCode};
use serde_json::json;

/// The release of Vault whose transit API this door follows. Terraform's provider chooses its calls by it.
const VERSION: &str = "1.14.0+conclave";

/// All but `initialized` and `sealed` are constants, for clients that need the fields.
pub(crate) fn tell(public: Public, visit: &Visit) -> Result<Answer> {
    let (initialized, sealed) = (visit.node.is_initialized, visit.node.is_sealed);
    let mut status = StatusCode::OK;
    let body = match public {
        Public::Health => {
            status = health(visit)?;
            json!({ "initialized": initialized, "sealed": sealed, "standby": false, "version": VERSION })
        }
        Public::SealStatus => json!({
            "type": "shamir", "initialized": initialized, "sealed": sealed,
            "t": 0, "n": 0, "progress": 0, "nonce": "", "version": VERSION,
            "migration": false, "recovery_seal": false,
        }),
        Public::Init => json!({ "initialized": initialized }),
        Public::Leader => json!({ "ha_enabled": false, "is_self": false, "leader_address": "" }),
    };
    if visit.head.method == Method::HEAD {
        return Ok(reply::empty(status));
    }
    Ok(reply::bare(status, &body))
}

fn health(visit: &Visit) -> Result<StatusCode> {
    // Vault's own clients set `sealedcode`, to read the answer of a node that does not serve.
    let needs_lease = route::query(&visit.head, "exclude").is_none_or(|it| it != "lease");
    let is_out = visit.node.is_sealed || (visit.node.lacks_lease && needs_lease);
    let (name, default) = match (visit.node.is_initialized, is_out) {
        (false, _) => ("uninitcode", StatusCode::NOT_IMPLEMENTED),
        (true, true) => ("sealedcode", StatusCode::SERVICE_UNAVAILABLE),
        (true, false) => ("activecode", StatusCode::OK),
    };
    match route::query(&visit.head, name) {
        Some(text) => reply::chosen_status(name, params::number(name, &text)?),
        None => Ok(default),
    }
}
