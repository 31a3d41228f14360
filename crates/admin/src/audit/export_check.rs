//! Verifies a file of `audit export` against an archive. Each line is made again from the archive's record, and compared.

use super::proof::Leaves;
use super::quorum::{Quorum, Witnessed};
use super::succession;
use crate::dialog::Dialog;
use crate::error::Error;
use crate::limits::EXPORT_LINE_BYTES_MAX;
use conclave_client::store::v1::{AuditRecord, PersonalData};
use conclave_client::v1::AuditEntry;
use conclave_core::sha256;
use prost::Message as _;
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
const DISTRUST: &str = "do not trust this export: keep it as evidence, and ask for a new one";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Ocsf,
}

pub struct Expected<'a, 'k> {
    pub archive: &'a str,
    pub verifier_key: &'a str,
    pub quorum: &'a Quorum<'k>,
    /// Whether records may be missing between the first and the last one.
    pub is_filtered: bool,
    /// Makes the line that an export has for a record.
    pub line: fn(&AuditEntry, Format) -> Value,
    /// Whether the exports of earlier releases lack this member of a record.
    pub is_later_member: fn(&AuditEntry, &str) -> bool,
}

#[derive(Default)]
pub struct VerifiedExport<'k> {
    pub lines: u64,
    /// The lowest and the highest number of a record.
    pub first: u64,
    pub last: u64,
    /// The records in the archive.
    pub size: u64,
    /// Lines that lack their address and contexts, although no record of the archive has forgotten them.
    pub without_personal_data: u64,
    pub witnessed: Witnessed<'k>,
    pub rests_on_retired_key: bool,
}

/// Whether this is a regular file that begins as an export does.
pub fn is_export(path: &Path) -> bool {
    let mut start = Vec::new();
    let read = |file: std::fs::File| file.take(64).read_to_end(&mut start).is_ok();
    path.is_file()
        && conclave_input::open(path).is_ok_and(read)
        && trimmed(&start).starts_with(b"{")
}

/// Fails for a line that the archive contradicts or lacks, and for a missing record.
pub fn verify<'k>(
    path: &Path,
    expected: &Expected<'_, 'k>,
    dialog: &dyn Dialog,
) -> Result<VerifiedExport<'k>, Error> {
    let archive = succession::open_archive(expected.archive, expected.verifier_key)?;
    let keys = archive.keys().to_string();
    let mut check = Check {
        path,
        number: 0,
        expected,
        leaves: Leaves::of(&archive),
        forgetting: Leaves::of(&archive),
        without_details: 0,
        found: VerifiedExport {
            size: archive.size(),
            witnessed: expected.quorum.check(archive.checkpoint())?,
            rests_on_retired_key: succession::needs_later_root(&keys, archive.checkpoint()),
            ..VerifiedExport::default()
        },
    };
    let (mut file, mut bytes) = (BufReader::new(conclave_input::open(path)?), Vec::new());
    // A crash can cut a line. The next run then writes its record again, so a line must follow.
    let mut is_cut = false;
    loop {
        bytes.clear();
        let read = (&mut file)
            .take(EXPORT_LINE_BYTES_MAX)
            .read_until(b'\n', &mut bytes);
        if read.map_err(Error::file("read", path))? == 0 {
            break;
        }
        check.number += 1;
        if !trimmed(&bytes).is_empty() {
            is_cut = !check.line(trimmed(&bytes))?;
            if is_cut {
                dialog.warn(&format!(
                    "line {} is cut off, and is not verified",
                    check.number
                ));
            }
        }
    }
    if is_cut {
        return Err(check.invalid("the file ends in the middle of a line"));
    }
    if check.without_details > 0 {
        dialog.warn(&format!(
            "{} line(s) lack details of their records. Either 0.3.0 or an earlier release has exported them, or somebody has removed these",
            check.without_details
        ));
    }
    let found = check.found;
    if found.without_personal_data > 0 {
        dialog.warn(&format!(
            "{} line(s) lack their address and contexts. These may have expired, or somebody has removed them",
            found.without_personal_data
        ));
    }
    if found.rests_on_retired_key {
        succession::warn(dialog, "run `conclave audit archive` again");
    }
    Ok(found)
}

struct Check<'a, 'k> {
    path: &'a Path,
    /// Of the present line, from 1.
    number: u64,
    expected: &'a Expected<'a, 'k>,
    leaves: Leaves<'a>,
    /// For the records that forget personal data, which lie elsewhere.
    forgetting: Leaves<'a>,
    /// Lines that lack a member which earlier releases did not export.
    without_details: u64,
    found: VerifiedExport<'k>,
}

