//! The file `FILE.copies` beside a certificate or a pack: signed lists of the places that had destroyed material. It is a file of its
//! own, because verifiers of earlier releases refuse anything new in the other two (docs/internals/format/certificate.md).

use crate::error::CliError;
use crate::files;
use crate::limits::CERTIFICATES_IN_PACK_MAX;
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
    with_ending(beside, ".copies")
}

pub(crate) fn with_ending(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    name.into()
}

/// Nothing lies beside a pipe, or beside the standard output.
pub(crate) fn save(beside: Option<&Path>, signed: &[String]) -> Result<(), CliError> {
    let text = format!("{:#}\n", serde_json::json!(signed));
    let beside = beside.filter(|it| is_plain_file(it));
    beside.map_or(Ok(()), |it| files::replace(&path_of(it), text.as_bytes()))
}

pub(crate) fn is_plain_file(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|it| it.is_file()) && path != Path::new("-")
}

/// `None` if there is no such file. Fails if a list is forged, or is about a record that `is_meant` refuses.
pub(crate) fn read(
    beside: &Path,
    verifier_key: &str,
    is_meant: impl Fn(u64) -> bool,
) -> Result<Option<Statements>, CliError> {
    let path = path_of(beside);
    if !path.is_file() {
        return Ok(None);
    }
    let file = File::open(&path).map_err(BackupError::at(path.display()))?;
    let signed = serde_json::from_reader(BufReader::new(file.take(BYTES_MAX as u64)));
    let all = signed
        .ok()
        .and_then(|it: Vec<String>| verify_all(&it, verifier_key));
    let all = all.filter(|it| it.keys().copied().all(is_meant));
    all.map(Some).ok_or_else(|| CliError::NothingDone {
        problem: format!(
            "{} was changed, or belongs to another file",
            conclave_input::shown(&path)
        ),
        remedy: "ask for both files again. To verify only the other one, move this one away",
    })
}

pub(crate) fn verify_all(signed: &[String], verifier_key: &str) -> Option<Statements> {
    let verify = |it: &String| {
        verify_checkpoint(verifier_key, it).ok()?;
        Statement::parse(it).map(|it| (it.record.0, it))
    };
    signed.iter().map(verify).collect()
}
