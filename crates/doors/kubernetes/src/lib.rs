//! The door for Kubernetes: translates KMS v2 into `conclave.v1` (docs/adr/0023). `conclave-kms-plugin` serves it.

pub mod api;
mod door;
#[cfg(test)]
mod door_tests;
mod error;
mod key_id;
pub mod limits;

pub use door::Door;
