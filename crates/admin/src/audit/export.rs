//! Exports audit records for a SIEM, each at least once.

use super::log::page;
use crate::context::Context;
use crate::dialog::Dialog;
use crate::error::Error;
use crate::limits::EXPORT_POLL_PAUSE;
use crate::{destination, text};
use conclave_client::store::v1::{AuditRecord, Outcome};
use conclave_client::{Client, v1};
use conclave_core::audit::leaf_hash;
use conclave_core::sha256;
use conclave_input::{Input, Kind};
use prost_types::Timestamp;
use rustix::fs::{Access, access};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;

/// Which records an export takes. A part that is not given takes all.
pub struct Filter {
    pub since: Option<Timestamp>,
    pub until: Option<Timestamp>,
    pub principal: Option<String>,
    /// A key, an alias or a keyring.
    pub key: Option<String>,
    pub outcomes: Vec<String>,
}

pub struct Export<'a> {
    filter: Filter,
    cursor: Option<&'a Path>,
    client: Client,
    dialog: &'a dyn Dialog,
    last: Option<Mark>,
}

impl<'a> Export<'a> {
    /// Begins an export, or goes on where the file `cursor` says.
    pub fn open(
        filter: Filter,
        cursor: Option<&'a Path>,
        context: Context<'a>,
    ) -> Result<Self, Error> {
        let period = filter.since.zip(filter.until);
        if period.is_some_and(|(since, until)| ms(since) > ms(until)) {
            return Err(Error::Usage {
                problem: "--since is later than --until".to_owned(),
                remedy: "swap them",
            });
        }
        let client = context.client()?;
        let last = cursor.map(|path| Mark::read(path, &filter)).transpose()?;
        Ok(Self {
            filter,
            cursor,
            client,
            dialog: context.dialog,
            last: last.flatten(),
        })
    }