impl Check<'_, '_> {
    /// Returns false for a line that is cut off.
    fn line(&mut self, bytes: &[u8]) -> Result<bool, Error> {
        // JSON takes this for a space, but other programs begin a new line there.
        if bytes.contains(&b'\r') {
            return Err(self.invalid("it has a carriage return"));
        }
        let mut line: Value = match serde_json::from_slice(bytes) {
            Ok(line) => line,
            Err(error) if error.is_eof() => return Ok(false),
            Err(_) => return Err(self.invalid("this is no line of `conclave audit export`")),
        };
        // Of two members with one name, we read the last, and another program may read the first.
        if quotes(bytes) != quotes(line.to_string().as_bytes()) {
            return Err(self.invalid("a member is there twice"));
        }
        let (format, member, sequence, personal) = if line.get("class_uid").is_some() {
            (
                Format::Ocsf,
                "unmapped",
                &line["metadata"]["sequence"],
                &line["raw_data"],
            )
        } else {
            (Format::Json, "record", &line["sequence"], &line["personal"])
        };
        let sequence = sequence.as_u64().filter(|_| line[member].is_object());
        let sequence =
            sequence.ok_or_else(|| self.invalid("this is no line of `conclave audit export`"))?;
        let entry = self.entry(sequence, personal, &line[member])?;
        let right = (self.expected.line)(&entry, format);
        let mut lacks_details = false;
        for (name, value) in right[member].as_object().into_iter().flatten() {
            if line[member].get(name).is_none() && (self.expected.is_later_member)(&entry, name) {
                line[member][name] = value.clone();
                lacks_details |= !is_empty(value);
            }
        }
        self.without_details += u64::from(lacks_details);
        if line != right {
            let personal = &line[member]["source_address"];
            if format == Format::Ocsf
                && entry.personal.is_empty()
                && *personal != right[member]["source_address"]
            {
                return Err(Error::Evidence {
                    problem: self.at("it has an address, but no `raw_data` that proves it"),
                    remedy: "ask for a new export. Those of 0.3.0 and earlier can be verified only in the format json",
                });
            }
            let name = difference(&line, &right);
            return Err(self.invalid(&format!(
                "it differs from record {sequence} of the archive ({name})"
            )));
        }
        self.count(sequence).map(|()| true)
    }

    /// The archive's record, with what the line says of its personal data.
    fn entry(
        &mut self,
        sequence: u64,
        personal: &Value,
        shown: &Value,
    ) -> Result<AuditEntry, Error> {
        let leaf = self.leaves.get(sequence)?.to_vec();
        let record = AuditRecord::decode(leaf.as_slice()).unwrap_or_default();
        let personal = hex::decode(personal.as_str().unwrap_or_default()).unwrap_or_default();
        let mut entry = AuditEntry {
            sequence,
            leaf,
            ..AuditEntry::default()
        };
        if personal.is_empty() {
            entry.expired = shown["expired"] == true;
            entry.forgotten_by = shown["forgotten_by"].as_u64().unwrap_or(0);
            let by = entry.forgotten_by;
            if by == 0 {
                self.found.without_personal_data +=
                    u64::from(!record.personal_data_hash.is_empty());
            } else {
                let forgetting = conclave_core::AuditRecord::decode(self.forgetting.get(by)?);
                if !forgetting.is_ok_and(|it| it.has_forgotten(sequence)) {
                    return Err(self.invalid(&format!(
                        "record {by} has not forgotten the personal data of record {sequence}"
                    )));
                }
            }
        } else {
            if record.personal_data_hash != sha256(&personal) {
                return Err(self.invalid(&format!("record {sequence} has other personal data")));
            }
            entry.personal_data = PersonalData::decode(personal.as_slice()).ok();
            entry.personal = personal;
        }
        entry.record = Some(record);
        Ok(entry)
    }

    /// After a crash, an export repeats records. But it skips none.
    fn count(&mut self, sequence: u64) -> Result<(), Error> {
        if self.found.lines == 0 {
            (self.found.first, self.found.last) = (sequence, sequence);
        }
        let (first, last) = (self.found.first, self.found.last);
        if !self.expected.is_filtered && !(first..=last + 1).contains(&sequence) {
            let missing = if sequence < first {
                first - 1
            } else {
                last + 1
            };
            return Err(Error::Evidence {
                problem: self.at(&format!("record {missing} is missing")),
                remedy: "ask for the whole export. If it was made with --principal, --key or --outcome, add --filtered",
            });
        }
        (self.found.first, self.found.last) = (first.min(sequence), last.max(sequence));
        self.found.lines += 1;
        Ok(())
    }

    fn invalid(&self, why: &str) -> Error {
        let (problem, remedy) = (self.at(why), DISTRUST);
        Error::Evidence { problem, remedy }
    }

    fn at(&self, why: &str) -> String {
        format!(
            "{}, line {}: {why}",
            conclave_input::shown(self.path),
            self.number
        )
    }
}

fn is_empty(value: &Value) -> bool {
    value.is_null()
        || value.as_array().is_some_and(Vec::is_empty)
        || value.as_object().is_some_and(serde_json::Map::is_empty)
}

fn trimmed(line: &[u8]) -> &[u8] {
    line.strip_prefix(BYTE_ORDER_MARK)
        .unwrap_or(line)
        .trim_ascii()
}

/// Counts the quotes that begin or end a string of JSON.
fn quotes(json: &[u8]) -> usize {
    let mut is_escaped = false;
    let is_quote = |byte: &&u8| {
        let is_quote = **byte == b'"' && !is_escaped;
        is_escaped = **byte == b'\\' && !is_escaped;
        is_quote
    };
    json.iter().filter(is_quote).count()
}

/// The path of the first member that differs. The line's own names are not shown, because anybody may have chosen them.
fn difference(line: &Value, right: &Value) -> String {
    let mut members = right.as_object().into_iter().flatten();
    match members.find(|(name, value)| line.get(name) != Some(value)) {
        None => "a further member".to_owned(),
        Some((name, value)) if name == "record" || name == "unmapped" => {
            format!("{name}: {}", difference(&line[name], value))
        }
        Some((name, _)) => name.clone(),
    }
}
