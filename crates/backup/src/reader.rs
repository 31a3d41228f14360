//! [`ArchiveReader`]: the archive as a node reads it.

use crate::archive::{Archive, ArchiveError, Files};
use crate::error::BackupError;
use crate::limits::{ARCHIVE_FILE_BYTES_MAX, S3_HASTY};
use crate::tiles::{TileName, WIDTH, leaves};
use conclave_core::audit::Hash;
use conclave_env::StoreError;
use std::fmt::Display;
use std::ops::Range;

pub struct ArchiveReader(Files);

impl ArchiveReader {
    /// Reads nothing yet, so a node starts while its archive is unreachable.
    pub fn open(place: &str) -> Result<Self, BackupError> {
        Files::open(place, S3_HASTY).map(Self)
    }

    fn read<T>(
        &self,
        level: Option<u32>,
        tiles: Range<u64>,
        parse: impl Fn(&[u8]) -> Option<Vec<T>>,
    ) -> Result<Vec<T>, StoreError> {
        let names: Vec<_> = tiles
            .map(|it| TileName::of(level, it, u64::MAX).to_string())
            .collect();
        let files = self
            .0
            .get_all_small(&names, ARCHIVE_FILE_BYTES_MAX)
            .map_err(failed)?;
        let mut all = Vec::new();
        for (name, file) in names.iter().zip(files) {
            let found = file
                .as_deref()
                .and_then(&parse)
                .filter(|it| it.len() as u64 == WIDTH);
            all.extend(found.ok_or_else(|| failed(ArchiveError::Damaged(self.0.place(name))))?);
        }
        Ok(all)
    }
}

impl conclave_env::Archive for ArchiveReader {
    fn size(&self, verifier_key: &str) -> Result<u64, StoreError> {
        Ok(Archive::read(self.0.clone(), verifier_key)
            .map_err(failed)?
            .size())
    }

    fn leaves(&self, tiles: Range<u64>) -> Result<Vec<Vec<u8>>, StoreError> {
        self.read(None, tiles, |bundle| {
            let found = leaves(bundle, WIDTH)?;
            // Other programs refuse a bundle with more bytes.
            let bytes: usize = found.iter().map(|it| 2 + it.len()).sum();
            (bytes == bundle.len()).then(|| found.into_iter().map(<[u8]>::to_vec).collect())
        })
    }

    fn hashes(&self, level: u32, tiles: Range<u64>) -> Result<Vec<Hash>, StoreError> {
        self.read(Some(level), tiles, |tile| {
            let (hashes, rest) = tile.as_chunks();
            rest.is_empty().then(|| hashes.to_vec())
        })
    }
}

fn failed(why: impl Display) -> StoreError {
    let detail = why.to_string();
    StoreError::Archive { detail }
}
