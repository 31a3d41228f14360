//! Test suites that every adapter of a trait must pass, real or simulated. Tests call them with a factory. A suite panics at the
//! first broken promise.

#![allow(clippy::unwrap_used, reason = "panicking is how a suite reports")]

mod checkpoint;
mod erasure;
mod hsm;
mod network;
mod store;

pub use checkpoint::checkpoint_contract;
pub use erasure::{Find, erasure_contract};
pub use hsm::hsm_contract;
pub use network::{Ends, network_contract};
pub use store::{OPENINGS, Opening, checkpoint, erase, fresh_in, settle, store_contract, sync};
