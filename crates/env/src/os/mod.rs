//! The real outside: the system's clock and randomness, TCP with TLS, RocksDB, PKCS#11.

mod certificate_key;
mod certificate_request;
mod clock;
mod connection;
mod credentials;
mod der;
mod dialer;
mod door;
mod entropy;
mod http;
mod identity;
mod logins;
mod memory;
mod network;
#[cfg(feature = "pkcs11")]
mod pkcs11;
mod places;
mod priority;
mod refusals;
#[cfg(feature = "rocksdb")]
mod rocks;
mod site;
mod tls;
mod tls_error;
mod trust;

pub use certificate_key::CertificateKey;
pub use clock::OsClock;
pub use dialer::TlsDialer;
pub use door::network_of;
pub use entropy::OsEntropy;
pub use http::{HttpAnswer, HttpRequest, serve_http};
pub use identity::{Subject, common_name_of, subject_of, uri_of_principal};
pub use logins::{is_authority, spiffe_id, verify_chain};
pub use memory::{Hardening, harden_process, lock_for_life};
pub use network::TlsNetwork;
#[cfg(feature = "pkcs11")]
pub use pkcs11::{Escape, Import, Pin, Pkcs11Config, Pkcs11Hsm, Residency};
pub use priority::stand_back;
#[cfg(feature = "rocksdb")]
pub use rocks::RocksStorage;
pub use site::Site;
pub use tls::{PrivateKey, TlsFiles, share_tls_provider};
pub use tls_error::TlsError;
