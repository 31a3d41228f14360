//! Bytes that are wiped, also when they move to more room.

use prost::encoding::encode_varint;
use std::io;
use zeroize::Zeroizing;

/// A varint has at most this many bytes.
const VARINT_BYTES_MAX: usize = 10;

pub(crate) struct Buffer(Zeroizing<Vec<u8>>);

impl Buffer {
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        Self(Zeroizing::new(Vec::with_capacity(bytes)))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the vector, to which the caller may add this many bytes. A vector that grew by itself would leave a copy behind.
    pub(crate) fn room_for(&mut self, bytes: usize) -> &mut Vec<u8> {
        let needed = self.0.len() + bytes;
        if needed > self.0.capacity() {
            let mut larger = Zeroizing::new(Vec::with_capacity(needed + needed / 2));
            larger.extend_from_slice(&self.0);
            self.0 = larger;
        }
        &mut self.0
    }

    pub(crate) fn put(&mut self, bytes: impl AsRef<[u8]>) {
        let bytes = bytes.as_ref();
        self.room_for(bytes.len()).extend_from_slice(bytes);
    }

    pub(crate) fn put_varint(&mut self, value: u64) {
        encode_varint(value, self.room_for(VARINT_BYTES_MAX));
    }

    /// Inserts at `start` the number of the bytes behind it, as a varint.
    pub(crate) fn insert_length(&mut self, start: usize) {
        let end = self.len();
        self.put_varint((end - start) as u64);
        let added = self.len() - end;
        self.0[start..].rotate_right(added);
    }

    pub(crate) fn into_bytes(self) -> Zeroizing<Vec<u8>> {
        self.0
    }
}

impl io::Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.put(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