    /// Gives the records to `write`, page by page. With `follows`, it goes on with each new record.
    pub async fn run(
        mut self,
        follows: bool,
        write: impl Fn(&[v1::AuditEntry]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut wait = EXPORT_POLL_PAUSE;
        loop {
            match self.catch_up(&write).await {
                Ok(()) if follows => wait = EXPORT_POLL_PAUSE,
                Err(Error::Client(error)) if follows && error.call().is_some_and(is_passing) => {
                    self.dialog.report_failure(&error.into());
                    wait = wait.max(self.client.deadline());
                }
                ended => return ended,
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Exports up to the present end of the log. The cursor moves only after `write` has returned.
    async fn catch_up(
        &mut self,
        write: impl Fn(&[v1::AuditEntry]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (client, filter) = (&self.client, &self.filter);
        let request = v1::ListAuditRequest {
            newest: true,
            page_size: 1,
            ..Default::default()
        };
        let size = client.list_audit(request).await?.size;
        let mut next = match (&self.last, filter.since) {
            (Some(mark), _) => mark.check(client, size).await?,
            (None, Some(since)) => first_since(client, size, ms(since)).await?,
            (None, None) => 0,
        };
        while next < size {
            let mut entries = page(client, next..size).await?;
            next += entries.len() as u64;
            let last = entries.last().map(Mark::of);
            entries.retain(|entry| {
                entry
                    .record
                    .as_ref()
                    .is_none_or(|record| filter.takes(record))
            });
            write(&entries)?;
            self.last = last;
            if let (Some(path), Some(Mark { record, hash })) = (self.cursor, &self.last) {
                let line = format!("{record} {hash} {}\n", filter.tag());
                destination::replace(path, line.as_bytes(), self.dialog)?;
            }
        }
        Ok(())
    }
}

impl Filter {
    /// Identifies the filter in a cursor, because a cursor moves past the records that its filter drops. `--since` is not part of it.
    fn tag(&self) -> String {
        let outcomes = BTreeSet::from_iter(&self.outcomes)
            .into_iter()
            .cloned()
            .collect::<String>();
        let parts = [
            self.principal.clone().unwrap_or_default(),
            self.key.clone().unwrap_or_default(),
            outcomes,
        ];
        hex::encode(&sha256(parts.join(" ").as_bytes())[..8])
    }

    fn takes(&self, record: &AuditRecord) -> bool {
        let names = [
            &record.key,
            &record.alias,
            &record.destination_key,
            &record.destination_alias,
            &record.keyring,
        ];
        let is_about = |key: &String| {
            names
                .iter()
                .any(|name| *name == key || name.split('/').next() == Some(key))
        };
        // Such a record names only the key of the first refusal. Otherwise a caller could hide a refusal behind others.
        let is_shared = record.count > 1 && record.outcome() != Outcome::Allowed;
        self.since.is_none_or(|since| record.time_ms >= ms(since))
            && self.until.is_none_or(|until| record.time_ms < ms(until))
            && self
                .principal
                .as_ref()
                .is_none_or(|principal| *principal == record.principal)
            && (self.key.as_ref().is_none_or(is_about) || is_shared)
            && (self.outcomes.is_empty() || self.outcomes.contains(&text::outcome(record.outcome)))
    }
}

fn ms(moment: Timestamp) -> u64 {
    u64::try_from(moment.seconds.saturating_mul(1_000) + i64::from(moment.nanos / 1_000_000))
        .unwrap_or(0)
}

fn is_passing(failure: &conclave_client::CallFailure) -> bool {
    use tonic::Code::{DeadlineExceeded, ResourceExhausted, Unavailable};
    matches!(
        failure.code,
        Unavailable | DeadlineExceeded | ResourceExhausted
    )
}

/// Appends lines to a file, and syncs it. Opens the file each time, so that somebody can rotate it.
pub fn append(path: &Path, lines: &str) -> Result<(), Error> {
    use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
    let append = || {
        let mut file = File::options()
            .read(true)
            .append(true)
            .create(true)
            .mode(0o640)
            .open(path)?;
        // After a crash, the last line can be cut. It must not spoil the next one.
        let (mut end, length) = (*b"\n", file.metadata()?.len());
        file.read_at(&mut end, length.saturating_sub(1))?;
        let start = if end == *b"\n" { "" } else { "\n" };
        file.write_all([start, lines].concat().as_bytes())?;
        file.sync_data()?;
        File::open(path.with_file_name("."))?.sync_all()
    };
    append().map_err(Error::file("write", path))
}

/// Finds the first record from a moment on. Recorded time goes back only at a correction. So this can miss only records whose time was wrong.
async fn first_since(client: &Client, size: u64, since_ms: u64) -> Result<u64, Error> {
    let (mut low, mut high) = (0, size);
    while low < high {
        // Goes back from the end in doubling steps, so that a recent moment needs no archived record.
        let middle = low.midpoint(high).max(high.saturating_sub(size - high + 1));
        let record = page(client, middle..middle + 1)
            .await?
            .pop()
            .and_then(|entry| entry.record);
        if record.is_some_and(|record| record.time_ms < since_ms) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}

/// The last record that was examined. After a restore that lost records, another record has its number.
#[derive(PartialEq, Eq)]
struct Mark {
    record: u64,
    hash: String,
}

impl Mark {
    fn of(entry: &v1::AuditEntry) -> Self {
        Self {
            record: entry.sequence,
            hash: hex::encode(leaf_hash(&entry.leaf)),
        }
    }

    fn read(path: &Path, filter: &Filter) -> Result<Option<Self>, Error> {
        // Otherwise each run would write the same lines again before it fails.
        access(path.with_file_name("."), Access::WRITE_OK)
            .map_err(|why| Error::file("write", path)(why.into()))?;
        if !path.try_exists().map_err(Error::file("read", path))? {
            return Ok(None);
        }
        let text = Input::read(path, Kind::TOKEN)?.text()?;
        let parts: Vec<_> = text.split_whitespace().collect();
        let (&[_, hash, tag], Some(Ok(record))) =
            (&parts[..], parts.first().map(|number| number.parse()))
        else {
            let (path, expected) = (
                path.to_owned(),
                "a cursor that `conclave audit export` wrote",
            );
            return Err(Error::NoKey { path, expected });
        };
        if tag != filter.tag() {
            return Err(Error::Usage {
                problem: format!(
                    "{} is the cursor of an export with another filter",
                    path.display()
                ),
                remedy: "give the same --principal, --key and --outcome as before, or name a new cursor",
            });
        }
        let hash = hash.to_owned();
        Ok(Some(Self { record, hash }))
    }

    /// Returns the next record.
    async fn check(&self, client: &Client, size: u64) -> Result<u64, Error> {
        let record = self.record;
        if record < size
            && page(client, record..record + 1)
                .await?
                .first()
                .map(Self::of)
                .as_ref()
                == Some(self)
        {
            return Ok(record + 1);
        }
        Err(Error::Nodes {
            problem: format!("the cluster's log does not have record {record} as it was exported"),
            remedy: "check that the cursor belongs to this cluster. If a restore has lost records, delete the cursor, and go on with \
                     --since. Otherwise call the security officer",
        })
    }
}
