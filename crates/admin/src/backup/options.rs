//! [`Options`]: what a backup job is told to do.

use crate::error::Error;
use conclave_core::ClusterId;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The options of `conclave backup take`, whose help explains them. Either `out` or `to` is set.
#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
pub struct Options {
    /// One new file.
    pub out: Option<String>,
    /// A repository.
    pub to: Option<String>,
    pub recipients: Vec<String>,
    pub encrypt: bool,
    pub erase_after: Option<Duration>,
    /// `None` for a single backup.
    pub every: Option<Duration>,
    pub records_every: Duration,
    pub no_early_backups: bool,
    pub take_turns: bool,
    pub beside_node: bool,
    pub keep: Option<NonZeroUsize>,
    pub checkpoint_out: Option<PathBuf>,
    pub verifier_key: Option<String>,
    pub take_over: Option<TakeOver>,
}

/// Which incarnation of the cluster may take the repository over from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeOver {
    Any,
    For(ClusterId),
}

impl Options {
    pub(super) fn grace_ms(&self) -> Option<u64> {
        self.erase_after.map(ms)
    }

    /// Returns for how long a mistake can be undone: the grace period, or the time that the kept backups of a schedule span.
    pub(super) fn undo_ms(&self) -> u64 {
        let intervals = self.keep.map_or(0, |keep| keep.get() as u64 - 1);
        let span_ms = self.every.map_or(0, ms).saturating_mul(intervals);
        span_ms.max(self.grace_ms().unwrap_or(0))
    }

    /// Returns the time between two saves of the records.
    pub(super) fn pause(&self) -> Duration {
        self.records_every.min(self.every.unwrap_or(Duration::MAX))
    }

    /// Fails if the options do not fit together, or name a file that cannot be written.
    pub(super) fn check(&self) -> Result<(), Error> {
        let usage = |problem, remedy| Error::Usage { problem, remedy };
        let outs = self.out.iter().chain(&self.to).map(Path::new);
        outs.chain(self.checkpoint_out.as_deref())
            .try_for_each(crate::files::check_is_file)?;
        match &self.out {
            Some(out) if out.contains("://") => Err(usage(
                "--out takes only a local file".to_owned(),
                "use --to for S3",
            )),
            Some(out) if Path::new(out).exists() => Err(Error::Exists { path: out.into() }),
            None if self.erase_after.is_some() && !self.recipients.is_empty() && !self.encrypt => {
                Err(usage(
                    "to erase a key from a backup, the command must open this backup".to_owned(),
                    "add --encrypt: your recipients can still open the backups",
                ))
            }
            _ => conclave_crypto::check_recipients(&self.recipients)
                .map_err(|why| usage(why.to_string(), "change the options --recipient")),
        }
    }
}

pub(super) fn ms(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}
