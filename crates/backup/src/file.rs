//! Writes pieces to a file, compressed and perhaps encrypted, and reads them again.

use crate::Pieces;
use crate::error::BackupError;
use crate::identity::Identity;
use crate::limits::{PIECE_BYTES_MAX, TEXT_BYTES_MAX};
use crate::manifest::piece_of;
use conclave_core::Table;
use conclave_crypto::CryptoError;
use conclave_crypto::age_file::{StreamWriter, decrypting, encrypting};
use conclave_input::text::begins_as_json;
use conclave_input::{FullReads, InputError, Kind, Lines, Problem};
use conclave_proto::v1::{AuditEntry, BackupPiece};
use lz4_flex::block;
use prost::Message as _;
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Read, Write};
use std::path::Path;
use tempfile::NamedTempFile;

const LINE: Kind = Kind::new("a line", TEXT_BYTES_MAX);
const MAGIC: &[u8] = b"conclave backup 1\n";
pub(crate) const AGE_MAGIC: &[u8] = b"age-encryption.org/";
const CHANGED: &str = "the file was changed or cut: use another copy";

/// A temporary file. It disappears unless a repository takes it.
pub struct Writer {
    out: Out,
    dir: String,
}

enum Out {
    Plain(NamedTempFile),
    /// Without the buffer, age would report a full disk in the format for debugging.
    Encrypted(StreamWriter<BufWriter<NamedTempFile>>),
}

impl Writer {
    pub(crate) fn new(file: NamedTempFile, recipients: &[String]) -> Result<Self, BackupError> {
        let dir = file.path().parent().filter(|it| !it.starts_with("/proc"));
        let dir = dir.map_or_else(std::env::temp_dir, Path::to_owned);
        let failed = BackupError::at(dir.display());
        let out = if recipients.is_empty() {
            Out::Plain(file)
        } else {
            Out::Encrypted(encrypting(recipients, BufWriter::new(file)).map_err(&failed)?)
        };
        let mut writer = Self {
            out,
            dir: dir.display().to_string(),
        };
        writer.write(MAGIC)?;
        Ok(writer)
    }

    pub fn push(&mut self, piece: &BackupPiece) -> Result<(), BackupError> {
        let raw = piece.encode_to_vec();
        let packed = block::compress(&raw);
        let lengths = [packed.len(), raw.len()].map(|it| {
            u32::try_from(it)
                .expect("a piece was one message")
                .to_be_bytes()
        });
        self.write(&[lengths.as_flattened(), &packed].concat())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        let written = match &mut self.out {
            Out::Plain(out) => out.write_all(bytes),
            Out::Encrypted(out) => out.write_all(bytes),
        };
        written.map_err(BackupError::at(&self.dir))
    }

    pub(crate) fn finish(self) -> io::Result<NamedTempFile> {
        match self.out {
            Out::Plain(file) => Ok(file),
            Out::Encrypted(out) => Ok(out.finish()?.into_inner()?),
        }
    }
}

/// Counts the recipients in the header of an age file. age adds a stanza of a random kind, which ends in `-grease`.
pub(crate) fn count_recipients(beginning: &[u8]) -> usize {
    let lines = beginning.split(|byte| *byte == b'\n');
    let stanzas = (lines.take_while(|line| !line.starts_with(b"---")))
        .filter_map(|line| line.strip_prefix(b"-> "));
    let kinds = stanzas.filter_map(|stanza| stanza.split(|byte| *byte == b' ').next());
    kinds.filter(|kind| !kind.ends_with(b"-grease")).count()
}

/// Also reads the lines of `conclave audit tail --output json`. `place` is for errors.
pub(crate) fn read(
    file: Box<dyn Read>,
    identity: &Identity,
    place: String,
) -> Result<Pieces, BackupError> {
    let failed = move |error: io::Error| {
        let is_changed = matches!(
            error.kind(),
            ErrorKind::UnexpectedEof | ErrorKind::InvalidData
        );
        BackupError::at(&place)(if is_changed {
            CHANGED.to_owned()
        } else {
            error.to_string()
        })
    };
    let (mut file, is_json) = open(file, identity).map_err(&failed)?;
    let mut next: Box<dyn FnMut() -> io::Result<_>> = if is_json {
        let mut lines = Lines::new("the records".to_owned(), file, LINE);
        Box::new(move || next_line(&mut lines))
    } else {
        Box::new(move || match file.fill_buf()? {
            [] => Ok(None),
            _ => Ok(Some(vec![next_piece(&mut file)?])),
        })
    };
    Ok(Box::new(
        std::iter::from_fn(move || next().transpose()).flat_map(move |read| match read {
            Ok(pieces) => pieces.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(failed(error))],
        }),
    ))
}

