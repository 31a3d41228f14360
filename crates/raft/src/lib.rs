//! Replication: all nodes apply the same commands in the same order.
//!
//! A [`Replica`] keeps one log of commands together with the other nodes, by means of openraft, and applies the log to the
//! [`State`](conclave_core::State). It knows nothing about keys, callers or HSMs: until a command is applied, it is only bytes. The
//! server proposes commands to the replica, reads its state, and serves its [`Replica::peer_service`] to other nodes.
//!
//! Sources: Ongaro, "Consensus: Bridging Theory and Practice" (2014), for pre-vote §9.6, leader transfer §3.10 and the read index
//! §6.4; openraft's storage contract for what must be durable when.

mod addresses;
mod codec;
mod config;
mod dialer;
mod error;
mod fault;
mod identity;
pub mod inspect;
mod level;
pub mod limits;
mod log;
mod machine;
mod patience;
mod peers;
mod purge;
mod replica;
mod rollbacks;
mod roster;
mod runtime;
mod slot;
mod standing;
mod status;
#[cfg(test)]
mod storage_tests;
mod time;
mod types;
mod validation;

pub use config::ReplicaConfig;
pub use error::{EraseError, ProposeError, RaftError, ReadError};
pub use identity::{Identity, format, identity};
pub use level::TooOld;
pub use machine::format::check_format;
pub use machine::{Export, KeyringLeaves, Restoring, export_survivor};
pub use replica::Follower;
pub use replica::PeerApi;
pub use replica::Replica;
pub use standing::Agreement;
pub use status::{ReplicaStatus, Role};
