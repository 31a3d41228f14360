//! Takes, lists, verifies and drills backups.
//!
//! The backup job is a reconciler (docs/adr/0087). Each of its tasks begins with a `look`, and decides by a pure function: `admission`
//! says whether the job may write, `schedule` whether a backup is due, and `conclave_backup::reconcile` what to delete and to erase.
//! `deposit`, `records` and `upkeep` act. `heartbeat` tells the cluster what the last look has shown, and `take` runs the tasks.

mod admission;
mod checkpoint;
mod cluster;
mod deposit;
pub mod drill;
pub mod give_up;
mod heartbeat;
mod host;
pub mod identity;
mod job;
pub mod list;
mod look;
mod newest;
mod options;
mod records;
mod schedule;
mod summary;
pub mod take;
mod upkeep;
mod verdict;
pub mod verify;
mod view;

pub use host::Host;
pub use options::{Options, TakeOver};
pub use summary::Summary;
