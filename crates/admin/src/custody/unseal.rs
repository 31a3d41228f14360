//! A custodian gives their share to the nodes that need it: sealed nodes, new nodes, and nodes that lack a new root key.

use super::consent::Consent;
use super::sender::{Seen, SendOptions, Sender};
use super::share::Mismatch;
use super::status::{answered, attempt_text, is_unsealed, needs_share};
use crate::context::Context;
use crate::error::Error;
use crate::fleet::{Answer, Node};
use crate::limits::DISCOVERY_MAX;
use crate::waiting::Waiting;
use conclave_client::{ClientError, v1};
use futures::future::join_all;
use std::fmt;
use std::time::Duration;
use tokio::sync::Mutex;

#[derive(Clone, Debug, Default)]
pub struct UnsealOptions {
    pub send: SendOptions,
    /// The ids of the nodes that get the share. Without ids, every sealed node gets it.
    pub nodes: Vec<u64>,
    /// First goes on for at most this long, until all members have joined and are unsealed.
    pub wait: Option<Duration>,
}

/// What has become of the share at one node.
#[derive(Debug)]
pub enum Progress {
    UnsealedAlready,
    Keyless,
    /// The share does not fit the node, and was not sent.
    NotSent(Mismatch),
    /// The custodian does not know the node, so the share was not sent.
    Unknown(Error),
    /// The share counts.
    Counted(Box<v1::CustodyStatus>),
}

/// Gives the share to the known nodes that need it. Show the answers, and then call [`judge`].
pub async fn unseal(
    context: Context<'_>,
    options: &UnsealOptions,
) -> Result<Vec<Answer<Progress>>, Error> {
    let mut sender = options.send.open(context).await?;
    if let Some(time) = options.wait {
        let (mut waiting, mut consent) = (Waiting::new(time, context.dialog), Consent::default());
        while let Some(missing) = round_with(&mut sender, &mut consent).await? {
            waiting.pause(&missing).await?;
        }
    }
    let mut nodes = sender.members().await?;
    if let Some(id) = options
        .nodes
        .iter()
        .find(|id| nodes.iter().all(|node| node.id != **id))
    {
        return Err(Error::Usage {
            problem: format!("there is no node {id} that takes shares"),
            remedy: "take the id from the log of the restarted node",
        });
    }
    nodes.retain(|node| options.nodes.is_empty() || options.nodes.contains(&node.id));
    give_to(&mut sender, nodes).await
}

/// Gives the share to each member that needs it now. Returns what is missing until all are unsealed.
pub async fn round(sender: &mut Sender<'_>) -> Result<Option<String>, Error> {
    round_with(sender, &mut Consent::default()).await
}

async fn round_with(
    sender: &mut Sender<'_>,
    consent: &mut Consent,
) -> Result<Option<String>, Error> {
    let (Ok(late), Ok(nodes)) = (sender.late_members().await, sender.members().await) else {
        return Ok(Some(
            "the nodes to run, and to agree on the members".to_owned(),
        ));
    };
    let mut seen = sender.meet(nodes, needs_share).await?;
    consent.ask(&seen, sender, true).await?;
    let mut missing: Vec<_> = late.iter().map(|name| format!("{name} to join")).collect();
    let is_refused = |node: &Node, seen: &Seen| consent.refuses(node) && needs_share(&seen.status);
    let refused = answered(&seen).filter(|(node, seen)| is_refused(node, seen));
    missing.extend(refused.map(|(node, seen)| {
        let (name, reason) = (&node.name, &seen.status.seal_reason);
        format!("{name} to be unsealed: it was sealed while this command ran ({reason}). If you know why, repeat the command")
    }));
    seen.retain(|(node, seen)| !seen.as_ref().is_ok_and(|seen| is_refused(node, seen)));
    for (node, answer) in give_all(sender, seen).await {
        let why = match answer {
            Ok(Progress::Unknown(why)) => return Err(why),
            Ok(progress) if progress.is_finished() => continue,
            Ok(progress) => progress.to_string(),
            Err(error) => error.to_string(),
        };
        missing.push(format!("{} to be unsealed: {why}", node.name));
    }
    Ok((!missing.is_empty()).then(|| missing.join("; ")))
}

