//! [`EncodedRun`]: the leaves, or the personal data, of many records in one buffer.

use crate::ids::AuditSequence;

/// For each record: its number in 8 bytes, the length of its value in 4 bytes, and the value. Numbers are big endian. Rows and
/// segments have the same bytes, so a node copies them there as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncodedRun(Vec<u8>);

/// One record of a run.
#[derive(Clone, Copy)]
pub struct RunItem<'a> {
    pub record: AuditSequence,
    pub value: &'a [u8],
    /// The value, after its record and its length.
    pub encoded: &'a [u8],
}

impl EncodedRun {
    pub fn push(&mut self, record: AuditSequence, value: &[u8]) {
        self.push_with(record, |bytes| bytes.extend_from_slice(value));
    }

    /// `write` adds the value to the end of the buffer. Returns this value.
    pub(crate) fn push_with(
        &mut self,
        record: AuditSequence,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> &[u8] {
        self.0.extend_from_slice(&record.0.to_be_bytes());
        self.0.extend_from_slice(&[0; 4]);
        let start = self.0.len();
        write(&mut self.0);
        let (before, value) = self.0.split_at_mut(start);
        let length = u32::try_from(value.len()).expect("a record is much shorter than 4 GiB");
        *before.last_chunk_mut().expect("it was just written") = length.to_be_bytes();
        value
    }

    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.0.reserve(bytes);
    }

    pub(crate) fn append(&mut self, later: Self) {
        if self.0.is_empty() {
            *self = later;
        } else {
            self.0.extend(later.0);
        }
    }

    pub fn items(&self) -> impl Iterator<Item = RunItem<'_>> {
        RunItem::all(&self.0)
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

impl<'a> RunItem<'a> {
    /// Ends before an item that is cut.
    pub fn all(mut bytes: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let (record, rest) = bytes.split_first_chunk()?;
            let (length, rest) = rest.split_first_chunk()?;
            let length = u32::from_be_bytes(*length).try_into().ok()?;
            let (value, rest) = rest.split_at_checked(length)?;
            Some(Self {
                record: AuditSequence(u64::from_be_bytes(*record)),
                value,
                encoded: bytes.split_off(..bytes.len().saturating_sub(rest.len()))?,
            })
        })
    }
}
