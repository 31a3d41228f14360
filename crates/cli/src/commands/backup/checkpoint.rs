//! Keeps the newest signed checkpoint in a file. A restore learns from it whether records are missing, so it must never go back.

use crate::error::CliError;
use crate::output::Output;
use conclave_admin::audit::log::signed;
pub(super) use conclave_admin::audit::log::{log_at, newest};
use conclave_admin::destination;
use conclave_backup::Trust;
use conclave_client::Client;
use std::fs;
use std::path::Path;

/// Fails if the cluster's log does not begin with the log of the kept checkpoint. The file then stays as it is.
pub(super) async fn keep(
    path: &Path,
    client: &Client,
    trust: &Trust,
    new: &str,
) -> Result<(), CliError> {
    let (mut old, (new_size, _)) = (trust.clone(), signed(trust, new)?);
    if fs::metadata(path).is_ok_and(|it| it.len() > 0) {
        old.read_checkpoint(path)?;
    }
    if let Some((size, root)) = old.newest() {
        let goes_on =
            (1..=new_size).contains(&size) && log_at(client, trust, size).await?.root() == root;
        if !goes_on {
            return Err(CliError::Nodes {
                problem: format!(
                    "the cluster's audit log does not begin with the {size} records of {}, so this file stays as it is, and no backup is deleted",
                    path.display()
                ),
                remedy: "if a restore has lost these records, move the file away, and keep it for your auditors; otherwise call the security officer",
            });
        }
    }
    destination::replace(path, new.as_bytes(), &Output::default())
}