/// Looks at the nodes, asks about the unknown ones, and gives the share to those that need it.
pub(super) async fn give_to(
    sender: &mut Sender<'_>,
    nodes: Vec<Node>,
) -> Result<Vec<Answer<Progress>>, Error> {
    let seen = sender.meet(nodes, needs_share).await?;
    Ok(give_all(sender, seen).await)
}

async fn give_all(sender: &Sender<'_>, seen: Vec<Answer<Seen>>) -> Vec<Answer<Progress>> {
    let turn = Mutex::new(());
    let each = async |(node, seen): Answer<Seen>| {
        let progress = match seen {
            Ok(seen) => give(sender, &node, &seen.status, &turn).await,
            Err(error) => Err(error),
        };
        (node, progress)
    };
    join_all(seen.into_iter().map(each)).await
}

async fn give(
    sender: &Sender<'_>,
    node: &Node,
    seen: &v1::CustodyStatus,
    turn: &Mutex<()>,
) -> Result<Progress, ClientError> {
    if let Some(progress) = without_sending(sender, seen) {
        return Ok(progress);
    }
    let recipient = match sender.to(node) {
        Ok(recipient) => recipient,
        Err(Error::Client(error)) => return Err(error),
        Err(unknown) => return Ok(Progress::Unknown(unknown)),
    };
    // A question may have taken minutes, so the command looks again.
    let node = &recipient.client;
    let quick = node.with_deadline(node.deadline().min(DISCOVERY_MAX));
    let before = quick.custody_status(v1::CustodyStatusRequest {}).await?;
    if let Some(progress) = without_sending(sender, &before) {
        return Ok(progress);
    }
    let custodian = sender.share.custodian.to_string();
    let given = before.attempt.as_ref().map(|attempt| &attempt.submitted_by);
    if given.is_some_and(|names| names.contains(&custodian)) {
        return Ok(Progress::Counted(Box::new(before)));
    }
    // A node is sealed for a moment when it moves to a new root key. So the nodes move one after the other.
    let _turn = if before.needs_new_shares {
        Some(turn.lock().await)
    } else {
        None
    };
    let after = recipient.submit(None).await?;
    Ok(Progress::Counted(Box::new(after)))
}

/// Says why the share is not sent. `None` if the node needs this share.
fn without_sending(sender: &Sender<'_>, status: &v1::CustodyStatus) -> Option<Progress> {
    if status.state() == v1::SealState::Keyless {
        return Some(Progress::Keyless);
    }
    // Also on an unsealed node. Otherwise a custodian would believe that a replaced share works.
    let mismatch = Mismatch::between(&sender.share, status).map(Progress::NotSent);
    mismatch.or_else(|| is_unsealed(status).then_some(Progress::UnsealedAlready))
}

impl Progress {
    /// Returns whether the node needs no more shares.
    pub(super) fn is_finished(&self) -> bool {
        match self {
            Self::Keyless | Self::UnsealedAlready => true,
            Self::Counted(status) => is_unsealed(status),
            Self::NotSent(_) | Self::Unknown(_) => false,
        }
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Keyless => out.write_str("takes no shares"),
            Self::UnsealedAlready => out.write_str("unsealed already"),
            Self::NotSent(mismatch) => write!(
                out,
                "not sent: {}: {}",
                mismatch.problem(),
                mismatch.remedy()
            ),
            Self::Unknown(why) => write!(out, "not sent: {why}"),
            Self::Counted(status) if is_unsealed(status) => out.write_str("unsealed"),
            Self::Counted(status) => out.write_str(&attempt_text(status)),
        }
    }
}

/// Succeeds if every node has the share, or is already unsealed.
pub fn judge(answers: &[Answer<Progress>]) -> Result<(), Error> {
    let is_done =
        |progress: &Progress| !matches!(progress, Progress::NotSent(_) | Progress::Unknown(_));
    let lack = answers
        .iter()
        .filter(|(_, answer)| !answer.as_ref().is_ok_and(is_done));
    let names: Vec<&str> = lack.map(|(node, _)| node.name.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let problem = format!("the share does not count on {}", names.join(", "));
    if answers
        .iter()
        .any(|(_, answer)| matches!(answer, Ok(Progress::Unknown(_))))
    {
        return Err(Error::UnknownNode(problem));
    }
    Err(Error::Nodes {
        problem,
        remedy: "fix the problems that these nodes report above, and run the command again",
    })
}
