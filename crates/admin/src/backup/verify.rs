//! Verifies a backup, with the records that its repository has after it.

use super::identity;
use super::summary::Summary;
use crate::context::Context;
use crate::error::Error;
use conclave_backup::{BackupError, Identity, Replay, Source, Trust, Verified};
use conclave_core::{SetId, TimeMs};
use serde::Serialize;
use std::path::Path;

/// What the check of a backup has found.
#[derive(Serialize)]
pub struct Checked {
    #[serde(flatten)]
    pub backup: Summary,
    pub later_records: u64,
    pub has_retired_key: bool,
}

/// A verified backup, with the records that its repository has after it.
pub(super) struct Opened {
    pub(super) checked: Checked,
    /// The shares that unseal the backup.
    pub(super) set: Option<SetId>,
    pub(super) replay: Replay,
}

/// Verifies the backup at `location`, or the newest one of a repository. Warns if a retired key has signed it.
pub async fn run(
    location: &str,
    identity_file: Option<&Path>,
    trust: Trust,
    context: Context<'_>,
) -> Result<Checked, Error> {
    let identity = identity::find(location, identity_file, &trust, context).await?;
    let Opened { checked, .. } = open(location, trust, identity, context.clock.now())?;
    if checked.has_retired_key {
        context.dialog.warn(
            "this backup is signed by a retired audit key. A thief of that key can make such a backup: prefer a newer one",
        );
    }
    Ok(checked)
}

pub(super) fn open(
    location: &str,
    trust: Trust,
    identity: Identity,
    now: TimeMs,
) -> Result<Opened, BackupError> {
    let source = Source::find(location, identity, &trust)?;
    let verified = Verified::backup(source.pieces(), &trust, &mut |_| Ok(()))?;
    let backup = Summary::of(&source.place(), &verified);
    let set = verified.state.custody().map(|custody| custody.set);
    let mut replay = Replay::new(verified, trust, now);
    replay.read_own(&mut |_| Ok(()))?;
    replay.read_stored(&source, &mut |_| Ok(()))?;
    let report = replay.report();
    if !report.skipped.is_empty() || report.missing_records() > 0 {
        let why = report
            .skipped
            .first_key_value()
            .map_or("a file is missing".to_owned(), |(file, why)| {
                format!("{file}: {why}")
            });
        return Err(BackupError::at(backup.location)(format!(
            "the backup is whole, but not the later records ({why})"
        )));
    }
    let checked = Checked {
        later_records: replay.size() - backup.records,
        has_retired_key: report.has_retired_key,
        backup,
    };
    Ok(Opened {
        checked,
        set,
        replay,
    })
}
