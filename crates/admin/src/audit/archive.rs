//! The archiver: copies the log into an archive, and has witnesses sign each checkpoint.

use super::cosign::{Witness, Witnesses};
use super::log::{self, read_ahead};
use crate::context::Context;
use crate::dialog::Dialog;
use crate::error::Error;
use conclave_backup::{Archive, ArchiveError, Trust};
use conclave_client::Client;
use futures::StreamExt as _;
use std::time::Duration;

/// What one round has done to the archive.
pub struct Growth {
    pub size: u64,
    pub added: u64,
    /// The number of witnesses that have signed the published checkpoint.
    pub signed: usize,
}

pub struct Archiver<'a> {
    /// A directory, or `s3://BUCKET/PREFIX`.
    location: &'a str,
    dialog: &'a dyn Dialog,
    client: Client,
    witnesses: Witnesses,
    trust: Option<Trust>,
    /// The size that this archiver has published last.
    published: u64,
}

impl<'a> Archiver<'a> {
    /// Makes an archiver. Without `verifier_key`, it trusts the key that the first node names.
    pub fn new(
        location: &'a str,
        witnesses: &[Witness],
        verifier_key: Option<&str>,
        context: Context<'a>,
    ) -> Result<Self, Error> {
        crate::files::check_is_file(location.as_ref())?;
        Ok(Self {
            location,
            dialog: context.dialog,
            client: context.client()?,
            witnesses: Witnesses::new(witnesses)?,
            trust: verifier_key.map(Trust::new).transpose()?,
            published: 0,
        })
    }

    /// Adds the new records once, or again and again if there is an interval.
    pub async fn run(
        mut self,
        every: Option<Duration>,
        show: impl Fn(Growth) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let Some(every) = every else {
            return self.add(&show).await;
        };
        // No failure ends a schedule. Otherwise one node with a wrong answer could stop the archive.
        loop {
            if let Err(error) = self.add(&show).await {
                self.dialog.report_failure(&error);
            }
            tokio::time::sleep(every).await;
        }
    }

    async fn add(&mut self, show: impl Fn(Growth) -> Result<(), Error>) -> Result<(), Error> {
        let (client, location, dialog) = (&self.client, self.location, self.dialog);
        let (newest, named) = log::newest_with_trust(client).await?;
        let trust = self.trust.get_or_insert(named);
        trust.follow(&newest.succession);
        let size = trust.verify(&newest.checkpoint).map(|signed| signed.size);
        let size = size.map_err(|why| ArchiveError::Checkpoint {
            place: "the cluster's log".to_owned(),
            why,
        })?;
        let mut growing = Archive::grow(location, &trust.keys().to_string())?;
        let before = growing.next();
        if before < self.published {
            return Err(ArchiveError::Damaged(format!(
                "{location}: the checkpoint of {} records",
                self.published
            ))
            .into());
        }
        // Finds another history before any of its records is stored.
        if before > size
            || (before > 0
                && log::log_at(client, trust, before).await?.root() != growing.published().root())
        {
            return Err(ArchiveError::TwoHistories(before).into());
        }
        let mut parts = read_ahead(client, before..size);
        while let Some(part) = parts.next().await {
            part?
                .iter()
                .try_for_each(|entry| growing.push(&entry.leaf))?;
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
        show(Growth {
            size,
            added,
            signed,
        })?;
        if signed < earlier {
            dialog.note(&format!(
                "warning: the number of witnesses that signed fell from {earlier} to {signed}: name each witness with --witness, and check that it answers"
            ));
        }
        let last = failures.pop();
        for error in &failures {
            dialog.report_failure(error);
        }
        last.map_or(Ok(()), Err)
    }
}
