//! The succession of a cluster's audit keys, and what a verifier makes of a retired key.

use super::log::{ask_for_root, newest_with_trust};
use crate::context::Context;
use crate::dialog::Dialog;
use crate::error::Error;
use conclave_backup::{Archive, BackupError, Trust};
use conclave_crypto::succession::AuditKeys;

/// Asks the cluster for its succession. A node that cannot sign gives the succession without its last signature. Another node is then asked, if a key was replaced.
pub async fn ask(context: Context<'_>) -> Result<Trust, Error> {
    let client = context.client()?;
    let (root, trust) = ask_for_root(&client).await?;
    if !root.checkpoint.is_empty() || trust.keys().first() == trust.keys().newest() {
        return Ok(trust);
    }
    Ok(newest_with_trust(&client).await?.1)
}

/// Fails unless the `known` key or succession leads to the `offered` one.
pub fn check(known: &str, offered: &AuditKeys, dialog: &dyn Dialog) -> Result<(), Error> {
    let refused = |problem| Error::Nodes {
        problem,
        remedy: "use the record of this cluster's ceremony, or an earlier succession of it. If you did, call the security officer: a \
                 restore of a backup from before a handover looks the same (manual: Rekey)",
    };
    let mut known = Trust::new(known)?.keys().clone();
    let followed = known.follow(&offered.to_string());
    followed.map_err(|why| refused(why.to_string()))?;
    if known.is_succession() && !known.leads_to(offered) {
        return Err(refused(
            "this succession lacks handovers that yours has".to_owned(),
        ));
    }
    if !known.is_succession() && offered.is_succession() {
        dialog.warn("a key alone proves only that it is the newest key. Nothing has checked the custodians and the earlier keys");
    }
    Ok(())
}

/// Whether only a retired key vouches for the log of this checkpoint.
pub fn needs_later_root(keys: &str, checkpoint: &str) -> bool {
    let keys = AuditKeys::parse(keys);
    keys.is_ok_and(|keys| {
        keys.verify(checkpoint)
            .is_ok_and(|signed| signed.needs_later_root)
    })
}

/// Whether an archive shows that the checkpoint of a retired key lies on the true log. Fails if the archive contradicts it.
pub(super) fn is_confirmed(checkpoint: &str, archive: Option<&Archive>) -> Result<bool, Error> {
    let Some(archive) = archive else {
        return Ok(false);
    };
    if !archive.begins_with(checkpoint, "the proof")? {
        return Err(Error::Witness {
            problem:
                "a retired key has signed this proof, and the archive does not begin with its log"
                    .to_owned(),
            remedy: "do not trust the proof: keep it as evidence, and call the security officer",
        });
    }
    let signed = archive.keys().verify(archive.checkpoint());
    Ok(!signed
        .map_err(BackupError::at("the archive"))?
        .needs_later_root)
}

pub fn warn(dialog: &dyn Dialog, remedy: &str) {
    dialog.warn(&format!(
        "only a retired audit key has signed this log, and a thief of that key can sign a false one of this size: {remedy}"
    ));
}
