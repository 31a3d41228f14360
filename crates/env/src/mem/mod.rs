//! Simulated versions of everything outside, for simulation and tests. The same seed gives exactly the same
//! run. Nothing here starts a thread, or uses the system's clock or randomness.

mod archive;
mod beneath;
mod clock;
mod disk;
mod entropy;
mod handle;
mod hsm;
mod images;
mod network;
mod receiver;
mod storage;
mod store;
mod syncs;

pub use archive::MemArchive;
pub use beneath::{Beneath, Loss, Tail};
pub use clock::MemClock;
pub use entropy::MemEntropy;
pub use hsm::MemHsm;
pub use network::MemNetwork;
pub use storage::{Cut, MemStorage, Written};
