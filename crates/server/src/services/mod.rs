//! The gRPC services, one folder for each subject. Beside them is what they share: conversions, names of keys and pages.

mod access;
mod audit;
mod clouds;
mod cluster;
pub(crate) mod convert;
mod crypto;
mod custody;
pub(crate) mod frames;
pub(crate) mod health;
mod keys;
mod naming;
mod page;
mod page_token;
mod refused_uses;
mod status;

pub(crate) use access::{AccessApi, LoginApi};
pub(crate) use audit::AuditApi;
pub(crate) use clouds::CloudApi;
pub(crate) use cluster::{CertificateApi, ClusterApi, PeerGate};
pub(crate) use crypto::CryptoApi;
pub(crate) use custody::CustodyApi;
pub(crate) use keys::{KeyApi, published};
