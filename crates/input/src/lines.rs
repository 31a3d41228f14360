//! Reads a text file of any size, line by line.

use crate::text::Charset;
use crate::{FullReads, InputError, Kind, Problem, open, shown};
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, SeekFrom};
use std::path::Path;
use zeroize::Zeroizing;

const CR: u16 = 0x0d;
const LF: u16 = 0x0a;

pub struct Lines<R = File> {
    name: String,
    file: BufReader<FullReads<R>>,
    charset: Charset,
    /// Its limit is for each line.
    kind: Kind,
    /// The bytes and the lines that were read.
    position: (u64, usize),
    is_cut: bool,
}

impl Lines {
    pub fn open(path: &Path, kind: Kind) -> Result<Self, InputError> {
        Ok(Self::new(shown(path), open(path)?, kind))
    }

    /// Goes back to an earlier [`Lines::position`].
    pub fn seek(&mut self, position: (u64, usize)) -> Result<(), InputError> {
        self.position = position;
        let moved = self.file.seek(SeekFrom::Start(position.0));
        moved.map(drop).map_err(|it| self.error(None, it.into()))
    }
}

impl<R: Read> Lines<R> {
    /// `name` is for errors.
    pub fn new(name: String, file: R, kind: Kind) -> Self {
        let mut file = BufReader::new(FullReads::new(file));
        Self {
            name,
            // If this fails, the first line fails, too.
            charset: Charset::of(file.fill_buf().unwrap_or_default()),
            file,
            kind,
            position: (0, 0),
            is_cut: false,
        }
    }

    /// The next line without its end, and its number from 1. `None` at the end of the file.
    pub fn read(&mut self) -> Result<Option<(usize, Zeroizing<String>)>, InputError> {
        let number = self.position.1 + 1;
        let bytes = self.line().map_err(|it| self.error(Some(number), it))?;
        if bytes.is_empty() {
            return Ok(None);
        }
        self.position = (self.position.0 + bytes.len() as u64, number);
        let (mut text, None) = self.charset.decode(&bytes) else {
            return Err(self.error(Some(number), Problem::Encoding));
        };
        let length = text.trim_end_matches('\n').len();
        text.truncate(length);
        Ok(Some((number, text)))
    }

    /// Whether the file ends in the line that was read last, without a line end.
    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    pub fn position(&self) -> (u64, usize) {
        self.position
    }

    fn line(&mut self) -> Result<Vec<u8>, Problem> {
        let (mut line, step) = (Vec::new(), self.charset.unit_bytes());
        let mut last = None;
        while let Some(unit) = self.peek()?
            && last != Some(LF)
            && (last != Some(CR) || unit == LF)
        {
            if line.len() >= self.kind.bytes_max * step && ![CR, LF].contains(&unit) {
                return Err(Problem::TooLarge(self.kind));
            }
            self.file
                .by_ref()
                .take(step as u64)
                .read_to_end(&mut line)?;
            last = Some(unit);
        }
        self.is_cut = !matches!(last, Some(CR | LF));
        Ok(line)
    }

    fn peek(&mut self) -> io::Result<Option<u16>> {
        let ahead = self.file.fill_buf()?;
        Ok((!ahead.is_empty()).then(|| self.charset.unit(ahead)))
    }

    fn error(&self, line: Option<usize>, problem: Problem) -> InputError {
        InputError {
            name: self.name.clone(),
            line,
            problem,
        }
    }
}
