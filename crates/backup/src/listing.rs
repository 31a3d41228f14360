//! [`Listing`]: the files that a repository had at one moment, as one cluster sees them.

use crate::names::{
    BACKUP, BackupName, EARLY, IDENTITY, KEY, MARKER, OwnerName, RECORDS, numbers_in,
};
use crate::storage::File;
use crate::trust::Trust;
use conclave_core::ClusterId;
use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// Begins the names of the cluster's files.
    pub(crate) tag: String,
    /// Also has the files of others.
    pub(crate) files: BTreeMap<String, File>,
}

/// Who may write a repository, from the view of one incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// No schedule of this release has written here.
    Nobody,
    This,
    Other {
        /// Whether the other incarnation has taken the repository over from this one.
        has_taken_over: bool,
    },
}

impl Listing {
    pub fn new(trust: &Trust, files: Vec<File>) -> Self {
        let files = files.into_iter().map(|file| (file.name.clone(), file));
        Self {
            tag: trust.tag.clone(),
            files: files.collect(),
        }
    }

    /// Lets somebody who knows only a later key find the cluster's files.
    pub(crate) fn with_first_tag(mut self) -> Self {
        let suffix = format!("-{}{KEY}", self.tag);
        let first = self
            .files
            .keys()
            .find_map(|name| name.strip_suffix(&suffix));
        if let Some(first) = first.filter(|_| self.newest().is_none()) {
            first.clone_into(&mut self.tag);
        }
        self
    }

    pub fn file(&self, name: &str) -> Option<&File> {
        self.files.get(name)
    }

    /// Returns the backups, the oldest first.
    pub fn backups(&self) -> impl DoubleEndedIterator<Item = BackupName<'_>> {
        (self.files.keys()).filter_map(|name| BackupName::parse(name, &self.tag))
    }

    /// Returns the backup that a restore takes.
    pub fn newest(&self) -> Option<BackupName<'_>> {
        self.backups().next_back()
    }

    /// Whether a schedule has taken this backup out of turn.
    pub fn is_early(&self, backup: &str) -> bool {
        self.files.contains_key(&format!("{backup}{EARLY}"))
    }

    /// Returns the size of the audit log with the records after a backup. Files that claim more than `size_max` do not count.
    pub fn end_after(&self, backup: BackupName<'_>, size_max: u64) -> Option<u64> {
        let later = self.beginning_with(backup.name);
        let sizes = later.filter(|name| name.ends_with(RECORDS) || *name == backup.name);
        let sizes = sizes.filter_map(|name| Some(numbers_in(name)?.1));
        sizes.filter(|size| (1..=size_max).contains(size)).max()
    }

    /// Returns the size of the audit log by the records of later backups than the newest, which are gone.
    pub fn end_of_lost_backups(&self) -> Option<u64> {
        let newest = self.newest()?.name;
        let later = (self.beginning_with(&self.tag))
            .filter(|name| *name > newest && !name.starts_with(newest));
        let records = later.filter(|name| name.ends_with(RECORDS));
        records.filter_map(|name| Some(numbers_in(name)?.1)).max()
    }

    /// Whether a file of records ends at this size of the audit log.
    pub fn has_records(&self, backup: &str, size: u64) -> bool {
        self.files.contains_key(&records_name(backup, size))
    }

    /// Whether a file has the rows that a backup refers to like this.
    pub fn has_shared(&self, reference: &str) -> bool {
        self.beginning_with(reference).next().is_some()
    }

    pub fn has_marker(&self) -> bool {
        self.files.contains_key(&self.marker())
    }

    /// Whether the cluster encrypts this repository for its custodians.
    pub fn has_identity_files(&self) -> bool {
        self.identity_files().next().is_some()
    }

    pub(crate) fn identity_files(&self) -> impl Iterator<Item = &File> {
        let own = self.beginning_with(&self.tag);
        own.filter(|name| name.ends_with(IDENTITY))
            .map(|name| &self.files[name])
    }

    /// Whether only other clusters have backups here.
    pub fn is_foreign(&self) -> bool {
        let is_backup = |name: &String| name.ends_with(BACKUP) && numbers_in(name).is_some();
        self.beginning_with(&self.tag).next().is_none() && self.files.keys().any(is_backup)
    }

    pub fn owner(&self, incarnation: ClusterId) -> Owner {
        let Some(generation) = self.owners().map(|owner| owner.generation).max() else {
            return Owner::Nobody;
        };
        let is_this = |owner: OwnerName| owner.incarnation == incarnation;
        let mut last = self.owners().filter(|owner| owner.generation == generation);
        if last.all(is_this) {
            return Owner::This;
        }
        let has_taken_over = self.owners().any(is_this);
        Owner::Other { has_taken_over }
    }

    pub(crate) fn owners(&self) -> impl Iterator<Item = OwnerName> {
        (self.beginning_with(&self.tag)).filter_map(|name| OwnerName::parse(name, &self.tag))
    }

    /// Returns the serial from which the present owner has written, if it has taken the repository over. Earlier backups may have
    /// another audit log.
    pub(crate) fn taken_over_at(&self) -> Option<u64> {
        let later = self.owners().filter(|owner| owner.generation > 1);
        later.map(|owner| owner.serial).max()
    }

    /// Returns the serials that an incarnation has written before an earlier owner took the repository back, as after a rehearsal.
    pub(crate) fn abandoned(&self) -> Vec<Range<u64>> {
        let owners: Vec<_> = self.owners().collect();
        let returns = owners.iter().enumerate().filter_map(|(at, owner)| {
            let before = owners[..at]
                .iter()
                .rposition(|earlier| earlier.incarnation == owner.incarnation)?;
            Some(owners[before + 1].serial..owner.serial)
        });
        returns.collect()
    }

    pub(crate) fn strays(&self) -> impl Iterator<Item = &File> {
        self.files.values().filter(|file| self.is_stray(&file.name))
    }

    /// Whether this may be a backup under another name: the temporary file of a mirror, or an open file that NFS keeps.
    pub(crate) fn is_stray(&self, name: &str) -> bool {
        let is_like_backup = name.contains(&self.tag)
            && name.contains(BACKUP)
            // macOS keeps the attributes of a file under such a name.
            && !name.starts_with("._")
            && ![RECORDS, EARLY].iter().any(|other| name.contains(other));
        name.starts_with(".nfs") || (is_like_backup && BackupName::parse(name, &self.tag).is_none())
    }

    pub(crate) fn next_serial(&self) -> u64 {
        self.newest().map_or(1, |newest| newest.serial + 1)
    }

    pub(crate) fn marker(&self) -> String {
        format!("{}{MARKER}", self.tag)
    }

    pub(crate) fn beginning_with<'a>(
        &'a self,
        prefix: &str,
    ) -> impl Iterator<Item = &'a str> + use<'a> {
        let prefix = prefix.to_owned();
        let names = self
            .files
            .range(prefix.clone()..)
            .map(|(name, _)| name.as_str());
        names.take_while(move |name| name.starts_with(&prefix))
    }
}

pub(crate) fn records_name(backup: &str, size: u64) -> String {
    format!("{backup}-{size:020}{RECORDS}")
}
