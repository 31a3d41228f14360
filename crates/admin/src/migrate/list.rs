//! The two lists of a migration. The new list repeats the text of each old line, so it is also the record of what is done.

use crate::error::Error;
use crate::files;
use crate::limits::MIGRATION_LINE_BYTES_MAX;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_core::EncryptionContext;
use conclave_input::{Kind, Lines, Problem, encoded};
use rustix::fs::{FlockOperation, flock};
use serde::Deserialize;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

const END: &str = "\"}\n";
const LINE: Kind = Kind::new("a line", MIGRATION_LINE_BYTES_MAX);

pub(super) struct Item {
    /// The first line has the number 1.
    pub(super) number: u64,
    /// In base64.
    pub(super) ciphertext: String,
    pub(super) context: BTreeMap<String, String>,
    /// The line without its last brace. Writing the JSON again could change the user's fields, for example large numbers.
    text: String,
}

#[derive(Deserialize)]
struct Fields {
    ciphertext: String,
    context: Option<BTreeMap<String, String>>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

impl Item {
    /// Reads a line. Returns `None` for an empty line.
    fn parse(number: u64, line: &str) -> Result<Option<Self>, String> {
        let line = line.trim();
        if line.is_empty() {
            return Ok(None);
        }
        let text = line.strip_suffix('}').ok_or("it is not a JSON object")?;
        // The parser's own errors quote the line, which could hold a secret.
        let fields: Fields = serde_json::from_str(line).map_err(|error| {
            let column = error.column();
            format!("it is not JSON with a `ciphertext`, or its `context` is not an object of strings (column {column})")
        })?;
        if fields.others.contains_key("new_key") || fields.others.contains_key("new_ciphertext") {
            return Err("it has `new_key` or `new_ciphertext` already".to_owned());
        }
        let hex = fields
            .ciphertext
            .starts_with("\\x")
            .then(|| encoded::from_hex(&fields.ciphertext));
        let ciphertext = hex.unwrap_or_else(|| encoded::from_base64(&fields.ciphertext));
        let ciphertext = ciphertext.filter(|bytes| !bytes.is_empty());
        let ciphertext = ciphertext.ok_or("its `ciphertext` is empty, or is not base64")?;
        let context = fields.context.unwrap_or_default();
        EncryptionContext::new(context.clone()).map_err(|why| {
            format!("Conclave cannot take its `context` ({why}), so move this data key by hand")
        })?;
        Ok(Some(Self {
            number,
            ciphertext: STANDARD.encode(ciphertext),
            context,
            text: text.to_owned(),
        }))
    }

    /// Returns the new line, up to the new ciphertext.
    fn beginning(&self, key: &str) -> String {
        let (text, key) = (&self.text, Value::from(key));
        format!("{text},\"new_key\":{key},\"new_ciphertext\":\"")
    }
}

pub(super) struct OldList {
    path: PathBuf,
    lines: Lines,
    count: u64,
}

impl OldList {
    /// Opens the list. Checks all lines first, so that a mistake does not stop a migration in its middle.
    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        must_be_plain(path)?;
        let mut list = Self {
            path: path.to_owned(),
            lines: Lines::open(path, LINE)?,
            count: 0,
        };
        let start = list.lines.position();
        while list.read()?.is_some() {
            list.count += 1;
        }
        list.lines.seek(start)?;
        Ok(list)
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Yields the items that are not read yet.
    pub(super) fn items(&mut self) -> impl Iterator<Item = Result<Item, Error>> {
        std::iter::from_fn(|| self.read().transpose())
    }

    fn read(&mut self) -> Result<Option<Item>, Error> {
        loop {
            let line = self
                .lines
                .read()
                .map_err(|error| match (&error.problem, error.line) {
                    (Problem::TooLarge(_), Some(number)) => self.wrong(
                        number,
                        &format!(
                            "it has more than {MIGRATION_LINE_BYTES_MAX} bytes, which is the limit"
                        ),
                    ),
                    _ => Error::input("USAGE")(error),
                })?;
            let Some((number, line)) = line else {
                return Ok(None);
            };
            let item = Item::parse(number as u64, &line).map_err(|why| self.wrong(number, &why))?;
            if item.is_some() {
                return Ok(item);
            }
        }
    }

