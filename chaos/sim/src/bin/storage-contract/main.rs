//! The program `storage-contract` checks that a folder or a bucket does what a repository needs. See docs/internals/testing.md.

use clap::{Parser, ValueEnum};
use conclave_backup::storage::Location;
use conclave_sim::storage_contract as contract;

/// Runs checks of the contract, and panics at the first broken promise. They write and delete files.
#[derive(Parser)]
#[command(name = "storage-contract", version)]
struct Options {
    /// An empty folder, or `s3://BUCKET/PREFIX` with the usual `AWS_…` variables.
    location: String,
    #[arg(required = true)]
    checks: Vec<Check>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Check {
    /// For any store.
    Files,
    /// For a store without versioning.
    NoVersions,
    /// For a bucket with versioning.
    Versions,
    /// For a bucket without versioning. Then turn it on.
    BeforeVersioning,
    /// For the same bucket afterwards.
    AfterVersioning,
    /// For a bucket with an unfinished upload of `upload-1.backup`.
    Upload,
    /// For a bucket with Object Lock and a default retention.
    Locks,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let storage = Location::parse(&options.location)?.open()?;
    for check in options.checks {
        let check = match check {
            Check::Files => contract::files,
            Check::NoVersions => contract::no_versions,
            Check::Versions => contract::versions,
            Check::BeforeVersioning => contract::before_versioning,
            Check::AfterVersioning => contract::after_versioning,
            Check::Upload => contract::upload,
            Check::Locks => contract::locks,
        };
        check(&*storage);
    }
    Ok(())
}
