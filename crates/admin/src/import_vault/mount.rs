//! Moves all keys of a mount. A key that cannot move does not stop the others.

use super::comparison::{FINGERPRINT, check_open, is_dispensable};
use super::file::VaultKey;
use super::importer::Importer;
use super::settings::Settings;
use super::source::{Access, Source};
use crate::dialog::Dialog;
use crate::error::Error;
use crate::keys;
use crate::limits::VAULT_KEYS_AHEAD;
use conclave_client::{Client, v1};
use conclave_core::KeyName;
use conclave_proto::vault;
use futures::{StreamExt as _, stream};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const ALLOW_BACKUP: &str = r#"{"exportable":true,"allow_plaintext_backup":true}"#;

pub struct Options<'a> {
    /// The mount's path in Vault.
    pub mount: &'a str,
    /// Its path here.
    pub to: &'a str,
    pub is_dry_run: bool,
    /// Whether to allow the export and the plaintext backup of each key in Vault. Nobody can undo this.
    pub allows_backup: bool,
    pub writes_vaults_format: bool,
}

/// What has become of one key.
#[derive(Serialize)]
pub struct Outcome<'a> {
    /// In Vault.
    pub name: &'a str,
    /// The name here.
    pub key: String,
    pub result: &'static str,
    pub problem: Option<String>,
    pub notes: Vec<&'static str>,
}

#[derive(Deserialize)]
struct Answer<T> {
    data: T,
}

#[derive(Deserialize)]
struct Names {
    keys: Vec<String>,
}

struct Move<'a> {
    options: &'a Options<'a>,
    source: Source,
    importer: Importer<'a>,
    /// For each name in lower case, the spelling that has it here, or will get it.
    spellings: BTreeMap<String, String>,
}

fn is_plain(text: &str) -> bool {
    text.chars().any(|letter| letter != '.')
        && text
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}

pub fn parse_mount(text: &str) -> Result<String, &'static str> {
    let path = text.trim().trim_matches('/');
    path.split('/')
        .all(is_plain)
        .then(|| path.to_owned())
        .ok_or("give a path such as transit or team/transit")
}

fn read<T: DeserializeOwned>(answer: &[u8]) -> Result<T, String> {
    let answer = serde_json::from_slice::<Answer<T>>(answer);
    answer
        .map(|answer| answer.data)
        .map_err(|_| "the answer is not that of a transit engine".to_owned())
}

fn check_destination(to: &str) -> Result<(), Error> {
    let usage = |why: &dyn std::fmt::Display| Error::Usage {
        problem: format!("keys cannot be under {to}: {why}"),
        remedy: "choose another path with --to",
    };
    KeyName::new(&format!("{to}/key")).map_err(|why| usage(&why))?;
    if !vault::is_mount(to) {
        return Err(usage(&"Vault's clients would take this path for a call"));
    }
    Ok(())
}

/// Moves the keys, and shows the outcome of each. Fails with [`Error::No`] if a key was refused.
pub async fn run(
    client: &Client,
    options: &Options<'_>,
    access: Access,
    dialog: &dyn Dialog,
    show: impl Fn(&Outcome<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    let to = options.to;
    check_destination(to)?;
    let mut mover = Move {
        options,
        source: Source::new(options.mount, access)?,
        importer: Importer::new(client, to, options.writes_vaults_format),
        spellings: BTreeMap::new(),
    };
    let names = mover
        .source
        .ask("keys?list=true", None)
        .await
        .and_then(|answer| read::<Names>(&answer));
    let names = names.map_err(|problem| Error::NothingDone {
        problem,
        remedy: "check the address, the token, and that the mount has keys",
    })?;
    let here = keys::list_all(
        client,
        v1::ListKeysRequest {
            prefix: format!("{to}/"),
            ..Default::default()
        },
    )
    .await?;
    for name in here
        .into_iter()
        .map(|key| key.name)
        .chain(names.keys.iter().map(|name| vault::key_name(to, name)))
    {
        mover
            .spellings
            .entry(name.to_ascii_lowercase())
            .or_insert(name);
    }
    let mover = &mover;
    let outcomes = stream::iter(&names.keys).map(|name| async move {
        let mut notes = Vec::new();
        let problem = mover.move_key(name, &mut notes).await.err();
        (name, notes, problem)
    });
    let mut outcomes = outcomes.buffered(VAULT_KEYS_AHEAD);
    let (mut refused, done) = (
        0,
        if options.is_dry_run {
            "would move"
        } else {
            "moved"
        },
    );
    while let Some((name, notes, problem)) = outcomes.next().await {
        refused += usize::from(problem.is_some());
        let result = if problem.is_some() { "refused" } else { done };
        let key = vault::key_name(to, name);
        show(&Outcome {
            name,
            key,
            result,
            problem,
            notes,
        })?;
    }
    dialog.note(&format!(
        "{} of {} keys {done}. Here, no key leaves in clear, each version shows the time of its move, and no plaintext has more than 4 MiB. In place of disable_upsert, withhold the permission `create`",
        names.keys.len() - refused,
        names.keys.len()
    ));
    if refused == 0 { Ok(()) } else { Err(Error::No) }
}

impl Move<'_> {
    async fn move_key(&self, name: &str, notes: &mut Vec<&'static str>) -> Result<(), String> {
        let explain = |error: Error| format!("{error}: {}", error.remedy());
        if !is_plain(name) {
            return Err("this is not the name of a key".to_owned());
        }
        let own = vault::key_name(self.options.to, name);
        KeyName::new(&own).map_err(|why| why.to_string())?;
        if let Some(other) = self
            .spellings
            .get(&own.to_ascii_lowercase())
            .filter(|other| **other != own)
        {
            return Err(format!(
                "names here cannot differ only in case, and there is {other}: import it under another name"
            ));
        }
        let settings: Settings = read(&self.source.ask(&format!("keys/{name}"), None).await?)?;
        let algorithm = settings
            .algorithm()
            .map_err(|expected| format!("it is not {expected}"))?;
        let here = self.importer.find(name).await.map_err(explain)?;
        match &here {
            Some(key) if is_dispensable(key) && self.options.is_dry_run => {
                notes.push("it replaces an unused or deleted key here");
            }
            Some(key) if !is_dispensable(key) && !key.labels.contains_key(FINGERPRINT) => {
                return Err(format!(
                    "key {} is in use here, or may be: save what it has encrypted, destroy it, and release its name",
                    key.name
                ));
            }
            Some(key) if !is_dispensable(key) => {
                check_open(key, |number| {
                    settings.keys.contains_key(&number.to_string())
                })
                .map_err(explain)?;
            }
            Some(_) | None => {}
        }
        notes.extend(settings.losses());
        let is_locked = !(settings.exportable && settings.allow_plaintext_backup);
        if self.options.is_dry_run {
            notes.extend(
                (is_locked && !self.options.allows_backup).then_some("it needs --allow-backup"),
            );
            return Ok(());
        }
        if is_locked && !self.options.allows_backup {
            return Err("Vault does not allow its backup: add --allow-backup".to_owned());
        }
        if is_locked {
            self.source
                .ask(&format!("keys/{name}/config"), Some(ALLOW_BACKUP))
                .await?;
        }
        let backup = self.source.ask(&format!("backup/{name}"), None).await?;
        let key = VaultKey::parse(&backup, false, false)
            .map_err(|expected| format!("its backup is not {expected}"))?;
        if key.algorithm != algorithm {
            return Err("its backup has another type than the key".to_owned());
        }
        self.importer
            .import(name, &key, notes)
            .await
            .map(drop)
            .map_err(explain)
    }
}
