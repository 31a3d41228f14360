//! The node's only access to the outside: wall clock, entropy, network, storage, HSM and the archive of the audit log.
//!
//! All other crates use the traits of [`Env`], so the simulated code is the code that ships (docs/adr/0004).
//! The real adapters are `os` and the packages `conclave-storage`, `conclave-hsm` and `conclave-tls`. `conclave-mem` has the
//! simulated ones, and `conclave-contract` the tests that both pass. Monotonic time is not here: it is tokio's, which the
//! simulator drives.

// Both libraries have the same interface, so this puts every use of `ring` on the FIPS module (docs/operate/fips.md).
#[cfg(feature = "fips")]
extern crate aws_lc_rs as ring;

mod archive;
pub mod blocking;
pub mod checkpoint;
pub mod clock;
pub mod entropy;
pub mod hsm;
pub mod limits;
pub mod network;
pub mod os;
#[cfg(feature = "simulation")]
pub mod power;
mod repoll;
pub mod store;
pub mod task_group;
mod turns;
pub mod waiting;

pub use archive::Archive;
pub use clock::Clock;
pub use entropy::Entropy;
pub use hsm::{Hsm, HsmControl, HsmError, HsmKey, HsmKeyKind};
pub use network::{
    Audience, Chain, Credential, CredentialKind, Expect, Incoming, Io, Network, Remote,
    RemoteIdentity,
};
pub use repoll::repoll;
use std::sync::Arc;
pub use store::{Batch, Database, Rows, Storage, Store, StoreError, Tables};
pub use task_group::TaskGroup;
pub use turns::{Turn, Turns};

/// Everything outside the process that a node uses.
#[derive(Clone)]
pub struct Env {
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub network: Arc<dyn Network>,
    pub storage: Arc<dyn Storage>,
    /// Only the keystore gets the [`Hsm`] itself.
    pub hsm: HsmControl,
    pub archive: Option<Arc<dyn Archive>>,
    /// The futures through which each commit passes.
    pub commit_path: TaskGroup,
}
