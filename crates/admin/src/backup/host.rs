//! [`Host`]: what a backup job gets from the machine that runs it.

use super::summary::Summary;
use crate::dialog::Dialog;
use crate::error::Error;
use async_trait::async_trait;
use conclave_backup::storage::{Location, Storage};
use conclave_core::TimeMs;
use std::io;
use std::sync::Arc;

/// The machine of a backup job. The job's tasks share it, so it cannot borrow as a [`crate::Context`] does.
#[async_trait]
pub trait Host: Send + Sync {
    /// Returns the name under which the cluster lists this machine.
    fn name(&self) -> String;

    /// Returns whether a DNS name or an IP address is one of this machine.
    async fn has_address(&self, host: &str) -> bool;

    /// Opens the folder or the bucket of a repository. Reads nothing yet.
    fn storage(&self, location: &Location) -> io::Result<Arc<dyn Storage>>;

    /// Returns the time of day by this machine's clock.
    fn now(&self) -> TimeMs;

    fn dialog(&self) -> &dyn Dialog;

    /// Shows a backup that the job has just stored.
    fn show(&self, backup: &Summary, bytes_written: u64) -> Result<(), Error>;
}
