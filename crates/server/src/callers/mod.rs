//! Who calls, and how callers share a node: its places for calls, its memory, its cores, its disk and its HSM.

mod caller;
mod disk;
pub(crate) mod optimistic;
pub(crate) mod parallel;
mod pool;
mod rate;
mod readers;
mod traceparent;
mod turns;

pub use caller::Caller;
pub(crate) use caller::{Optimistic, Party, Slot, Terms};
pub(crate) use conclave_env::Turn;
pub(crate) use conclave_env::waiting::{Asker, Turns};
pub(crate) use disk::{DiskShares, Tenant};
pub(crate) use pool::{Pool, Portion};
pub(crate) use rate::Rate;
pub(crate) use readers::LogReaders;
use traceparent::TraceParent;
pub(crate) use turns::give_way;
