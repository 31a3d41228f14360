//! `conclave audit archive`.

use super::cosign::Witnesses;
use crate::commands::backup::{ask_for_root, checkpoint, page};
use crate::error::CliError;
use crate::parse::interval;
use crate::session::Session;
use clap::Args;
use conclave_backup::{Archive, ArchiveError, Trust};
use conclave_client::Client;
use serde_json::json;
use std::time::Duration;

pub(super) const HELP: &str = "\
Examples:
  conclave audit archive --to /srv/audit
  conclave audit archive --to s3://audit/kms --every 1m --witness https://witness.example

The archive is a log in the format C2SP tlog-tiles, so other tools can verify it, too. It has no personal data. Only one command
at a time may write to it. S3 is configured as for backups. See docs/audit.md.";

#[derive(Debug, Args)]
pub(crate) struct ArchiveArgs {
    /// A directory, or `s3://BUCKET/PREFIX`
    #[arg(long, value_name = "PLACE")]
    to: String,
    /// Go on until interrupted, and add the new records this often: 1m, 1h
    #[arg(long, value_name = "TIME", value_parser = interval)]
    every: Option<Duration>,
    /// Ask this witness to sign each checkpoint; repeat the option for several
    #[arg(long = "witness", value_name = "URL", value_parser = super::cosign::url)]
    witnesses: Vec<String>,
    /// Accept only a log that this verifier key signs [default: the key that the node names]
    #[arg(long, value_name = "KEY")]
    verifier_key: Option<String>,
}

pub(super) async fn run(args: &ArchiveArgs, session: &Session) -> Result<(), CliError> {
    let (client, witnesses) = (session.client()?, Witnesses::new(&args.witnesses)?);
    let key = match &args.verifier_key {
        Some(key) => key.trim().to_owned(),
        None => ask_for_root(&client).await?.0.verifier_key,
    };
    loop {
        let added = add(&client, &args.to, &key, &witnesses, session).await;
        let Some(every) = args.every else {
            return added;
        };
        match added {
            Err(alarm @ CliError::Archive(ArchiveError::TwoHistories(_))) => return Err(alarm),
            Err(error) => session.output.error(&error),
            Ok(()) => {}
        }
        tokio::time::sleep(every).await;
    }
}

async fn add(
    client: &Client,
    place: &str,
    key: &str,
    witnesses: &Witnesses,
    session: &Session,
) -> Result<(), CliError> {
    let (trust, mut growing) = (Trust::new(key)?, Archive::grow(place, key)?);
    let newest = checkpoint::prove(client, 0).await?.checkpoint;
    let (before, (size, _)) = (growing.next(), checkpoint::signed(&trust, &newest)?);
    // Finds another history before any of its records is stored.
    if before > size
        || (before > 0
            && checkpoint::log_at(client, &trust, before).await?.root()
                != growing.published().root())
    {
        return Err(ArchiveError::TwoHistories(before).into());
    }
    while growing.next() < size {
        for entry in page(client, growing.next()..size).await? {
            growing.push(&entry.leaf)?;
        }
    }
    let archive = growing.finish(&newest)?;
    let (mut lines, mut failures) = (String::new(), Vec::new());
    for answer in witnesses.ask(&archive, before).await {
        match answer {
            Ok(signed) => lines += &signed,
            Err(error) => failures.push(error),
        }
    }
    // A witness that is down must not stop the archive.
    archive.publish(&lines, before)?;
    let signed = witnesses.count() - failures.len();
    session.output.print(
        || {
            format!(
                "{place} has {size} records, {} of them new; witnesses that signed: {signed}",
                size - before
            )
        },
        || json!({ "archive": place, "size": size, "added": size - before, "witnesses": signed }),
    )?;
    let last = failures.pop();
    for error in &failures {
        session.output.error(error);
    }
    last.map_or(Ok(()), Err)
}
