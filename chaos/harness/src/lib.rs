//! Clusters of real processes, for tests and for the programs `havoc`, `siege` and `catchup`.
//!
//! A test starts a [`Cluster`]: three nodes, each with its own process and HSM. [`Dev`] runs `conclaved dev`, which can also have regions.

mod audit;
mod authority;
mod binaries;
mod browser;
mod canary;
mod cli;
mod clock;
mod cluster;
mod dev;
mod disk;
mod doors;
pub mod every_call;
mod fill;
mod history;
mod isolation;
mod layout;
mod network;
mod node;
pub mod pki;
mod poll;
mod ports;
mod prerequisites;
mod refusal;
mod relay;
mod steps;
mod token;

pub use audit::{audit_log, merkle_root, records_of};
pub use binaries::binary;
pub use browser::Browser;
pub use canary::Canary;
pub use cli::{Cli, Ran};
pub use cluster::{Ceremony, Cluster, Hand, PRIMES_DEADLINE};
pub use conclave_checker::requests;
pub use dev::{Dev, spawn_until};
pub use disk::{LoopDisk, MemoryDisk, can_mount};
pub use doors::{Bearer, Door, WebAnswer, WebConnection};
pub use history::{Acknowledged, History};
pub use isolation::run_alone;
pub use layout::{HsmKind, Layout, NODES, Options};
pub use network::{BareTls, channel};
pub use node::{Exit, Node};
pub use pki::{Credentials, Pki};
pub use poll::{until, until_in};
pub use ports::free_address;
pub use prerequisites::{prerequisite, python_with};
pub use refusal::{Refusal, refusal};
pub use relay::Relay;
pub use token::Token;
