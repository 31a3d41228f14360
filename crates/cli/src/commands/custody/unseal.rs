//! `conclave custody unseal`.

use super::sender::{Seen, SendArgs, Sender};
use super::share::Mismatch;
use crate::error::CliError;
use crate::fleet::{Answer, Node};
use crate::limits::DISCOVERY_MAX;
use crate::parse::interval;
use crate::session::Session;
use crate::waiting::Waiting;
use clap::Args;
use conclave_client::{ClientError, v1};
use futures::future::join_all;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::sync::Mutex;

const HELP: &str = "\
Examples:
  conclave custody unseal
  conclave custody unseal --share share.age --identity identity.txt
  conclave custody unseal --trust-node 5f0c-9a41-d2b3-4e6f-8a7b-1c2d

Your share goes to every sealed node that you know, so each custodian does this once for the whole
cluster. When enough custodians have done this within ten minutes, the nodes are unsealed. The
command shows a new node with the fingerprint of its key, and asks you (manual: Custodians).

A node that an attacker controls can claim to be sealed. So if you know which nodes were restarted,
name them. Take each id from the log of the restarted node, because a hostile node can lie about ids
and names.";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct UnsealArgs {
    #[command(flatten)]
    share: SendArgs,
    /// The id of a node that gets the share; repeat it for several [default: every sealed node]
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    node: Vec<u64>,
    /// Go on for this long, until all members have joined and are unsealed: 30s, 10m, 8h
    #[arg(long, value_name = "TIME", value_parser = interval, conflicts_with = "node")]
    wait: Option<Duration>,
}

#[derive(Debug)]
pub(super) enum Progress {
    UnsealedAlready,
    Keyless,
    /// The share does not fit the node, and was not sent.
    NotSent(Mismatch),
    /// The custodian does not know the node, so the share was not sent.
    Unknown(CliError),
    /// The share counts.
    Counted(Box<v1::CustodyStatus>),
}

pub(crate) async fn run(args: &UnsealArgs, session: &Session) -> Result<(), CliError> {
    let mut sender = args.share.open(session).await?;
    if let Some(time) = args.wait {
        let mut waiting = Waiting::new(time, &session.output);
        while let Some(missing) = round(&mut sender).await? {
            waiting.pause(&missing).await?;
        }
    }
    let mut nodes = sender.members().await?;
    if let Some(id) = args
        .node
        .iter()
        .find(|id| nodes.iter().all(|it| it.id != **id))
    {
        return Err(CliError::Usage {
            problem: format!("there is no node {id} that takes shares"),
            remedy: "take the id from the log of the restarted node",
        });
    }
    nodes.retain(|it| args.node.is_empty() || args.node.contains(&it.id));
    let seen = sender.meet(nodes, needs_share).await?;
    let answers = give_all(&sender, seen).await;
    session.output.print(|| text(&answers), || json(&answers))?;
    judge(&answers)
}

/// Gives the share to each member that needs it now. Returns what is missing until all are unsealed.
pub(crate) async fn round(sender: &mut Sender<'_>) -> Result<Option<String>, CliError> {
    let (Ok(late), Ok(nodes)) = (sender.late_members().await, sender.members().await) else {
        return Ok(Some(
            "the nodes to run, and to agree on the members".to_owned(),
        ));
    };
    let seen = sender.meet(nodes, needs_share).await?;
    let mut missing: Vec<_> = late.iter().map(|it| format!("{it} to join")).collect();
    for (node, answer) in give_all(sender, seen).await {
        let why = match answer {
            Ok(Progress::Unknown(why)) => return Err(why),
            Ok(Progress::Keyless | Progress::UnsealedAlready) => continue,
            Ok(Progress::Counted(status)) if is_unsealed(&status) => continue,
            Ok(progress) => describe(&progress),
            Err(error) => error.to_string(),
        };
        missing.push(format!("{} to be unsealed: {why}", node.name));
    }
    Ok((!missing.is_empty()).then(|| missing.join("; ")))
}

