//! The gRPC services, one file each, and the conversions between the wire's types and core's.

mod access;
mod aliases;
mod audit;
mod backup;
mod cloud;
mod cluster;
mod convert;
mod crypto;
mod custody;
mod custody_status;
mod data_keys;
mod entries;
mod finding;
pub(crate) mod health;
mod history;
mod imports;
mod key;
mod login;
mod members;
mod metrics;
mod naming;
mod page;
mod page_token;
mod passkeys;
mod peer_gate;
mod proofs;
mod proposals;

pub(crate) use access::AccessApi;
pub(crate) use audit::AuditApi;
pub(crate) use cloud::CloudApi;
pub(crate) use cluster::ClusterApi;
pub(crate) use crypto::CryptoApi;
pub(crate) use custody::CustodyApi;
pub(crate) use key::KeyApi;
pub(crate) use login::LoginApi;
pub(crate) use peer_gate::PeerGate;
