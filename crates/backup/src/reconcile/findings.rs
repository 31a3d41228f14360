//! [`Findings`]: what a job has learnt by reading a file, or by trying to change it. Each finding is about one state of the file's
//! bytes, so it says nothing about a file that has changed or come back. A job without findings merely reads more.

use crate::storage::{File, Hidden};
use conclave_core::{Revision, TimeMs};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// Bytes in a store.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    File { name: String, etag: String },
    Hidden(Hidden),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Finding {
    /// The backup has no material that was destroyed up to this revision, except `held`.
    pub(super) read_through: Revision,
    pub(super) held: Option<RangeInclusive<Revision>>,
    /// Whether the whole backup has verified.
    pub(super) is_verified: bool,
    /// The parts that the backup needs. `None` until somebody has looked.
    pub(super) parts: Option<BTreeSet<String>>,
    pub(super) locked_until: Option<TimeMs>,
    /// What has failed in this pass. The next pass tries again.
    pub(super) failure: Option<String>,
}

#[derive(Debug, Default)]
pub struct Findings {
    all: BTreeMap<Object, Finding>,
    /// The etag with which each backup was first listed. With another, its name may lie.
    first_etags: BTreeMap<String, String>,
}

impl Object {
    pub(super) fn of(file: &File) -> Self {
        Self::File {
            name: file.name.clone(),
            etag: file.etag.clone(),
        }
    }

    pub(super) fn name(&self) -> &str {
        match self {
            Self::File { name, .. } => name,
            Self::Hidden(hidden) => hidden.name(),
        }
    }

    pub(super) fn version(&self) -> Option<&str> {
        match self {
            Self::Hidden(Hidden::Version { id, .. }) => Some(id),
            Self::File { .. } | Self::Hidden(Hidden::Upload { .. }) => None,
        }
    }
}

impl Findings {
    /// Begins a pass: forgets the failures of the last one, and all about bytes that are gone.
    pub fn begin_pass(&mut self, seen: &super::Seen) {
        let hidden = seen.hidden.iter().collect::<BTreeSet<_>>();
        self.all.retain(|object, finding| {
            finding.failure = None;
            match object {
                Object::File { name, etag } => {
                    (seen.listing.file(name)).is_some_and(|file| file.etag == *etag)
                }
                // This version is the only one that a bucket can overwrite.
                Object::Hidden(Hidden::Version { id, .. })
                    if id == "null" && finding.held.is_none() =>
                {
                    false
                }
                Object::Hidden(own) => hidden.contains(own),
            }
        });
        self.first_etags
            .retain(|name, _| seen.listing.file(name).is_some());
        for backup in seen.listing.backups() {
            let etag = &seen.listing.files[backup.name].etag;
            (self.first_etags.entry(backup.name.to_owned())).or_insert_with(|| etag.clone());
        }
    }

    pub(super) fn has_changed(&self, file: &File) -> bool {
        (self.first_etags.get(&file.name)).is_some_and(|first| *first != file.etag)
    }

    pub(super) fn get(&self, object: &Object) -> Option<&Finding> {
        self.all.get(object)
    }

    pub(super) fn failure(&self, object: &Object) -> Option<&String> {
        self.get(object)?.failure.as_ref()
    }

    pub(super) fn of(&mut self, object: &Object) -> &mut Finding {
        self.all.entry(object.clone()).or_default()
    }
}