    fn wrong(&self, number: usize, why: &str) -> Error {
        Error::Usage {
            problem: format!("line {number} of {}: {why}", self.path.display()),
            remedy: "correct or remove this line. `conclave migrate --help` shows an example",
        }
    }

    fn peek(&mut self) -> Result<Option<Item>, Error> {
        let position = self.lines.position();
        let item = self.read()?;
        self.lines.seek(position)?;
        Ok(item)
    }
}

pub(super) struct NewList {
    path: PathBuf,
    file: File,
    key: String,
    count: u64,
}

impl NewList {
    /// Opens or creates the list, and skips the items of `old` that it has already. Removes a last line that is not complete.
    pub(super) fn resume(path: &Path, key: &str, old: &mut OldList) -> Result<Self, Error> {
        files::check_is_file(path)?;
        must_be_plain(path)?;
        let failed = |error| Error::file("write", path)(error);
        let mut options = OpenOptions::new();
        options.read(true).append(true).create(true).mode(0o600);
        let file = options.open(path).map_err(failed)?;
        flock(&file, FlockOperation::NonBlockingLockExclusive).map_err(|_| Error::Usage {
            problem: format!("another command writes to {}", path.display()),
            remedy: "wait until the other command ends",
        })?;
        let (mut lines, mut count, mut whole_bytes) = (BufReader::new(&file), 0, 0);
        loop {
            let line = line_of(&mut lines).map_err(failed)?;
            if line.is_empty() {
                break;
            }
            let is_whole = line.ends_with(b"\n");
            let item = if is_whole { old.read()? } else { old.peek()? };
            if !item.is_some_and(|item| is_made_from(&line, &item.beginning(key))) {
                return Err(Error::Usage {
                    problem: format!(
                        "line {} of {} does not match the list in --in, or the new key",
                        count + 1,
                        path.display()
                    ),
                    remedy: "use the same list and key as before, or name a new file with --out. If a crash \
                        has damaged this line, delete it and all later lines",
                });
            }
            if !is_whole {
                file.set_len(whole_bytes).map_err(failed)?;
                break;
            }
            count += 1;
            whole_bytes += line.len() as u64;
        }
        Ok(Self {
            path: path.to_owned(),
            file,
            key: key.to_owned(),
            count,
        })
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn push(&mut self, item: &Item, ciphertext: &[u8]) -> Result<(), Error> {
        let line = item.beginning(&self.key) + &STANDARD.encode(ciphertext) + END;
        let written = self.file.write_all(line.as_bytes());
        written.map_err(Error::file("write", &self.path))?;
        self.count += 1;
        Ok(())
    }

    pub(super) fn sync(&self) -> Result<(), Error> {
        self.file
            .sync_all()
            .and_then(|()| File::open(self.path.with_file_name("."))?.sync_all())
            .map_err(Error::file("write", &self.path))
    }
}

fn must_be_plain(path: &Path) -> Result<(), Error> {
    if path == Path::new("-") || path.metadata().is_ok_and(|file| !file.is_file()) {
        return Err(Error::Usage {
            problem: format!("{} is not an ordinary file", path.display()),
            remedy: "name files with --in and --out, because the command must be able to read both again",
        });
    }
    Ok(())
}

/// Whether `line` is the new line with this beginning, or the first part of that line.
fn is_made_from(line: &[u8], beginning: &str) -> bool {
    let Some(rest) = line.strip_prefix(beginning.as_bytes()) else {
        return beginning.as_bytes().starts_with(line);
    };
    match rest.strip_suffix(END.as_bytes()) {
        Some(ciphertext) => STANDARD
            .decode(ciphertext)
            .is_ok_and(|bytes| !bytes.is_empty()),
        None => !rest.ends_with(b"\n"),
    }
}

/// Returns the next line with its line feed, or no bytes at the end of the file. The limit leaves room for what a migration adds to a line.
fn line_of(file: &mut BufReader<impl io::Read>) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    file.take(2 * MIGRATION_LINE_BYTES_MAX as u64)
        .read_until(b'\n', &mut line)?;
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    const OLD: &str = "\u{feff}{\"id\": 100000000000000000001, \"ciphertext\": \"AA==\"} \r\n\n\
        {\"ciphertext\":\"AQ==\",\"context\":{\"a\":\"ü\"}}";
    const NEW: &str = "{\"id\": 100000000000000000001, \"ciphertext\": \"AA==\",\"new_key\":\"a/b\",\"new_ciphertext\":\"bmV3\"}\n\
        {\"ciphertext\":\"AQ==\",\"context\":{\"a\":\"ü\"},\"new_key\":\"a/b\",\"new_ciphertext\":\"bmV3\"}\n";