pub(super) async fn give_all(
    sender: &Sender<'_>,
    seen: Vec<Answer<Seen>>,
) -> Vec<Answer<Progress>> {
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

pub(super) fn needs_share(status: &v1::CustodyStatus) -> bool {
    status.state() != v1::SealState::Keyless && !is_unsealed(status)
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
        Err(CliError::Client(error)) => return Err(error),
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
    let given = before.attempt.as_ref().map(|it| &it.submitted_by);
    if given.is_some_and(|names| names.contains(&custodian)) {
        return Ok(Progress::Counted(Box::new(before)));
    }
    // A node is sealed for a moment when it moves to a new root key. So the nodes move one after the other.
    let _turn = if before.needs_new_shares {
        Some(turn.lock().await)
    } else {
        None
    };
    let after = recipient.submit(v1::SubmitShareRequest::default()).await?;
    Ok(Progress::Counted(Box::new(after)))
}

/// `None` if the node needs this share.
fn without_sending(sender: &Sender<'_>, status: &v1::CustodyStatus) -> Option<Progress> {
    if status.state() == v1::SealState::Keyless {
        return Some(Progress::Keyless);
    }
    // Also on an unsealed node. Otherwise a custodian would believe that a replaced share works.
    let mismatch = Mismatch::between(&sender.share, status).map(Progress::NotSent);
    mismatch.or_else(|| is_unsealed(status).then_some(Progress::UnsealedAlready))
}

pub(super) fn is_unsealed(status: &v1::CustodyStatus) -> bool {
    status.state() == v1::SealState::Unsealed && !status.needs_new_shares
}

fn text(answers: &[Answer<Progress>]) -> String {
    let line = |(node, answer): &Answer<Progress>| match answer {
        Ok(progress) => format!("{}: {}", node.name, describe(progress)),
        Err(error) => format!("{}: not done: {error}", node.name),
    };
    answers.iter().map(line).collect::<Vec<_>>().join("\n")
}

pub(super) fn describe(progress: &Progress) -> String {
    match progress {
        Progress::Keyless => "takes no shares".to_owned(),
        Progress::UnsealedAlready => "unsealed already".to_owned(),
        Progress::NotSent(mismatch) => {
            format!("not sent: {}: {}", mismatch.problem(), mismatch.remedy())
        }
        Progress::Unknown(why) => format!("not sent: {why}"),
        Progress::Counted(status) if is_unsealed(status) => "unsealed".to_owned(),
        Progress::Counted(status) => super::nodes::attempt_text(status),
    }
}

fn json(answers: &[Answer<Progress>]) -> Value {
    let nodes = answers.iter().map(|(node, answer)| {
        let mut shown = match answer {
            Ok(Progress::Keyless) => json!({ "state": "keyless", "counted": false }),
            Ok(Progress::UnsealedAlready) => json!({ "state": "unsealed", "counted": false }),
            Ok(Progress::NotSent(mismatch)) => {
                json!({ "error": mismatch.problem(), "reason": mismatch.reason() })
            }
            Ok(Progress::Unknown(why)) => {
                json!({ "error": why.to_string(), "reason": why.reason() })
            }
            Ok(Progress::Counted(status)) => {
                let mut shown = super::nodes::status_json(status);
                shown["counted"] = json!(true);
                shown
            }
            Err(error) => json!({ "error": error.to_string(), "reason": error.reason() }),
        };
        shown["node"] = json!(node.name);
        shown
    });
    json!({ "nodes": nodes.collect::<Vec<_>>() })
}

/// Succeeds if every node has the share, or is already unsealed.
fn judge(answers: &[Answer<Progress>]) -> Result<(), CliError> {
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
        .any(|(_, it)| matches!(it, Ok(Progress::Unknown(_))))
    {
        return Err(CliError::UnknownNode(problem));
    }
    Err(CliError::Nodes {
        problem,
        remedy: "fix the problems that these nodes report above, and run the command again",
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_client::v1::{SealState, UnsealAttempt};

    fn answers() -> Vec<Answer<Progress>> {
        let node = |id| Node {
            id,
            name: format!("node{id}"),
            ..Node::unknown("a:1")
        };
        let attempt = UnsealAttempt {
            submitted_by: vec!["alice".into(), "bob".into()],
            ..UnsealAttempt::default()
        };
        let sealed = v1::CustodyStatus {
            state: SealState::Sealed.into(),
            threshold: 3,
            attempt: Some(attempt),
            ..v1::CustodyStatus::default()
        };
        let unsealed = v1::CustodyStatus {
            state: SealState::Unsealed.into(),
            ..v1::CustodyStatus::default()
        };
        let lost = ClientError::EndpointCount { actual: 0 };
        vec![
            (node(1), Ok(Progress::Counted(Box::new(sealed)))),
            (node(2), Ok(Progress::Counted(Box::new(unsealed)))),
            (node(3), Ok(Progress::UnsealedAlready)),
            (node(4), Err(lost)),
            (node(5), Ok(Progress::NotSent(Mismatch::Cluster))),
        ]
    }

    #[test]
    fn progress_is_shown_for_each_node() {
        assert_eq!(
            text(&answers()),
            "node1: 2 of 3 (alice, bob)\n\
             node2: unsealed\n\
             node3: unsealed already\n\
             node4: not done: a client is given 1 to 255 endpoints, not 0\n\
             node5: not sent: the share belongs to another cluster: check the addresses, and which \
             share file you named"
        );
        assert_eq!(json(&answers())["nodes"][0]["submitted_by"][1], "bob");
    }

    #[test]
    fn a_share_that_a_node_lacks_is_a_failure() {
        assert!(judge(&answers()[..3]).is_ok());
        assert!(judge(&answers()[3..]).is_err());
        let error = judge(&answers()).unwrap_err();
        assert_eq!(error.exit_code(), 1);
        let expected = "the share does not count on node4, node5";
        assert_eq!(error.to_string(), expected);
    }
}
