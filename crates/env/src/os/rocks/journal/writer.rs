//! Appends records to the files, and finds their end at a start.
//!
//! Everything behind the last record is zeros. So the first bytes that are no record are the end, or a write that a power failure
//! has torn. The watermark tells this from damage: it has the first position of the journal, and the last one that was durable.

use super::super::error::{corrupt, io_error};
use super::super::watermark::{Mark, Watermark};
use super::folder::{self, BLOCK_BYTES, Folder, WATERMARK, size};
use super::index::Index;
use super::record;
use crate::store::StoreError;
use bytes::Bytes;
use std::fs::File;
use std::io;

/// A record that is not in its file yet.
#[derive(Clone)]
pub(super) struct Unwritten {
    pub(super) file: u64,
    pub(super) position: u64,
    pub(super) bytes: Bytes,
}

pub(super) struct Writer {
    file: File,
    /// The first position of this file.
    start: u64,
    end: u64,
    /// The records in the last block, unless it is full. The next write begins with them.
    last_block: Vec<u8>,
    pub(super) watermark: Watermark,
}

/// The watermark of a journal with these positions.
pub(super) fn mark(first: u64, end: u64) -> Mark {
    Mark {
        generation: first,
        sequence: end,
    }
}

/// Applies the records of a file, and returns all its bytes.
fn replay(folder: &Folder, start: u64, index: &mut Index) -> Result<Vec<u8>, StoreError> {
    let path = folder::path_of(&folder.dir, start);
    if start != index.end {
        let detail = format!("the records before this file end at {}", index.end);
        return Err(corrupt(&path, detail));
    }
    let bytes = folder.read(start, 0..u64::MAX);
    let bytes = bytes.map_err(|error| io_error(&path, &error))?;
    index.files.insert(start, 0);
    while let Some(record) = record::first(index.end, &bytes[size(index.end - start)..]) {
        if index.apply(record).is_none() {
            let detail = format!("this version cannot read the record at {}", index.end);
            return Err(corrupt(&path, detail));
        }
    }
    Ok(bytes)
}

impl Writer {
    /// Reads all records, and refuses a journal that has lost durable ones. Afterwards all records are durable.
    pub(super) fn recover(
        folder: &Folder,
        mut watermark: Watermark,
    ) -> Result<(Self, Index), StoreError> {
        let (first, durable) = (watermark.mark().generation, watermark.mark().sequence);
        let (mut index, mut last) = (Index::default(), None);
        index.end = first;
        let starts = folder::starts(&folder.dir).map_err(|it| io_error(&folder.dir, &it))?;
        for start in starts.into_iter().filter(|start| *start >= first) {
            last = Some((start, replay(folder, start, &mut index)?));
        }
        let end = index.end;
        let Some((start, mut bytes)) = last.filter(|_| end >= durable) else {
            let detail = format!("its records end at {end}, and {WATERMARK} says {durable}");
            return Err(corrupt(&folder.dir, detail));
        };
        watermark.pin()?;
        folder.remove_before(first)?;

        let length = size(end - start);
        if bytes[length..].iter().all(|byte| *byte == 0) {
            bytes.truncate(length);
        }
        // Otherwise a torn write could come to life behind a later record.
        bytes[length..].fill(0);
        // After a failed write, the page cache may have records that the disk lacks. So these are written again.
        let sure = size(durable.saturating_sub(start)) / BLOCK_BYTES * BLOCK_BYTES;
        let failed = |error| folder.error(start, &error);
        let file = folder.open_to_write(start).map_err(failed)?;
        folder::write(&file, sure as u64, &bytes[sure..]).map_err(failed)?;
        let mut writer = Self {
            file,
            start,
            end,
            last_block: bytes[length - length % BLOCK_BYTES..length].to_vec(),
            watermark,
        };
        writer.note_durable()?;
        Ok((writer, index))
    }

    /// Writes these records durably, with one write for each file.
    pub(super) fn write(&mut self, folder: &Folder, all: &[Unwritten]) -> Result<(), StoreError> {
        for records in all.chunk_by(|one, next| one.file == next.file) {
            let written = self.write_file(folder, records);
            written.map_err(|error| folder.error(records[0].file, &error))?;
        }
        Ok(())
    }

    fn write_file(&mut self, folder: &Folder, records: &[Unwritten]) -> io::Result<()> {
        if records[0].file != self.start {
            self.start = records[0].file;
            self.file = folder.begin(self.start)?;
            self.last_block.clear();
        }
        let mut data = std::mem::take(&mut self.last_block);
        let offset = self.end - self.start - data.len() as u64;
        for record in records {
            data.extend_from_slice(&record.bytes);
        }
        folder::write(&self.file, offset, &data)?;
        self.end = self.start + offset + data.len() as u64;
        self.last_block = data[data.len() - data.len() % BLOCK_BYTES..].to_vec();
        Ok(())
    }

    /// From now on it is damage if a record is missing that was written so far.
    pub(super) fn note_durable(&mut self) -> Result<(), StoreError> {
        let first = self.watermark.mark().generation;
        self.watermark.advance(mark(first, self.end))
    }

    /// After this, the files before `first` may be removed.
    pub(super) fn begin_at(&mut self, first: u64) -> Result<(), StoreError> {
        self.watermark.advance(mark(first, self.end))?;
        self.watermark.pin()
    }
}
