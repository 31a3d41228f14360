//! The cluster's verifier key, which each custodian keeps beside their share. After a disaster, it shows which backups are true.

use crate::error::Error;
use crate::files;
use conclave_client::v1::CustodyStatus;
use conclave_crypto::ShareFile;
use conclave_crypto::succession::AuditKeys;
use std::path::{Path, PathBuf};

/// Returns where the key is kept. `beside` is any file in the folder of the share.
pub(super) fn path_of(share: &ShareFile, beside: &Path) -> PathBuf {
    let cluster = hex::encode(&share.cluster.as_bytes()[..4]);
    beside.with_file_name(format!("verifier-key-{cluster}.txt"))
}

pub(super) fn read(path: &Path) -> Result<Option<String>, Error> {
    let found = path
        .exists()
        .then(|| conclave_backup::read_verifier_key(&path.to_string_lossy()));
    found.transpose().map_err(|why| Error::Settings {
        problem: format!("{}: {why}", path.display()),
        remedy: "take the file from your copy, or from another custodian",
    })
}

/// Saves the key on which these nodes agree. Later, takes only a key that the saved one leads to. A share on a medium that cannot be
/// written must still unseal, so this never fails.
pub(super) fn keep<'a>(
    share: &ShareFile,
    beside: &Path,
    nodes: impl Iterator<Item = &'a CustodyStatus>,
) {
    let mut named = nodes
        .filter(|status| status.cluster_id == share.cluster.as_bytes())
        .map(|status| &status.verifier_key);
    let agreed = named.next().filter(|first| named.all(|key| key == *first));
    let Some(new) = agreed.and_then(|key| AuditKeys::parse(key).ok()) else {
        return;
    };
    let (path, text) = (path_of(share, beside), new.to_string());
    let is_newer = |old: String| {
        let is_step =
            |old: AuditKeys| old.leads_to(&new) || (!old.is_succession() && new.has(old.newest()));
        old != text && AuditKeys::parse(&old).is_ok_and(is_step)
    };
    if read(&path).is_ok_and(|old| old.is_none_or(is_newer)) {
        drop(files::replace(
            &path,
            format!("{}\n", text.trim_end()).as_bytes(),
        ));
    }
}
