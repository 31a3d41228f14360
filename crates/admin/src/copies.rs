//! The file `FILE.copies` beside a certificate or a pack: signed lists of the places that had destroyed material. It is a file of its
//! own, because verifiers of earlier releases refuse anything new in the other two (docs/internals/format/certificate.md).

use crate::destination;
use crate::dialog::Dialog;
use crate::error::Error;
use crate::files;
use crate::limits::CERTIFICATES_IN_PACK_MAX;
use crate::table;
use crate::text::time_ms;
use conclave_backup::BackupError;
use conclave_core::places::{Copy, CopyStatus, Statement};
use conclave_crypto::limits::NOTE_BYTES_MAX;
use conclave_crypto::succession::verify_checkpoint;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::{Path, PathBuf};

const BYTES_MAX: usize = 2 * CERTIFICATES_IN_PACK_MAX * NOTE_BYTES_MAX;

/// By the number of the record `DestroyKey`.
pub type Statements = BTreeMap<u64, Statement>;

pub fn path_of(beside: &Path) -> PathBuf {
    files::with_ending(beside, ".copies")
}

/// Whether a file can lie beside this path. Nothing lies beside a pipe, or beside the standard output.
pub fn has_place(beside: &Path) -> bool {
    !destination::is_stream(beside)
}

/// Writes the lists, and `more` files that go with them. A failure is only a warning: the certificate or the pack is whole without them,
/// and its folder may take no other file.
pub fn save(beside: &Path, signed: &[String], more: &[(PathBuf, String)], dialog: &dyn Dialog) {
    let lists = (path_of(beside), format!("{:#}\n", json!(signed)));
    let mut all = std::iter::once(&lists).chain(more);
    if let Err(error) = all.try_for_each(|(path, text)| files::replace(path, text.as_bytes())) {
        dialog.warn(&format!(
            "the list of places that had the material is not saved: {error}"
        ));
    }
}

/// Reads the lists, and fails if one is forged. Returns `None` if there is no such file, or if it is left from an earlier result of the same name: it then has a
/// record that `is_meant` refuses.
pub fn read(
    beside: &Path,
    verifier_key: &str,
    is_meant: impl Fn(u64) -> bool,
    dialog: &dyn Dialog,
) -> Result<Option<Statements>, Error> {
    let path = path_of(beside);
    let shown = conclave_input::shown(&path);
    if !path.is_file() {
        if has_place(beside) {
            dialog.note(&format!(
                "There is no {shown}, so nothing here says whether backups or disks still have the destroyed material. Ask for it."
            ));
        }
        return Ok(None);
    }
    let file = File::open(&path).map_err(BackupError::at(path.display()))?;
    let signed = serde_json::from_reader(BufReader::new(file.take(BYTES_MAX as u64)));
    let all = signed
        .ok()
        .and_then(|signed: Vec<String>| verify_all(&signed, verifier_key));
    let all = all.ok_or_else(|| Error::NothingDone {
        problem: format!("{shown} was changed, or belongs to another cluster"),
        remedy: "ask for both files again. To verify only the other one, move this one away",
    })?;
    if !all.keys().copied().all(is_meant) {
        dialog.warn(&format!(
            "{shown} is about other destructions, and is ignored"
        ));
        return Ok(None);
    }
    Ok(Some(all))
}

pub fn verify_all(signed: &[String], verifier_key: &str) -> Option<Statements> {
    let verify = |note: &String| {
        verify_checkpoint(verifier_key, note).ok()?;
        Statement::parse(note).map(|statement| (statement.record.0, statement))
    };
    signed.iter().map(verify).collect()
}

/// Writes a list as a table. `FILE.copies.txt` has this text, and a verifier compares it byte by byte.
pub fn to_text(statement: &Statement) -> String {
    let row = |copy: &Copy| {
        let time = copy.time.map(|time| time_ms(time.0));
        let state = match (copy.status, time) {
            (CopyStatus::Erased, None) => "erased".to_owned(),
            (CopyStatus::Erased, Some(time)) => format!("erased by {time}"),
            (CopyStatus::Pending, None) => "not erased yet".to_owned(),
            (CopyStatus::Pending, Some(time)) => format!("to be erased after {time}"),
            (CopyStatus::Locked, time) => format!("locked until {}", time.unwrap_or_default()),
            (CopyStatus::OutOfReach, _) => match is_shut(statement, copy) {
                None => "out of reach".to_owned(),
                Some(true) => "out of reach, shares discarded".to_owned(),
                Some(false) => "out of reach, shares NOT discarded".to_owned(),
            },
        };
        vec![copy.kind.as_str().to_owned(), state, copy.name.clone()]
    };
    let rows: Vec<_> = statement.copies.iter().map(row).collect();
    table::render(&["COPY", "STATE", "PLACE"], &rows)
}

pub fn to_json(statement: &Statement) -> Value {
    let copy = |copy: &Copy| {
        json!({
            "kind": copy.kind.as_str(),
            "name": copy.name,
            "status": copy.status.as_str(),
            "time": copy.time.map(|time| time_ms(time.0)),
            "shares_discarded": is_shut(statement, copy),
        })
    };
    statement.copies.iter().map(copy).collect()
}

/// `None` if the cluster's shares do not decide who can open the copy.
fn is_shut(statement: &Statement, copy: &Copy) -> Option<bool> {
    (copy.needs_shares() && copy.status != CopyStatus::Erased)
        .then_some(statement.are_shares_discarded)
}
