//! Puts load on a running cluster through the client library, and reports what it cost. The program `load` uses this
//! module.
//!
//! [`Plan`] says what to do, [`run`] does it, and [`Report`] is the result. Callers work independently, and write into
//! shards of a [`Tally`]. One task opens and closes the [`Window`] that counts, and reads the system's own figures at
//! both ends.

mod access;
mod machine;
mod mixed;
mod nodes;
mod pacer;
mod plan;
mod report;
mod run;
mod table;
mod tally;
mod window;
mod work;

pub use access::Access;
pub use machine::{Machine, Meter, NodeUsage, Usage, process_ticks};
pub use plan::{Operation, Plan, Protection};
pub use report::{ErrorReport, Latency, Raft, Report};
pub use run::{Progress, run};
pub use table::write_table;
pub use tally::Tally;
pub use window::Window;
pub use work::{Failure, Work};

#[expect(
    clippy::cast_precision_loss,
    reason = "counts are far below 2^52, and figures are rounded anyway"
)]
fn real(count: u64) -> f64 {
    count as f64
}
