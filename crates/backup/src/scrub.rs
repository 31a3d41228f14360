//! Reads again what a backup needs beside its own file: its segments, and the records after it.

use crate::check::record_of;
use crate::error::BackupError;
use crate::identity::Identity;
use crate::listing::Listing;
use crate::names::{BackupName, RECORDS, is_part, numbers_in};
use crate::repository::Repository;
use crate::trust::Trust;
use conclave_core::{AuditTree, Table};
use std::collections::BTreeMap;

/// Checks segments against their names. A long log has too many to read each time, so it takes them in turn.
#[derive(Debug, Default)]
pub struct Scrub {
    /// The etag of each file that was good in this round.
    good: BTreeMap<String, String>,
    /// The files of the last segment that had no good one.
    pub bad: Vec<String>,
}

impl Scrub {
    /// Begins the next round, if this one has read all segments among these references.
    pub fn turn(&mut self, listing: &Listing, references: &[String]) {
        let mut segments = references.iter().filter(|reference| !is_part(reference));
        if segments.all(|segment| self.was_good(listing, segment).is_some()) {
            self.good.clear();
        }
    }

    /// Reads each segment that has changed, and at most `unread_max` that this round has not read. Fails at the first without a good file.
    pub fn check(
        &mut self,
        (repository, listing): (&Repository, &Listing),
        references: &[String],
        mut unread_max: usize,
    ) -> Result<(), BackupError> {
        for segment in references.iter().filter(|reference| !is_part(reference)) {
            match self.was_good(listing, segment) {
                Some(true) => continue,
                None if unread_max == 0 => continue,
                None => unread_max -= 1,
                Some(false) => {}
            }
            let files: Vec<_> = listing.beginning_with(segment).map(str::to_owned).collect();
            self.good.retain(|name, _| !files.contains(name));
            let is_good = |name: &&String| repository.check_shared(name).unwrap_or(false);
            let Some(name) = files.iter().find(is_good) else {
                let place = repository.place(files.first().unwrap_or(segment));
                self.bad = files;
                return Err(BackupError::at(place)(
                    "this segment is damaged, or cannot be read",
                ));
            };
            self.good
                .insert(name.clone(), listing.files[name].etag.clone());
        }
        Ok(())
    }

    /// `None` if this round has found no good file. False if that file has changed since.
    fn was_good(&self, listing: &Listing, segment: &str) -> Option<bool> {
        let mut files = listing.beginning_with(segment);
        files.find_map(|name| Some(*self.good.get(name)? == listing.files[name].etag))
    }
}

impl Repository {
    /// Fails unless the files of records after a backup continue its `log` up to the last of them, each with a signature.
    pub fn verify_records(
        &self,
        (listing, backup): (&Listing, BackupName<'_>),
        mut log: AuditTree,
        trust: &Trust,
        identity: &Identity,
    ) -> Result<(), BackupError> {
        let files = listing
            .beginning_with(backup.name)
            .filter(|name| name.ends_with(RECORDS));
        let mut failure = None;
        for (name, size) in files.filter_map(|name| Some((name, numbers_in(name)?.1))) {
            if size > log.size() {
                // A later file may have the same records.
                match self.continue_log(name, log.clone(), trust.clone(), identity) {
                    Ok(longer) => (log, failure) = (longer, None),
                    Err(error) => failure = failure.or(Some(error)),
                }
            }
        }
        failure.map_or(Ok(()), Err)
    }

    fn continue_log(
        &self,
        name: &str,
        mut log: AuditTree,
        mut trust: Trust,
        identity: &Identity,
    ) -> Result<AuditTree, BackupError> {
        let start = log.size();
        for piece in self.read(name, identity)? {
            let piece = piece?;
            for leaf in piece
                .rows
                .iter()
                .filter(|_| piece.table == Table::Audit.name())
            {
                if record_of(leaf)? == log.size() {
                    log.append(&leaf.value);
                }
            }
            if !piece.checkpoint.is_empty() {
                trust.add_signed(&piece.checkpoint, &piece.succession)?;
            }
        }
        if log.size() == start || !matches!(trust.signs(&log), Ok(true)) {
            let why = format!(
                "it does not continue the audit log at record {start}: a file of records is missing, or was changed"
            );
            return Err(BackupError::at(self.place(name))(why));
        }
        Ok(log)
    }
}
