//! [`FullReads`]: makes a pipe read like a file.

use std::io::{self, ErrorKind, Read, Seek, SeekFrom};

/// Fills each buffer, unless the source ends or fails. A pipe can stop anywhere: inside the bytes that show a file's format, or inside
/// a character.
pub struct FullReads<R> {
    source: R,
    /// Waits until the bytes before it are read. A source need not fail twice, and would then seem to have ended.
    failure: Option<io::Error>,
}

impl<R> FullReads<R> {
    pub fn new(source: R) -> Self {
        let failure = None;
        Self { source, failure }
    }
}

impl<R: Read> Read for FullReads<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() && self.failure.is_none() {
            match self.source.read(&mut buffer[filled..]) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => self.failure = Some(error),
            }
        }
        self.failure
            .take_if(|_| filled == 0)
            .map_or(Ok(filled), Err)
    }
}

impl<R: Seek> Seek for FullReads<R> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.source.seek(position)
    }
}
