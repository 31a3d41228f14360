//! The gRPC messages and services that are generated from `/proto`.
//!
//! `v1` is the public API, nodes speak `peer::v1` with each other, and `store::v1` is the stored audit record. Callers
//! convert these types to those of `conclave-core` where they receive them, and use only the latter inside.

#![allow(
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
#![allow(unused_qualifications, reason = "generated code")]

pub mod csr;
pub mod findings;
pub mod grpc;
pub mod inventory;
pub mod jose;
mod presented;
mod remedy;
pub mod route;
#[cfg(test)]
mod tests;
pub mod text;
pub mod vault;

pub use presented::Presented;
pub use remedy::remedy;
use zeroize::Zeroize;

pub mod v1 {
    tonic::include_proto!("conclave.v1");
}

pub mod peer {
    pub mod v1 {
        tonic::include_proto!("conclave.peer.v1");
    }
}

pub mod store {
    pub mod v1 {
        tonic::include_proto!("conclave.store.v1");
    }
}

/// The methods of `v1` that have no stream, by service: [`methods::key::GET_KEY`].
pub mod methods {
    include!(concat!(env!("OUT_DIR"), "/methods.rs"));
}

// `Zeroize` for the messages of `v1`, which wipes the fields with the option `debug_redact`, and the macros `for_each_…!(m)`. Each
// calls the macro `m` with a table, whose rows `build.rs` and `build/routes.rs` describe.
include!(concat!(env!("OUT_DIR"), "/derived.rs"));

impl Zeroize for peer::v1::ForwardReply {
    /// Shared bytes cannot be overwritten. Their owner wipes them when the last reference is gone.
    fn zeroize(&mut self) {
        self.answer = prost::bytes::Bytes::new();
    }
}

// After the lists, because it uses them.
mod request;
pub use request::ApiRequest;

/// For gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The domain of our reasons in `google.rpc.ErrorInfo`.
pub const ERROR_DOMAIN: &str = "conclave.v1";

/// The name in an encryption context whose value is the SHA-256 of Vault's `context`, in hexadecimal. It is a hash, because the
/// audit log shows encryption contexts, and Vault's clients do not expect this.
pub const VAULT_CONTEXT: &str = "vault.context-sha256";

/// The encryption context of a KMIP object has this name if the material is a wrapped `Key Block`. Unlike a label, nobody can change it.
pub const KMIP_WRAPPED: &str = "kmip-wrapped";

/// In each keyring, the key of this name wraps the objects of KMIP.
pub const KMIP_KEY: &str = "kmip";

pub use conclave_record::{AuditOperation, Reason};

impl From<&store::v1::AuditRecord> for conclave_record::AuditRecord {
    fn from(record: &store::v1::AuditRecord) -> Self {
        use prost::Message as _;
        Self::decode(record.encode_to_vec().as_slice()).expect("both have the same fields")
    }
}
