//! Simulated versions of everything outside, for simulation and tests. The same seed gives exactly the same
//! run. Nothing here starts a thread, or uses the system's clock or randomness.

mod archive;
mod beneath;
mod clock;
mod disk;
mod entropy;
mod handle;
mod images;
mod network;
mod receiver;
mod storage;
mod store;
mod syncs;

pub use archive::MemArchive;
pub use clock::MemClock;
pub use entropy::MemEntropy;
pub use network::{AUTHORITY, MemNetwork};
pub use storage::{Cut, MemStorage, Written};

/// An HSM whose keys repeat with the seed.
pub fn seeded_hsm(seed: u64) -> conclave_hsm::SoftwareHsm {
    conclave_hsm::SoftwareHsm::new(std::sync::Arc::new(MemEntropy::new(seed)))
}
