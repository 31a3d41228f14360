//! [`Volume`]: the bytes of a simulated folder or bucket, and when each of them was there. It has no faults of its own.

use crate::plan::StoreKind;
use conclave_backup::storage::{File, Hidden};
use conclave_core::{TimeMs, sha256};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub(super) const BACKUP: &str = ".backup";
pub(super) const RECORDS: &str = ".records";

pub(crate) struct Volume {
    pub(super) kind: StoreKind,
    /// Simulated time, and what the store's own clock shows.
    pub(super) now: (Duration, TimeMs),
    /// The values here and in `hidden` are indexes of `objects`.
    files: BTreeMap<String, usize>,
    hidden: BTreeMap<Hidden, usize>,
    objects: Vec<Object>,
    /// The simulated time of each change. Revision `n` is the volume after `n` changes.
    changes: Vec<Duration>,
}

/// Bytes that have been in the volume: as a file, a hidden version or an unfinished upload.
#[derive(Clone)]
pub(crate) struct Object {
    pub(crate) name: String,
    pub(crate) bytes: Arc<[u8]>,
    /// The revisions that have these bytes. The range ends with `usize::MAX` while they are there.
    pub(crate) revisions: Range<usize>,
    etag: String,
    modified: TimeMs,
}

impl Object {
    pub(crate) fn is_backup(&self) -> bool {
        self.name.ends_with(BACKUP)
    }

    /// Drafts have any name, so this leaves out only the records, which are many.
    pub(crate) fn may_be_backup(&self) -> bool {
        !self.name.ends_with(RECORDS)
    }
}

impl Volume {
    pub(super) fn new(kind: StoreKind) -> Self {
        Self {
            kind,
            now: Default::default(),
            files: BTreeMap::new(),
            hidden: BTreeMap::new(),
            objects: Vec::new(),
            changes: Vec::new(),
        }
    }

    /// All that the volume has ever had, the oldest first.
    pub(crate) fn objects(&self) -> &[Object] {
        &self.objects
    }

    pub(crate) fn revision(&self) -> usize {
        self.changes.len()
    }

    /// The revisions that were current at some moment from `first` to `last`.
    pub(crate) fn revisions_between(&self, first: Duration, last: Duration) -> Range<usize> {
        self.changes.partition_point(|at| *at < first)
            ..self.changes.partition_point(|at| *at <= last) + 1
    }

    /// The current files, each with its index in [`Self::objects`].
    pub(crate) fn files(&self) -> impl DoubleEndedIterator<Item = (usize, &Object)> {
        (self.files.values()).map(|index| (*index, &self.objects[*index]))
    }

    /// The current backups, in the order of their names.
    pub(crate) fn backups(&self) -> impl DoubleEndedIterator<Item = &Object> {
        let files = self.files().map(|(_, file)| file);
        files.filter(|file| file.is_backup())
    }

    pub(super) fn list(&self) -> Vec<File> {
        let describe = |(_, file): (usize, &Object)| {
            let name = file.name.clone();
            if self.kind == StoreKind::Folder && name.ends_with(RECORDS) {
                return File {
                    name,
                    ..File::default()
                };
            }
            File {
                name,
                etag: file.etag.clone(),
                bytes: file.bytes.len() as u64,
                modified: file.modified,
            }
        };
        self.files().map(describe).collect()
    }

    pub(super) fn hidden(&self) -> impl Iterator<Item = &Hidden> {
        self.hidden.keys()
    }

    /// Returns the bytes and the etag.
    pub(super) fn get(&self, name: &str, version: Option<&str>) -> Option<(Arc<[u8]>, String)> {
        let index = match version {
            None => self.files.get(name),
            Some(id) => self.hidden.get(&version_of(name, id)),
        };
        let object = &self.objects[*index?];
        Some((object.bytes.clone(), object.etag.clone()))
    }

    pub(super) fn put(&mut self, name: &str, bytes: Arc<[u8]>) {
        self.changes.push(self.now.0);
        self.retire(name);
        let index = self.add(name, bytes);
        self.files.insert(name.to_owned(), index);
    }

    /// Puts a copy back with its old date, as `rsync -a` does. A bucket dates each upload itself.
    pub(super) fn put_back(&mut self, copy: &Object) {
        self.put(&copy.name, copy.bytes.clone());
        if self.kind == StoreKind::Folder {
            self.objects[self.files[&copy.name]].modified = copy.modified;
        }
    }

    /// Leaves all parts of an upload, without its last request.
    pub(super) fn begin_upload(&mut self, name: &str, bytes: Arc<[u8]>) {
        self.changes.push(self.now.0);
        let index = self.add(name, bytes);
        let upload = Hidden::Upload {
            name: name.to_owned(),
            id: index.to_string(),
            begun: self.now.1,
        };
        self.hidden.insert(upload, index);
    }

    pub(super) fn delete(&mut self, name: &str) {
        self.changes.push(self.now.0);
        self.retire(name);
    }

    pub(super) fn delete_hidden(&mut self, hidden: &Hidden) {
        if let Some(index) = self.hidden.remove(hidden) {
            self.changes.push(self.now.0);
            self.objects[index].revisions.end = self.revision();
        }
    }

    fn retire(&mut self, name: &str) {
        let Some(index) = self.files.remove(name) else {
            return;
        };
        if self.kind == StoreKind::VersionedBucket {
            self.hidden
                .insert(version_of(name, &index.to_string()), index);
        } else {
            self.objects[index].revisions.end = self.revision();
        }
    }

    fn add(&mut self, name: &str, bytes: Arc<[u8]>) -> usize {
        let index = self.objects.len();
        // A folder tells files apart by their inodes, and a bucket by their bytes.
        let etag = if self.kind == StoreKind::Folder {
            index.to_string()
        } else {
            hex::encode(&sha256(&bytes)[..16])
        };
        self.objects.push(Object {
            name: name.to_owned(),
            bytes,
            revisions: self.revision()..usize::MAX,
            etag,
            modified: self.now.1,
        });
        index
    }
}

fn version_of(name: &str, id: &str) -> Hidden {
    Hidden::Version {
        name: name.to_owned(),
        id: id.to_owned(),
    }
}
