//! `conclave audit archive`.

use super::cosign::{self, Witness, Witnesses};
use crate::commands::backup::{checkpoint, leaves};
use crate::error::CliError;
use crate::limits::{PAGES_AHEAD, RECORDS_PER_PAGE};
use crate::parse::{interval, verifier_key};
use crate::session::Session;
use clap::Args;
use conclave_backup::{Archive, ArchiveError, Trust};
use conclave_client::{Client, ClientError, v1};
use futures::{Stream, StreamExt as _, stream};
use serde_json::json;
use std::ops::Range;
use std::time::Duration;

pub(super) const HELP: &str = "\
Examples:
  conclave audit archive --to /srv/audit
  conclave audit archive --to s3://audit/kms --every 1m --witness 'witness.example+5c1f20a3+BBpc…@http://witness.example:7380'

The archive is a log in the format C2SP tlog-tiles, so other tools can verify it, too. It has no addresses and no contexts. Only one
command at a time may write to it. The cluster needs an unsealed node. S3 is configured as for backups. See the manual (Audit log).";

#[derive(Debug, Args)]
pub(crate) struct ArchiveArgs {
    /// A directory, or `s3://BUCKET/PREFIX`
    #[arg(long, value_name = "PLACE")]
    to: String,
    /// Go on until interrupted, and add the new records this often: 1m, 1h
    #[arg(long, value_name = "TIME", value_parser = interval)]
    pub(super) every: Option<Duration>,
    /// Ask this witness to sign each checkpoint; repeat the option for several
    #[arg(long = "witness", value_name = "KEY@URL", value_parser = cosign::witness)]
    witnesses: Vec<Witness>,
    /// Accept only a log that this verifier key or succession leads to [default: what the node names]
    #[arg(long, value_name = "KEY", value_parser = verifier_key)]
    verifier_key: Option<String>,
}

struct Archiver<'a> {
    args: &'a ArchiveArgs,
    session: &'a Session,
    client: Client,
    witnesses: Witnesses,
    trust: Option<Trust>,
    /// The size that this command has published last.
    published: u64,
}

pub(super) async fn run(args: &ArchiveArgs, session: &Session) -> Result<(), CliError> {
    crate::files::check_is_file(args.to.as_ref())?;
    let mut archiver = Archiver {
        args,
        session,
        client: session.client()?,
        witnesses: Witnesses::new(&args.witnesses)?,
        trust: args.verifier_key.as_deref().map(Trust::new).transpose()?,
        published: 0,
    };
    let Some(every) = args.every else {
        return archiver.add().await;
    };
    // No failure ends a schedule. Otherwise one node with a wrong answer could stop the archive.
    loop {
        if let Err(error) = archiver.add().await {
            session.output.error(&error);
        }
        tokio::time::sleep(every).await;
    }
}

impl Archiver<'_> {
    async fn add(&mut self) -> Result<(), CliError> {
        let (client, place, output) = (&self.client, &self.args.to, self.session.output);
        let newest = checkpoint::newest(client).await?;
        let named = Trust::of_node(&newest.verifier_key, &newest.succession)?;
        let trust = self.trust.get_or_insert(named);
        trust.follow(&newest.succession);
        let size = trust.verify(&newest.checkpoint).map(|it| it.size);
        let size = size.map_err(|why| ArchiveError::Checkpoint {
            place: "the cluster's log".to_owned(),
            why,
        })?;
        let mut growing = Archive::grow(place, &trust.keys().to_string())?;
        let before = growing.next();
        if before < self.published {
            return Err(ArchiveError::Damaged(format!(
                "{place}: the checkpoint of {} records",
                self.published
            ))
            .into());
        }
        // Finds another history before any of its records is stored.
        if before > size
            || (before > 0
                && checkpoint::log_at(client, trust, before).await?.root()
                    != growing.published().root())
        {
            return Err(ArchiveError::TwoHistories(before).into());
        }
        let mut parts = read_ahead(client, before..size);
        while let Some(part) = parts.next().await {
            part?.iter().try_for_each(|it| growing.push(&it.leaf))?;
        }
        let grown = growing.finish(&newest.checkpoint)?;
        // A witness that is down must not stop the archive.
        let (lines, mut failures) = self.witnesses.ask(growing.published(), &grown).await;
        let count = |checkpoint: &str| checkpoint.matches("\n\u{2014} ").count().saturating_sub(1);
        let (added, signed, earlier) = (
            size - before,
            lines.lines().count(),
            count(growing.published().checkpoint()),
        );
        // If the log has not grown, the old checkpoint stays when it has more signatures.
        let signed = if added == 0 && signed < earlier {
            earlier
        } else {
            growing.publish(&grown, &lines)?;
            signed
        };
        self.published = size;
        output.print(
            || format!("{place} has {size} records, {added} of them new; witnesses that signed: {signed}"),
            || json!({ "archive": place, "size": size, "added": added, "witnesses": signed }),
        )?;
        if signed < earlier {
            output.note(&format!(
                "warning: the number of witnesses that signed fell from {earlier} to {signed}: name each witness with --witness, and check that it answers"
            ));
        }
        let last = failures.pop();
        for error in &failures {
            output.error(error);
        }
        last.map_or(Ok(()), Err)
    }
}

/// The records in order. Other tasks read the next ones while the caller waits for its files.
pub(crate) fn read_ahead(
    client: &Client,
    records: Range<u64>,
) -> impl Stream<Item = Result<Vec<v1::AuditEntry>, ClientError>> + Unpin {
    let (client, end) = (client.clone(), records.end);
    let tasks = records
        .step_by(RECORDS_PER_PAGE as usize)
        .map(move |mut next| {
            let (client, end) = (client.clone(), end.min(next + u64::from(RECORDS_PER_PAGE)));
            tokio::spawn(async move {
                let mut part = Vec::new();
                while next < end {
                    let page = leaves(&client, next..end).await?;
                    next += page.len() as u64;
                    part.extend(page);
                }
                Ok(part)
            })
        });
    stream::iter(tasks)
        .buffered(PAGES_AHEAD)
        .map(|it| it.expect("reading does not panic"))
}
