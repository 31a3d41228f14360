//! Keeps the newest signed checkpoint in a file. A restore learns from it whether records are missing, so it must never go back.

use crate::audit::log::{log_at, signed};
use crate::destination;
use crate::dialog::Dialog;
use crate::error::Error;
use conclave_backup::Trust;
use conclave_client::Client;
use std::fs;
use std::path::Path;

/// Replaces the kept checkpoint. Fails if the cluster's log does not begin with the log of the kept one. The file then stays as it is.
pub(super) async fn keep(
    path: &Path,
    client: &Client,
    trust: &Trust,
    new: &str,
    dialog: &dyn Dialog,
) -> Result<(), Error> {
    let (mut old, (new_size, _)) = (trust.clone(), signed(trust, new)?);
    if fs::metadata(path).is_ok_and(|file| file.len() > 0) {
        old.read_checkpoint(path)?;
    }
    if let Some((size, root)) = old.newest() {
        let goes_on =
            (1..=new_size).contains(&size) && log_at(client, trust, size).await?.root() == root;
        if !goes_on {
            return Err(Error::Nodes {
                problem: format!(
                    "the cluster's audit log does not begin with the {size} records of {}, so this file stays as it is, and no backup is deleted",
                    path.display()
                ),
                remedy: "if a restore has lost these records, move the file away, and keep it for your auditors; otherwise call the security officer",
            });
        }
    }
    destination::replace(path, new.as_bytes(), dialog)
}
