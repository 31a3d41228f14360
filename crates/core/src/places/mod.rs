//! The places outside the present members that have, or have had, key material: backups, removed nodes, former regions and exports.
//! Certificates of destruction list them (docs/adr/0074). The state has this list from level 4 on. Of it, only the
//! planned repositories decide anything: old shares stay for them.

mod copy;
mod exports;
mod jobs;
mod place;
mod planned;

pub use copy::{Copy, CopyKind, CopyStatus, Statement};
pub use exports::{Exported, Recipient};
pub use jobs::{BackupJob, BackupJobs};
pub use place::{Destination, Leftover, Place, PlaceKind, RepositoryErasure, Retention};
pub use planned::{Backup, Look, PlannedRepository};

use crate::codec::Later;
use crate::ids::{KeyId, PlaceId, TimeMs};
use crate::rows::{CorruptRow, RowSink, StoredRow, Table};
use std::collections::BTreeMap;

/// The names of the rows in [`Table::Meta`] begin like this.
const ROWS: &[u8] = b"places/";
const EXPORTS_ROW: &[u8] = b"places/exports/";
pub(crate) const JOBS_ROW: &[u8] = b"places/jobs";
const PLACE_ROW: &[u8] = b"places/place/";
pub(crate) const UNLISTED_ROW: &[u8] = b"places/unlisted";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Places {
    pub(crate) all: BTreeMap<PlaceId, Place>,
    pub(crate) exports: BTreeMap<KeyId, BTreeMap<Recipient, Exported>>,
    pub(crate) jobs: BackupJobs,
    /// Copies from before this time may be missing here.
    pub(crate) unlisted_until: Option<TimeMs>,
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

pub(crate) fn exports_row(id: KeyId) -> Vec<u8> {
    [EXPORTS_ROW, id.as_bytes()].concat()
}

pub(crate) fn place_row(id: PlaceId) -> Vec<u8> {
    [PLACE_ROW, id.as_bytes()].concat()
}

fn is_plain(text: &str, bytes_max: usize) -> bool {
    text.len() <= bytes_max && text.bytes().all(|it| matches!(it, b' '..=b'~'))
}
