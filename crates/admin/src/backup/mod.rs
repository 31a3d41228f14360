//! Takes, verifies and drills backups.
//!
//! The backup job is in layers. `take` has the schedule, and `keeper` takes one backup. It uses `deposit`, `records` and `erasure`,
//! which share the repository in `store`. `job` tells the cluster how the work goes.

mod checkpoint;
mod deposit;
pub mod drill;
mod erasure;
mod host;
pub mod identity;
mod job;
mod keeper;
mod options;
mod records;
mod store;
mod summary;
pub mod take;
pub mod verify;

pub use host::Host;
pub use options::Options;
pub use summary::Summary;
