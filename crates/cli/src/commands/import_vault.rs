//! `conclave key import-vault` for one key in a file, and `import-vault-mount` for all keys of a running Vault.

use crate::error::CliError;
use crate::output::one_line;
use crate::parse::key_name;
use crate::session::Session;
use clap::Args;
use conclave_admin::import_vault::mount::{self, Options, Outcome, parse_mount};
use conclave_admin::import_vault::{Access, VaultKey, import_key};
use conclave_client::{Client, v1};
use conclave_input::{Input, Kind, text};
use serde_json::json;
use std::path::PathBuf;
use zeroize::Zeroizing;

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

#[derive(Debug, Args)]
pub(crate) struct MountArgs {
    /// The mount's path in Vault
    #[arg(value_parser = parse_mount)]
    mount: String,
    /// The mount's path here; its first segment is the keyring [default: the same path]
    #[arg(long, value_name = "MOUNT", value_parser = parse_mount)]
    to: Option<String>,
    /// Change nothing, here or in Vault, and say for each key what would happen
    #[arg(long)]
    dry_run: bool,
    /// Allow the export and the plaintext backup of each key that the dry run would move, in Vault. Nobody can undo this
    #[arg(long)]
    allow_backup: bool,
    /// Write Vault's own format of ciphertexts, so that Vault can decrypt them too
    #[arg(long)]
    vault_format: bool,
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
    import_key(
        client,
        &args.name,
        &source,
        args.vault_format,
        &session.output,
    )
    .await
}

pub(crate) async fn run_mount(
    client: &Client,
    args: MountArgs,
    session: &Session,
) -> Result<(), CliError> {
    let options = Options {
        mount: &args.mount,
        to: args.to.as_deref().unwrap_or(&args.mount),
        is_dry_run: args.dry_run,
        allows_backup: args.allow_backup,
        writes_vaults_format: args.vault_format,
    };
    let access = Access {
        address: variable("ADDR"),
        token: variable("TOKEN").or_else(stored_token),
        ca: variable("CACERT"),
        namespace: variable("NAMESPACE"),
    };
    let show = |outcome: &Outcome<'_>| {
        let mut words = vec![outcome.result];
        words.extend(outcome.problem.as_deref());
        words.extend(&outcome.notes);
        let line = || one_line(&format!("{}: {}", outcome.name, words.join("; ")));
        session.output.print(line, || json!(outcome))
    };
    mount::run(client, &options, access, &session.output, show).await
}

fn variable(name: &str) -> Option<Zeroizing<String>> {
    let read = |prefix| {
        std::env::var(format!("{prefix}_{name}"))
            .ok()
            .map(Zeroizing::new)
    };
    let values = ["BAO", "VAULT"].into_iter().filter_map(read);
    values
        .map(|value| Zeroizing::new(text::tidy(&value).trim().to_owned()))
        .find(|value| !value.is_empty())
}

fn stored_token() -> Option<Zeroizing<String>> {
    let file = Input::read(&std::env::home_dir()?.join(".vault-token"), Kind::TOKEN).ok()?;
    Some(Zeroizing::new(file.text().ok()?.trim().to_owned()))
}
