//! `conclave key import-vault` for one key in a file, and `import-vault-mount` for all keys of a running Vault.

mod comparison;
mod file;
mod importer;
mod mount;
mod settings;
mod source;

pub(crate) use mount::{MountArgs, run_mount};

use crate::error::CliError;
use crate::parse::key_name;
use crate::session::Session;
use clap::Args;
use conclave_client::{Client, v1};
use conclave_input::{Input, Kind};
use file::VaultKey;
use importer::Importer;
use std::path::PathBuf;

const EXPORT: &str = "an export has only the versions in service. It lacks the minimum versions, the rotation period, convergent \
    encryption and the HMAC keys. To keep these, import the answer to transit/backup/NAME. Nor does it say whether the key needs \
    --derived or --hmac, so try an old ciphertext or code now";

#[derive(Debug, Args)]
pub(crate) struct VaultArgs {
    /// Keyring and name; to Vault's clients, the keyring is the mount
    #[arg(value_parser = name_from_vault)]
    name: String,
    /// Vault's answer to transit/backup/NAME or transit/export/KIND/NAME, as JSON; - for standard input
    file: PathBuf,
    /// The key is `derived` in Vault; a backup says this itself, but an export does not
    #[arg(long, conflicts_with = "hmac")]
    derived: bool,
    /// Import only the HMAC key that Vault keeps with every key; FILE is a backup, or the answer to export/hmac-key
    #[arg(long)]
    hmac: bool,
    /// Write Vault's own format of ciphertexts, so that Vault can decrypt them too
    #[arg(long)]
    vault_format: bool,
}

fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('/').unwrap_or((name, ""))
}

fn name_from_vault(text: &str) -> Result<String, String> {
    let Some((mount, name)) = text.trim().rsplit_once('/') else {
        return key_name(text);
    };
    let own = conclave_proto::vault::key_name(mount, name);
    if own == text.trim() {
        key_name(text)
    } else {
        key_name(&own).map(|_| text.trim().to_owned())
    }
}

pub(crate) async fn run(
    client: &Client,
    args: VaultArgs,
    session: &Session,
) -> Result<v1::Key, CliError> {
    let text = Input::read_or_stdin(&args.file, Kind::VAULT_KEY)?.text()?;
    let source = VaultKey::parse(text.as_bytes(), args.derived, args.hmac);
    let source = source.map_err(|expected| CliError::NoKey {
        path: args.file.clone(),
        expected,
    })?;
    let (mount, name) = split(&args.name);
    let mut notes = source.settings.losses();
    let key = Importer::new(client, mount, args.vault_format)
        .import(name, &source, &mut notes)
        .await;
    for note in notes.iter().chain(source.is_export.then_some(&EXPORT)) {
        session.output.note(&format!("note: {note}"));
    }
    key
}
