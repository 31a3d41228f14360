//! The file `FILE.copies` beside a certificate or a pack: signed lists of the places that had destroyed material. It is a file of its
//! own, because verifiers of earlier releases refuse anything new in the other two (docs/internals/format/certificate.md).

use crate::destination;
use crate::error::CliError;
use crate::files;
use crate::limits::CERTIFICATES_IN_PACK_MAX;
use crate::output::Output;
use conclave_backup::BackupError;
use conclave_core::places::Statement;
use conclave_crypto::limits::NOTE_BYTES_MAX;
use conclave_crypto::succession::verify_checkpoint;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::{Path, PathBuf};

const BYTES_MAX: usize = 2 * CERTIFICATES_IN_PACK_MAX * NOTE_BYTES_MAX;

/// By the number of the record `DestroyKey`.
pub(crate) type Statements = BTreeMap<u64, Statement>;

pub(crate) fn path_of(beside: &Path) -> PathBuf {
    files::with_ending(beside, ".copies")
}

/// Nothing lies beside a pipe, or beside the standard output.
pub(crate) fn has_place(beside: &Path) -> bool {
    !destination::is_stream(beside)
}

/// Writes the lists, and `more` files that go with them. A failure is only a warning: the certificate or the pack is whole without them,
/// and its folder may take no other file.
pub(crate) fn save(beside: &Path, signed: &[String], more: &[(PathBuf, String)], output: Output) {
    let lists = (
        path_of(beside),
        format!("{:#}\n", serde_json::json!(signed)),
    );
    let mut all = std::iter::once(&lists).chain(more);
    if let Err(error) = all.try_for_each(|(path, text)| files::replace(path, text.as_bytes())) {
        output.warning(&format!(
            "the list of places that had the material is not saved: {error}"
        ));
    }
}

/// Fails if a list is forged. `None` if there is no such file, or if it is left from an earlier result of the same name: it then has a
/// record that `is_meant` refuses.
pub(crate) fn read(
    beside: &Path,
    verifier_key: &str,
    is_meant: impl Fn(u64) -> bool,
    output: Output,
) -> Result<Option<Statements>, CliError> {
    let path = path_of(beside);
    let shown = conclave_input::shown(&path);
    if !path.is_file() {
        if has_place(beside) {
            output.note(&format!(
                "There is no {shown}, so nothing here says whether backups or disks still have the destroyed material. Ask for it."
            ));
        }
        return Ok(None);
    }
    let file = File::open(&path).map_err(BackupError::at(path.display()))?;
    let signed = serde_json::from_reader(BufReader::new(file.take(BYTES_MAX as u64)));
    let all = signed
        .ok()
        .and_then(|it: Vec<String>| verify_all(&it, verifier_key));
    let all = all.ok_or_else(|| CliError::NothingDone {
        problem: format!("{shown} was changed, or belongs to another cluster"),
        remedy: "ask for both files again. To verify only the other one, move this one away",
    })?;
    if !all.keys().copied().all(is_meant) {
        output.warning(&format!(
            "{shown} is about other destructions, and is ignored"
        ));
        return Ok(None);
    }
    Ok(Some(all))
}

pub(crate) fn verify_all(signed: &[String], verifier_key: &str) -> Option<Statements> {
    let verify = |it: &String| {
        verify_checkpoint(verifier_key, it).ok()?;
        Statement::parse(it).map(|it| (it.record.0, it))
    };
    signed.iter().map(verify).collect()
}
