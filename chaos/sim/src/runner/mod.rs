//! The top floor: builds a world, starts its workloads, steps through time under faults, checks the invariants, and reports.

mod cluster;
mod disaster;
mod final_checks;
pub mod process;
pub(crate) mod regions;
pub(crate) mod report;
mod statistics;

use crate::plan::Wish;
use crate::world::trace::Trace;
use report::Report;
use std::io::Write;
use std::time::Duration;

/// Simulates a seed. `freeze` is called with the simulated time before each step. For runs that repeat to the byte, it
/// must stop every clock of the process at that time.
///
/// Panics if there is no room for the files of the run.
pub fn simulate(wish: &Wish, out: Option<Box<dyn Write + Send>>, freeze: fn(Duration)) -> Report {
    freeze(Duration::ZERO);
    let trace = Trace::new(out);
    if wish.has_regions() {
        regions::simulate(wish, &trace, freeze)
    } else {
        cluster::simulate(wish, &trace, freeze)
    }
}
