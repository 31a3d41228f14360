//! What faults and workloads can order a running node to do, without a call over the network.

pub(crate) mod import;
#[cfg(feature = "next-level")]
pub(super) mod next_level;
pub(super) mod reload;

use conclave_core::KeyName;
use import::Import;

#[derive(Clone, Debug)]
pub(crate) enum Order {
    Transfer,
    Snapshot,
    Stop,
    /// The simulator has no files, so the node only writes the record.
    Reload,
    Import(KeyName, Import),
    /// Proposes a command of the next level.
    #[cfg(feature = "next-level")]
    Note(KeyName),
}
