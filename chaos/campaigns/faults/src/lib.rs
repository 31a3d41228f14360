//! Trials with real nodes: they are killed, frozen, switched off, cut off, damaged, and given full disks and wrong clocks while
//! clients work. After each trial, everything that was promised must still hold. The program `havoc` runs them.
//!
//! The random choices of a trial (victims, instants, files, bits) repeat from a seed. What the machine's scheduler
//! makes of them does not. [`conclave_checker::invariants`] judges the clients' answers and the audit log.

mod arena;
mod clock;
mod damage;
mod disk_full;
mod draws;
mod freeze;
mod kill;
mod ledger;
mod namespaces;
mod partition;
mod power;
mod race;
mod report;
mod settings;
mod trials;
mod workload;

pub use namespaces::World;
pub use report::Report;
pub use settings::{Kind, Settings};

use anyhow::Result;
use tokio::time::Instant;

/// Runs trials of one kind. An error means that they cannot run at all. What a trial finds is in the report.
pub async fn run(kind: Kind, settings: Settings) -> Result<Report> {
    let begun = Instant::now();
    let mut report = match kind {
        Kind::Kill => kill::run(settings).await,
        Kind::Freeze => freeze::run(settings).await,
        Kind::Damage => damage::run(settings).await,
        Kind::DiskFull => disk_full::run(settings).await,
        Kind::Partition => partition::run(settings).await,
        Kind::Clock => clock::run(settings).await,
        Kind::Power => power::run(settings).await,
    }?;
    report.took(begun.elapsed());
    Ok(report)
}
