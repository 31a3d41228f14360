//! [`FullReads`]: makes a pipe read like a file.

use std::io::{self, ErrorKind, Read, Seek, SeekFrom};

/// Fills each buffer, unless the source ends or fails. A pipe can stop anywhere: inside the bytes that show a file's format, or inside
/// a character.
pub struct FullReads<R>(pub R);

impl<R: Read> Read for FullReads<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.0.read(&mut buffer[filled..]) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if filled == 0 => return Err(error),
                // The next call meets the error again.
                Ok(0) | Err(_) => break,
                Ok(count) => filled += count,
            }
        }
        Ok(filled)
    }
}

impl<R: Seek> Seek for FullReads<R> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.0.seek(position)
    }
}