fn open(file: Box<dyn Read>, identity: &Identity) -> io::Result<(BufReader<Box<dyn Read>>, bool)> {
    let mut file = BufReader::<Box<dyn Read>>::new(Box::new(FullReads::new(file)));
    if file.fill_buf()?.starts_with(AGE_MAGIC) {
        let identity = identity
            .text()
            .ok_or_else(|| io::Error::other("the file is encrypted: add --identity FILE. For the repository of a planned cluster, take the identity of a custodian"))?;
        let opened = match decrypting(identity, file) {
            Err(CryptoError::AgeOtherRecipient) => Err(io::Error::other(
                "the file is encrypted for another identity",
            )),
            opened => opened.map_err(|_| ErrorKind::InvalidData.into()),
        };
        file = BufReader::new(Box::new(opened?));
    }
    let begin = file.fill_buf()?;
    let is_json = begins_as_json(begin);
    if !is_json && !begin.starts_with(MAGIC) {
        return Err(io::Error::other(
            "this is neither a backup that this version can read, nor audit records as JSON",
        ));
    }
    file.consume(if is_json { 0 } else { MAGIC.len() });
    Ok((file, is_json))
}

fn next_piece(file: &mut impl Read) -> io::Result<BackupPiece> {
    let mut lengths = [[0; 4]; 2];
    file.read_exact(lengths.as_flattened_mut())?;
    let [packed, raw] = lengths.map(|it| u32::from_be_bytes(it) as usize);
    if packed.max(raw) > PIECE_BYTES_MAX {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut bytes = vec![0; packed];
    file.read_exact(&mut bytes)?;
    let bytes = block::decompress(&bytes, raw)
        .ok()
        .filter(|it| it.len() == raw);
    Ok(bytes
        .and_then(|it| BackupPiece::decode(it.as_slice()).ok())
        .ok_or(ErrorKind::InvalidData)?)
}

fn next_line(lines: &mut Lines<impl Read>) -> io::Result<Option<Vec<BackupPiece>>> {
    // The disaster may have cut the last line, even inside a character.
    let line = match lines.read() {
        Ok(Some((_, line))) => line,
        Ok(None) => return Ok(None),
        Err(InputError {
            problem: Problem::Encoding,
            ..
        }) if lines.is_cut() => return Ok(None),
        Err(InputError {
            problem: Problem::Unreadable { kind, detail },
            ..
        }) => return Err(io::Error::new(kind, detail)),
        Err(error) => return Err(io::Error::other(error)),
    };
    let json: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
    let bytes = |name: &str| hex::decode(json[name].as_str()?).ok();
    let (Some(sequence), Some(leaf)) = (json["sequence"].as_u64(), bytes("leaf")) else {
        return if lines.is_cut() || line.trim().is_empty() {
            Ok(Some(Vec::new()))
        } else {
            Err(io::Error::other(
                "a line is not a record as `conclave audit list --output json` prints it",
            ))
        };
    };
    let personal = bytes("personal").unwrap_or_default();
    let entry = AuditEntry {
        sequence,
        leaf,
        personal,
        ..AuditEntry::default()
    };
    Ok(Some(pieces_of_entries(vec![entry]).into()))
}

/// The personal data of the records, and their leaves.
pub fn pieces_of_entries(entries: Vec<AuditEntry>) -> [BackupPiece; 2] {
    let rows = entries.into_iter().map(|it| {
        [it.personal, it.leaf]
            .map(|value| (it.sequence.to_be_bytes().to_vec(), value))
            .into()
    });
    let (personal, leaves) = rows.unzip();
    [
        piece_of(Table::PersonalData, personal),
        piece_of(Table::Audit, leaves),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pipe_may_pause_inside_the_magic() {
        let (start, end) = MAGIC.split_at(3);
        let pieces = read(
            Box::new(start.chain(end)),
            &Identity::default(),
            String::new(),
        );
        assert_eq!(pieces.unwrap().count(), 0);
    }
}
