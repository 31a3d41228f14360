//! The steps of a handover, which replaces custodians, the root key or the KEK. A custodian takes them one by one, or through
//! [`super::attend`].

use super::census::{ask_voters, no_such_voter};
use super::confirm::prove;
use super::identity::read_identity;
use super::recipients;
use super::sender::{SendOptions, Sender};
use super::share::SharePaths;
use super::voter::{Voter, dealt_share, voters};
use crate::context::Context;
use crate::error::Error;
use crate::files;
use crate::fleet::{self, Answer};
use conclave_client::Client;
use conclave_client::v1::{self, CustodyStatus};
use std::path::Path;

/// Approves the handover with this digest, with a present share. The share goes to the voter `chosen`, or else to the first that knows
/// the handover. The choice is by id, because a node's certificate proves its id, but not its name.
pub async fn approve(
    context: Context<'_>,
    send: &SendOptions,
    digest: &[u8],
    chosen: Option<u64>,
) -> Result<CustodyStatus, Error> {
    let mut sender = send.open(context).await?;
    let answers = under_way(&sender.client).await?;
    let found = voters(&answers).find(|voter| chosen.is_none_or(|id| id == voter.node.id));
    let voter = found.ok_or_else(no_such_voter)?;
    let Some(approval) = voter.approval(&sender.share, digest)? else {
        return Ok(voter.status.clone());
    };
    // A hostile node could deny that the cluster requires signatures.
    let is_strict = voter.status.requires_signatures || sender.known.pins.is_some();
    recipients::check(
        context,
        sender.share.custodian.as_str(),
        voter.handover,
        is_strict,
    )
    .await?;
    let note = format!(
        "your share goes to node {}; all approvals must go to the same node",
        voter.node.id
    );
    approval.send(&mut sender, Some(&note)).await
}

/// Fetches a new custodian's share into `new.share`, and proves that `new.identity` opens it. Pins the `trusted` nodes.
pub async fn accept(
    context: Context<'_>,
    new: &SharePaths,
    trusted: &[String],
) -> Result<CustodyStatus, Error> {
    let client = context.custody_client()?;
    let answers = under_way(&client).await?;
    let name = client.who_am_i(v1::WhoAmIRequest {}).await?.principal;
    let dealt = dealt_share(voters(&answers), &name)?;
    let share = dealt.open(
        &read_identity(context.dialog, &new.identity).await?,
        &new.identity,
    )?;
    let mut sender = Sender::new(context, share, &new.share, trusted)?;
    keep_and_confirm(&mut sender, dealt.encrypted, &new.share).await
}

/// Gives up the handover that has not taken effect yet.
pub async fn abandon(context: Context<'_>) -> Result<CustodyStatus, Error> {
    let client = context.custody_client()?;
    let answers = under_way(&client).await?;
    let Voter { handover, .. } = voters(&answers).next().expect("a handover is under way");
    let request = v1::AbandonHandoverRequest {
        request_id: Vec::new(),
        handover_id: handover.handover_id.clone(),
    };
    Ok(client.abandon_handover(request).await?)
}

/// Says in the audit log that the custodian has destroyed their share of this set. Fails if it is still in their profile.
pub async fn discard(context: Context<'_>, set_id: Vec<u8>) -> Result<CustodyStatus, Error> {
    let client = context.custody_client()?;
    check_destroyed(context, &set_id).await?;
    let request = v1::DiscardShareRequest {
        request_id: Vec::new(),
        set_id,
    };
    Ok(client.discard_share(request).await?)
}

/// Saves the new share of `sender`, and then confirms it. In this order, because the cluster deletes its copy when the last custodian
/// confirms.
pub(super) async fn keep_and_confirm(
    sender: &mut Sender<'_>,
    encrypted: &[u8],
    path: &Path,
) -> Result<CustodyStatus, Error> {
    keep(encrypted, path)?;
    // A new custodian gets pins here. If the endpoints disagree, the first unseal asks.
    if let Ok(members) = sender.members().await {
        sender.meet(members, |_| false).await?;
    }
    Ok(prove(&sender.client, &sender.share).await?)
}

/// Writes a share, whole or not at all. Never overwrites another file, which may be the only copy of a share.
fn keep(encrypted: &[u8], path: &Path) -> Result<(), Error> {
    files::check_is_file(path)?;
    if path.symlink_metadata().is_err() {
        return files::replace(path, encrypted);
    }
    if std::fs::read(path).is_ok_and(|there| there == encrypted) {
        return Ok(());
    }
    Err(Error::Exists {
        path: path.to_owned(),
    })
}

/// Fails if the profile has a share of this set. The audit log must not say that a share is destroyed while it lies in the profile.
pub(super) async fn check_destroyed(context: Context<'_>, set: &[u8]) -> Result<(), Error> {
    let Some(own) = SharePaths::of_profile(context) else {
        return Ok(());
    };
    match own.open(context.dialog).await {
        Err(locked @ Error::Locked { .. }) => Err(locked),
        Ok(share) if share.set.set_id.as_bytes() == set => Err(Error::NothingDone {
            problem: format!(
                "{} is still a share of this set, and {} opens it",
                own.share.display(),
                own.identity.display()
            ),
            remedy: "if `conclave custody status` says to destroy this set, replace both files with your new ones, or delete them if you \
                     leave. Then repeat the command",
        }),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Asks the voters for their status. Fails unless one of them knows of a handover.
async fn under_way(client: &Client) -> Result<Vec<Answer<CustodyStatus>>, Error> {
    let answers = ask_voters(client, None).await?;
    fleet::someone_answered(&answers)?;
    if voters(&answers).next().is_none() {
        return Err(Error::NothingDone {
            problem: "no handover is under way".to_owned(),
            remedy: "see `conclave custody status`: it may have taken effect, or was abandoned",
        });
    }
    Ok(answers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_share_overwrites_no_other_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("share.age");
        keep(b"first", &path).unwrap();
        keep(b"first", &path).unwrap();
        assert!(matches!(keep(b"second", &path), Err(Error::Exists { .. })));
        assert_eq!(std::fs::read(&path).unwrap(), b"first");
    }

    #[test]
    fn a_new_share_does_not_go_to_standard_output() {
        for name in ["-", "/dev/stdout"] {
            assert_eq!(keep(b"first", name.as_ref()).unwrap_err().exit_code(), 2);
        }
    }

    #[test]
    fn an_interrupted_write_does_not_block_the_share() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("share.age");
        std::fs::write(conclave_pki::files::draft_of(&path), b"fir").unwrap();
        keep(b"first", &path).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"first");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
