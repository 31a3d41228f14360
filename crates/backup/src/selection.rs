//! [`Selection`]: chooses the backup and the records of a restore. The planner of a restore and its first node must choose the same.

use crate::error::BackupError;
use crate::identity::Identity;
use crate::source::Source;
use crate::trust::Trust;
use crate::undo::find_mistake;

/// What an operator wants to restore.
#[derive(Default)]
pub struct Wanted<'a> {
    /// A backup file, or a repository. `None` if the state comes from a surviving node.
    pub location: Option<&'a str>,
    /// Files or repositories with later records, the oldest first.
    pub records: &'a [String],
    pub identity: Identity,
    /// Go back to just before this record.
    pub until: Option<u64>,
    /// Go back to just before the record that has last ended this key.
    pub undo: Option<&'a str>,
}

pub struct Selection {
    /// `None` if no location was wanted.
    pub backup: Option<Source>,
    pub records: Vec<Source>,
    pub trust: Trust,
    /// The changes from this record on are not made again.
    pub until: Option<u64>,
    has_followed_sources: bool,
}

impl Selection {
    /// Finds the files. Of a repository, takes the newest backup before the record to go back to. Fails if this would choose between two histories.
    /// The restore verifies the files.
    pub fn find(wanted: &Wanted<'_>, trust: Trust) -> Result<Self, BackupError> {
        let find = |location: &str, before| {
            Source::find_before(location, wanted.identity.clone(), &trust, before)
        };
        let records = wanted.records.iter().map(|location| find(location, None));
        let records = records.collect::<Result<Vec<_>, _>>()?;
        let mistake = wanted.undo.zip(wanted.location).map(|(key, location)| {
            find_mistake(key, &find(location, Some(0))?, &records).or_else(|none| {
                // Files that we cannot open seem to have no records.
                find(location, None)?.check_identity(&trust)?;
                Err(none)
            })
        });
        let until = wanted.until.or(mistake.transpose()?);
        let backup = wanted.location.map(|location| find(location, until));
        let backup = backup.transpose()?;
        if let Some(backup) = &backup {
            backup.check_identity(&trust)?;
            backup.check_one_history(&trust)?;
        }
        Ok(Self {
            backup,
            records,
            trust,
            until,
            has_followed_sources: false,
        })
    }

    /// Adds a checkpoint that somebody has kept. Fails if no audit key of the cluster has signed it.
    ///
    /// The files may tell of a later key than the operator knows. That key may have signed the checkpoint, or have replaced its signer.
    pub fn add_checkpoint(&mut self, checkpoint: &str) -> Result<(), BackupError> {
        let sources = || self.backup.iter().chain(&self.records);
        let has_later_files = sources().any(|source| source.later_files().next().is_some());
        if !self.has_followed_sources && (has_later_files || self.trust.verify(checkpoint).is_err())
        {
            sources().for_each(|source| source.lead(&mut self.trust));
            self.has_followed_sources = true;
        }
        self.trust.add_checkpoint(checkpoint)
    }
}
