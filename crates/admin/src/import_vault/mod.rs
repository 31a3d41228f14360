//! Moves keys from Vault's transit engine: one key in a file, or all keys of a running Vault.

mod comparison;
mod file;
mod importer;
pub mod mount;
mod settings;
mod source;

pub use file::VaultKey;
pub use source::Access;

use crate::dialog::Dialog;
use crate::error::Error;
use conclave_client::{Client, v1};
use importer::Importer;

const EXPORT: &str = "an export has only the versions in service. It lacks the minimum versions, the rotation period, convergent \
    encryption and the HMAC keys. To keep these, import the answer to transit/backup/NAME. Nor does it say whether the key needs \
    --derived or --hmac, so try an old ciphertext or code now";

/// Imports one key as `MOUNT/NAME`, and tells what the key loses.
pub async fn import_key(
    client: &Client,
    name: &str,
    source: &VaultKey,
    writes_vaults_format: bool,
    dialog: &dyn Dialog,
) -> Result<v1::Key, Error> {
    let (mount, name) = name.rsplit_once('/').unwrap_or((name, ""));
    let mut notes = source.settings.losses();
    let key = Importer::new(client, mount, writes_vaults_format)
        .import(name, source, &mut notes)
        .await;
    for note in notes.iter().chain(source.is_export.then_some(&EXPORT)) {
        dialog.note(&format!("note: {note}"));
    }
    key
}