    /// Continues `new`. Returns the numbers of the lines that were left to do, and the new list afterwards.
    fn finish(old: &str, new: &[u8], key: &str) -> (Result<Vec<u64>, Error>, Vec<u8>) {
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("old"), dir.path().join("new"));
        fs::write(&from, old).unwrap();
        fs::write(&to, new).unwrap();
        let done = OldList::open(&from).and_then(|mut old| {
            let mut new = NewList::resume(&to, key, &mut old)?;
            assert!(NewList::resume(&to, key, &mut old).is_err(), "two writers");
            let push = |item: Item| new.push(&item, b"new").map(|()| item.number);
            old.items().map(Result::unwrap).map(push).collect()
        });
        (done, fs::read(to).unwrap())
    }

    #[test]
    fn a_list_that_ends_at_any_byte_is_continued() {
        for length in 0..=NEW.len() {
            let written = &NEW.as_bytes()[..length];
            let (left, new) = finish(OLD, written, "a/b");
            let whole = written.split(|byte| *byte == b'\n').count() - 1;
            assert_eq!(left.unwrap(), [1, 3][whole..], "{length}");
            assert_eq!(new, NEW.as_bytes(), "{length}");
        }
    }

    #[test]
    fn a_file_of_something_else_is_not_changed() {
        let (longer, damaged) = (NEW.repeat(2), NEW.replace("bmV3", "b\0\0\0"));
        let last = OLD.lines().last().unwrap();
        for (old, new, key) in [
            (OLD, NEW, "a/c"),
            (last, NEW, "a/b"),
            (last, last, "a/b"),
            (OLD, &longer, "a/b"),
            (OLD, &damaged, "a/b"),
            (OLD, "a note", "a/b"),
        ] {
            let (left, after) = finish(old, new.as_bytes(), key);
            assert!(left.unwrap_err().to_string().contains("does not match"));
            assert_eq!(after, new.as_bytes());
        }
    }

    #[test]
    fn a_wrong_line_is_found_before_any_work_and_is_not_quoted() {
        let long = format!("{{\"a\":\"{}\"}}", "a".repeat(MIGRATION_LINE_BYTES_MAX));
        for (line, why) in [
            ("hidden", "not a JSON object"),
            (r#"["hidden"]"#, "not a JSON object"),
            (r#"{"blob":"hidden"}"#, "with a `ciphertext`"),
            (r#"{"ciphertext":"AA==","context":"hidden"}"#, "`context`"),
            (r#"{"ciphertext":"hidden!"}"#, "not base64"),
            (r#"{"ciphertext":""}"#, "empty"),
            (NEW.lines().next().unwrap(), "already"),
            (r#"{"ciphertext":"AA==","new_key":null}"#, "already"),
            (r#"{"ciphertext":"AA==","context":{"":"a"}}"#, "by hand"),
            (&long, "more than"),
        ] {
            let (left, new) = finish(&format!("{OLD}\n{line}\n"), b"", "a/b");
            let text = left.unwrap_err().to_string();
            assert!(
                text.starts_with("line 4 of") && text.contains(why),
                "{text}"
            );
            assert!(!text.contains("hidden") && new.is_empty());
        }
    }
}
