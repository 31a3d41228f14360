//! The places outside the present members that have, or have had, key material: backups, removed nodes, former regions and exports.
//! Certificates of destruction list them (docs/adr/0074). The state has this list from level 4 on, and no decision depends on it.

mod copy;
mod exports;
mod jobs;
mod place;

pub use copy::{Copy, CopyKind, CopyStatus, Statement};
pub use exports::{Exported, Recipient};
pub use jobs::{BackupJob, BackupJobs};
pub use place::{Destination, Leftover, Place, PlaceKind, RepositoryErasure};

use crate::codec::{self, Later};
use crate::entry::Entry;
use crate::ids::{KeyId, PlaceId, Revision, TimeMs};
use crate::level::Level;
use crate::limits::PLACES_MAX;
use crate::rows::{CorruptRow, RowSink, StoredRow, Table};
use crate::shared::Shared;
use std::collections::BTreeMap;

/// The names of the rows in [`Table::Meta`] begin like this.
const ROWS: &[u8] = b"places/";
const EXPORTS_ROW: &[u8] = b"places/exports/";
const JOBS_ROW: &[u8] = b"places/jobs";
const PLACE_ROW: &[u8] = b"places/place/";
const UNLISTED_ROW: &[u8] = b"places/unlisted";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Places {
    all: BTreeMap<PlaceId, Place>,
    exports: BTreeMap<KeyId, BTreeMap<Recipient, Exported>>,
    jobs: BackupJobs,
    /// Copies from before this time may be missing here.
    unlisted_until: Option<TimeMs>,
}

impl Places {
    pub fn all(&self) -> &BTreeMap<PlaceId, Place> {
        &self.all
    }

    pub fn jobs(&self) -> &BackupJobs {
        &self.jobs
    }

    pub fn unlisted_until(&self) -> Option<TimeMs> {
        self.unlisted_until
    }

    pub(crate) fn is_row(name: &[u8]) -> bool {
        name.starts_with(ROWS)
    }

    pub(crate) fn load_row(&mut self, row: StoredRow<'_>) -> Result<(), CorruptRow> {
        match row.key {
            JOBS_ROW => self.jobs = row.value()?,
            UNLISTED_ROW => self.unlisted_until = Some(row.only_field()?),
            name if name.starts_with(EXPORTS_ROW) => {
                let id = row.name(|it| KeyId::from_slice(it.strip_prefix(EXPORTS_ROW)?))?;
                self.exports.insert(id, row.only_field()?);
            }
            _ => {
                let id = row.name(|it| PlaceId::from_slice(it.strip_prefix(PLACE_ROW)?))?;
                self.all.insert(id, row.value()?);
            }
        }
        Ok(())
    }

    pub(crate) fn each_row(&self, sink: &mut RowSink<'_>) {
        for (id, all) in &self.exports {
            sink.add(Table::Meta, &exports_row(*id), &(all, Later(())));
        }
        if self.jobs != BackupJobs::default() {
            sink.add(Table::Meta, JOBS_ROW, &self.jobs);
        }
        for (id, place) in &self.all {
            sink.add(Table::Meta, &place_row(*id), place);
        }
        if let Some(time) = self.unlisted_until {
            sink.add(Table::Meta, UNLISTED_ROW, &(time, Later(())));
        }
    }
}

impl Shared {
    /// Notes that a backup goes to this place now.
    pub(crate) fn note_backup_to(&mut self, entry: Entry, to: &Destination) {
        self.change_place(entry, to, |place| place.until = place.until.max(entry.time));
    }

    pub(crate) fn note_repository_erased(&mut self, entry: Entry, done: &RepositoryErasure) {
        self.change_place(entry, &done.repository, |place| {
            (place.erased, place.erased_at) = (done.through.min(entry.revision), entry.time);
            place.left.clone_from(&done.left);
        });
    }

    /// Notes a node or a region that the state forgets otherwise.
    pub(crate) fn note_former(&mut self, place: Place) {
        let id = codec::digest(&(&place.kind, &place.name, place.since));
        self.put_place(PlaceId(id), place);
    }

    /// Notes that copies from before `time` may be missing in the list.
    pub(crate) fn note_unlisted(&mut self, time: TimeMs) {
        if self.level >= Level::FOURTH && self.places.unlisted_until < Some(time) {
            self.places.unlisted_until = Some(time);
            self.rows
                .save(Table::Meta, UNLISTED_ROW, &(time, Later(())));
        }
    }

    fn change_place(&mut self, entry: Entry, to: &Destination, change: impl FnOnce(&mut Place)) {
        let new = || {
            let since = if to.has_older_backups {
                Revision(0)
            } else {
                entry.revision
            };
            Place::new(to.kind(), to.name.clone(), since, entry.time)
        };
        let mut place = self.places.all.get(&to.id()).cloned().unwrap_or_else(new);
        change(&mut place);
        self.put_place(to.id(), place);
    }

    /// If the list is full, the oldest place leaves it. Repositories leave it last, because they can still be erased.
    fn put_place(&mut self, id: PlaceId, place: Place) {
        if self.level < Level::FOURTH {
            return;
        }
        let all = &mut self.places.all;
        let oldest = all
            .iter()
            .min_by_key(|(_, it)| (it.kind == PlaceKind::Repository, it.until))
            .map(|(id, it)| (*id, it.until));
        if let Some((old, until)) = oldest.filter(|_| all.len() >= PLACES_MAX)
            && !all.contains_key(&id)
        {
            all.remove(&old);
            self.rows.remove(Table::Meta, place_row(old));
            self.note_unlisted(until);
        }
        self.rows.save(Table::Meta, place_row(id), &place);
        self.places.all.insert(id, place);
    }
}

fn exports_row(id: KeyId) -> Vec<u8> {
    [EXPORTS_ROW, id.as_bytes()].concat()
}

fn place_row(id: PlaceId) -> Vec<u8> {
    [PLACE_ROW, id.as_bytes()].concat()
}

fn is_plain(text: &str, bytes_max: usize) -> bool {
    text.len() <= bytes_max && text.bytes().all(|it| matches!(it, b' '..=b'~'))
}
