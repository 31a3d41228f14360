//! Real nodes in a simulated world: turmoil's network, simulated time, seeded randomness, the in-process HSM, and a
//! disk that loses or tears unsynced writes. One seed draws everything, and replays its run exactly.
//!
//! A run has two phases, as in openraft's `tests-turmoil`. In the first phase, clients work under faults. In the second
//! phase the faults end, and the cluster must elect a leader, serve, and become equal.

#![forbid(unsafe_code)]

#[cfg(not(any(tokio_unstable, doc, doctest)))]
compile_error!(
    "build with --cfg tokio_unstable: .cargo/config.toml says so, and an exported RUSTFLAGS overrides it silently"
);

mod backup_jobs;
mod clerk;
mod custodians;
mod disaster;
pub mod faults;
mod imports;
pub mod invariants;
mod leap;
pub mod ledger;
pub(crate) mod lender;
mod liar;
mod links;
mod machine;
mod nemesis;
mod network;
mod officers;
pub mod operator;
pub mod plan;
pub mod planted;
mod prober;
pub mod process;
mod quorums;
mod regions;
mod reloads;
pub mod report;
mod run;
mod scratch;
mod shared;
mod trace;
mod traces;
mod upgrade;
mod verdict;
mod visitors;
mod watch;
mod workload;

pub use machine::EPOCH_MS;
pub use plan::{Disks, Profile, Wish};
pub use regions::WITH_REGIONS;
pub use report::Report;

use std::io::Write;
use std::time::Duration;

/// Simulates a seed. `freeze` is called with the simulated time before each step. For runs that repeat to the byte, it
/// must stop every clock of the process at that time.
///
/// Panics if the seed runs on real disks and there is no room for them.
pub fn simulate(wish: &Wish, out: Option<Box<dyn Write + Send>>, freeze: fn(Duration)) -> Report {
    freeze(Duration::ZERO);
    let trace = trace::Trace::new(out);
    if wish.has_regions() {
        regions::simulate(wish, &trace, freeze)
    } else {
        run::simulate(wish, &trace, freeze)
    }
}
