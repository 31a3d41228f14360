//! Appends records to the files, and finds their end at a start.
//!
//! Everything behind the last record is zeros. So the first bytes that are no record are the end, or a write that a power failure
//! has torn. The watermark tells this from damage: it has the first position of the journal, and the last one that was durable.

use super::super::error::{corrupt, io_error};
use super::super::watermark::{Mark, Watermark};
use super::folder::{self, BLOCK_BYTES, Folder, WATERMARK, size};
use super::index::Index;
use super::record;
use bytes::Bytes;
use conclave_env::store::StoreError;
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
    pub(super) end: u64,
    /// The records in the last block, unless it is full. The next write begins with them.
    last_block: Vec<u8>,
}

/// The watermark of a journal with these positions.
pub(super) fn mark(first: u64, end: u64) -> Mark {
    Mark {
        generation: first,
        sequence: end,
    }
}

/// Applies the records of a file.
fn replay(folder: &Folder, start: u64, index: &mut Index) -> Result<(), StoreError> {
    let path = folder::path_of(&folder.dir, start);
    if start != index.end {
        let detail = format!("the records before this file end at {}", index.end);
        return Err(corrupt(&path, detail));
    }
    index.files.insert(start, 0);
    let mut unread = Vec::new();
    for piece in folder.pieces(start, 0) {
        let (_, piece) = piece.map_err(|error| io_error(&path, &error))?;
        unread.extend(piece);
        let mut used = 0;
        while let Some(record) = record::first(index.end, &unread[used..]) {
            if index.apply(record).is_none() {
                let detail = format!("this version cannot read the record at {}", index.end);
                return Err(corrupt(&path, detail));
            }
            used += record.len();
        }
        unread.drain(..used);
        if !record::is_incomplete(&unread) {
            break;
        }
    }
    Ok(())
}

/// Opens the last file, whose records have `length` bytes. The first `durable` of them are known to be on the disk.
///
/// Writes the others again: after a failed write, the page cache may have records that the disk lacks. And writes zeros over
/// whatever follows the records: otherwise a torn write could come to life behind a later record.
fn reopen(folder: &Folder, start: u64, durable: u64, length: u64) -> io::Result<File> {
    let file = folder.open_to_write(start)?;
    for piece in folder.pieces(start, block_of(durable)) {
        let (offset, mut bytes) = piece?;
        let records = size(length.saturating_sub(offset)).min(bytes.len());
        let is_torn = bytes[records..].iter().any(|byte| *byte != 0);
        bytes[records..].fill(0);
        bytes.truncate(if is_torn { bytes.len() } else { records });
        folder::write(&file, offset, &bytes)?;
    }
    Ok(file)
}

/// Where the block with this offset begins.
fn block_of(offset: u64) -> u64 {
    offset - offset % BLOCK_BYTES as u64
}

impl Writer {
    /// Reads all records, and refuses a journal that has lost durable ones. Afterwards all records are durable.
    pub(super) fn recover(
        folder: &Folder,
        watermark: &mut Watermark,
    ) -> Result<(Self, Index), StoreError> {
        let (first, durable) = (watermark.mark().generation, watermark.mark().sequence);
        let (mut index, mut last) = (Index::default(), None);
        index.end = first;
        let starts = folder::starts(&folder.dir).map_err(|it| io_error(&folder.dir, &it))?;
        for start in starts.into_iter().filter(|start| *start >= first) {
            replay(folder, start, &mut index)?;
            last = Some(start);
        }
        let end = index.end;
        let Some(start) = last.filter(|_| end >= durable) else {
            let detail = format!("its records end at {end}, and {WATERMARK} says {durable}");
            return Err(corrupt(&folder.dir, detail));
        };
        watermark.pin()?;
        folder.remove_before(first)?;

        let (length, failed) = (end - start, |error| folder.error(start, &error));
        let writer = Self {
            file: reopen(folder, start, durable.saturating_sub(start), length).map_err(failed)?,
            start,
            end,
            last_block: (folder.read(start, block_of(length)..length)).map_err(failed)?,
        };
        watermark.advance(mark(first, end))?;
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
}
