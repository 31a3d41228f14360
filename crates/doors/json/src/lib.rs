//! The unary calls of `conclave.v1` by the Connect protocol, with bodies in JSON or protobuf, and their `OpenAPI` description
//! (docs/adr/0096). All of it follows from the descriptors of `/proto`. The server's `serve/json.rs` makes the calls.

mod buffer;
mod connect;
mod cursor;
mod from_json;
mod openapi;
mod schema;
#[cfg(test)]
mod tests;
mod to_json;

pub use connect::{Exchange, refusal, takes};
pub use openapi::openapi;

pub const OPENAPI_PATH: &str = "/openapi.json";

/// Who may make a call at the web port. The rules still decide each call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Callers {
    Anybody,
    /// An API key, a token of Vault's API, or the certificate of a login.
    BearersAndLogins,
    /// Only the certificate of a login. An API key has a scope of keys, and must not reach rules, custody or members.
    Logins,
}

impl Callers {
    pub fn of(path: &str) -> Self {
        let name = path.strip_prefix(schema::PATH_PREFIX).unwrap_or_default();
        match name.split_once('/') {
            Some(("LoginService", _)) => Self::Anybody,
            Some(("CryptoService" | "KeyService", _) | ("AccessService", "WhoAmI")) => {
                Self::BearersAndLogins
            }
            _ => Self::Logins,
        }
    }
}
