//! The door for Vault's transit engine: translates its HTTP API into `conclave.v1` (docs/integrations/vault-transit.md). A node serves it at its
//! web port.

mod announcement;
mod batch;
mod buffer;
mod byok;
mod csr;
mod door;
mod encryption;
mod error;
mod exchange;
mod hash;
mod key_config;
mod key_view;
mod keys;
pub mod limits;
mod logins;
mod mounts;
mod output;
mod params;
mod random;
mod reply;
mod rewrap;
mod route;
mod scheme;
mod secrets;
mod signing;
mod system;
#[cfg(test)]
mod tests;
mod versioned;

pub use door::{Door, LongInputs};
