//! `conclave custody status`, `cancel` and `seal`: node by node.

use super::census::Census;
use super::progress;
use crate::error::CliError;
use crate::fleet::{self, Answer, Node, everyone_answered};
use crate::limits::STATUS_MAX;
use crate::session::Session;
use crate::{show, table};
use clap::Args;
use conclave_client::{Client, ClientError, v1};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const SEAL_HELP: &str = "\
Examples:
  conclave custody seal --node 2
  conclave custody seal --all --reason 'drill'

A sealed node replicates and votes, but uses no key until custodians unseal it.";

#[derive(Debug, Args)]
#[command(after_help = SEAL_HELP)]
pub(crate) struct SealArgs {
    /// The node with this id [default: the one endpoint that was given]
    #[arg(long, value_name = "ID", conflicts_with = "all")]
    node: Option<u64>,
    /// Every node
    #[arg(long)]
    all: bool,
    /// The reason, for the audit log and for people who ask later
    #[arg(long, value_name = "TEXT", default_value = "")]
    reason: String,
}

pub(crate) async fn status(session: &Session) -> Result<(), CliError> {
    let client = session.client()?;
    let nodes = fleet::discover(&client).await;
    let answers = ask_all(&client, nodes).await;
    show(&answers, session)?;
    let mut statuses = answers.iter().filter_map(|(_, it)| it.as_ref().ok());
    if statuses.any(|it| it.generation > 0 && !it.requires_signatures) && !session.output.is_json()
    {
        session.output.warning(super::NOT_REQUIRED);
    }
    fleet::someone_answered(&answers)
}

pub(super) async fn ask_all(client: &Client, nodes: Vec<Node>) -> Vec<Answer<v1::CustodyStatus>> {
    let ask = |node: Client| async move { node.custody_status(v1::CustodyStatusRequest {}).await };
    fleet::ask_each(
        &client.with_deadline(client.deadline().min(STATUS_MAX)),
        nodes,
        ask,
    )
    .await
}

/// Forgets the shares given so far, on every sealed node.
pub(crate) async fn cancel(session: &Session) -> Result<(), CliError> {
    let client = session.custody_client()?;
    let census = Census::take(&client).await?;
    let answers = fleet::ask_each(&client, census.everyone(), forget).await;
    show(&answers, session)?;
    everyone_answered(&answers).and(census.check_complete())
}

async fn forget(node: Client) -> Result<v1::CustodyStatus, ClientError> {
    let before = node.custody_status(v1::CustodyStatusRequest {}).await?;
    let Some(attempt) = &before.attempt else {
        return Ok(before);
    };
    let attempt_id = attempt.attempt_id.clone();
    let request = v1::CancelRequest {
        request_id: Vec::new(),
        attempt_id,
    };
    node.cancel_unseal(request)
        .await?
        .status
        .ok_or(NOTHING_SAID)
}

pub(crate) async fn seal(args: SealArgs, session: &Session) -> Result<(), CliError> {
    let client = session.custody_client()?;
    let (nodes, complete) = choose(&args, &client).await?;
    let (reason, leased) = (&args.reason, &Mutex::new(BTreeMap::new()));
    let ask = |node: Client| async move {
        let request = v1::SealRequest {
            request_id: Vec::new(),
            reason: reason.clone(),
        };
        let sealed = node.seal(request).await?;
        leased.lock().extend(sealed.leased_regions);
        sealed.status.ok_or(NOTHING_SAID)
    };
    let answers = fleet::ask_each(&client, nodes, ask).await;
    show(&answers, session)?;
    for (region, seconds) in leased.lock().iter().filter(|_| args.all) {
        session.output.warning(&format!(
            "region {region} stops as soon as it finds home sealed. If it is cut off, it serves for up to {seconds} s more: check \
             `conclave region status` there, or seal it too"
        ));
    }
    everyone_answered(&answers).and(complete)
}

pub(super) const NOTHING_SAID: ClientError = ClientError::BadAnswer {
    what: "it does not say whether the node is sealed",
};

/// The nodes to seal, and the error to report afterwards if a node may be missing.
async fn choose(
    args: &SealArgs,
    client: &Client,
) -> Result<(Vec<Node>, Result<(), CliError>), CliError> {
    if args.all {
        let census = Census::take(client).await?;
        return Ok((census.everyone(), census.check_complete()));
    }
    let Some(id) = args.node else {
        let mut given = client.endpoints();
        return match (given.next(), given.next()) {
            (Some(address), None) => Ok((vec![Node::unknown(address)], Ok(()))),
            _ => Err(CliError::Usage {
                problem: "you did not say which node to seal".to_owned(),
                remedy: "add --node ID or --all; `conclave cluster members` shows the ids",
            }),
        };
    };
    let mut nodes = Census::take(client).await?.everyone();
    nodes.retain(|node| node.id == id);
    if nodes.is_empty() {
        return Err(CliError::Usage {
            problem: format!("there is no node {id}, or no node returned the list of members"),
            remedy: "see `conclave cluster members`",
        });
    }
    Ok((nodes, Ok(())))
}

fn show(answers: &[Answer<v1::CustodyStatus>], session: &Session) -> Result<(), CliError> {
    session.output.print(|| text(answers), || json(answers))
}

fn text(answers: &[Answer<v1::CustodyStatus>]) -> String {
    let row = |(node, answer): &Answer<v1::CustodyStatus>| match answer {
        Ok(status) => {
            let sealed = status.state() == v1::SealState::Sealed || status.needs_new_shares;
            let shares = if sealed {
                attempt_text(status)
            } else {
                "-".to_owned()
            };
            vec![
                node.name.clone(),
                show::seal(status.state),
                shares,
                if status.needs_new_shares {
                    "needs the shares of the new root key".to_owned()
                } else {
                    status.seal_reason.clone()
                },
            ]
        }
        Err(error) => {
            let what = fleet::without_answer(error);
            let texts = [&node.name, what, "-", &error.to_string()];
            texts.map(str::to_owned).to_vec()
        }
    };
    let rows: Vec<_> = answers.iter().map(row).collect();
    let nodes = table::render(&["NODE", "SEAL", "SHARES", "WHY"], &rows);
    let custody = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().ok());
    let custody = custody
        .max_by_key(|status| progress::rank(status))
        .map(custody_text);
    format!("{nodes}\n\n{}", custody.unwrap_or_default())
        .trim_end()
        .to_owned()
}

pub(super) fn custody_text(status: &v1::CustodyStatus) -> String {
    let parts = [custodians_text(status), joined_text(status)]
        .into_iter()
        .chain(progress::texts(status));
    parts
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join("\n\n")
}

fn custodians_text(status: &v1::CustodyStatus) -> String {
    if status.custodians.is_empty() {
        return String::new();
    }
    let (threshold, count) = (status.threshold, status.custodians.len());
    let generation = status.generation;
    let text = format!(
        "custodians: {} ({threshold} of {count} unseal; generation {generation}, set {})",
        names(&status.custodians),
        hex::encode(&status.set_id)
    );
    match missing(status) {
        Some(missing) => format!(
            "{text}\nstill to confirm, before any key can be created: {missing} (each runs `conclave custody confirm`)"
        ),
        None => text,
    }
}

/// The principals who have joined, as long as there can be another ceremony.
fn joined_text(status: &v1::CustodyStatus) -> String {
    if status.joined.is_empty() {
        return String::new();
    }
    let joined = status.joined.iter().map(|one| {
        format!(
            "\n  {}: {}",
            one.name,
            super::identity::shown(&one.recipient)
        )
    });
    format!(
        "joined, so that a ceremony can name them:{}",
        joined.collect::<String>()
    )
}

pub(super) fn names<'a>(custodians: impl IntoIterator<Item = &'a v1::Custodian>) -> String {
    let names = custodians.into_iter().map(|one| one.name.as_str());
    names.collect::<Vec<_>>().join(", ")
}

/// Custodians who have not confirmed their shares yet, if there are any.
pub(super) fn missing(status: &v1::CustodyStatus) -> Option<String> {
    let missing = names(status.custodians.iter().filter(|one| !one.confirmed));
    (!missing.is_empty()).then_some(missing)
}

/// How far an unseal is, `2 of 3 (alice, bob)`.
pub(super) fn attempt_text(status: &v1::CustodyStatus) -> String {
    let names = status
        .attempt
        .as_ref()
        .map_or(&[][..], |attempt| &attempt.submitted_by);
    let count = format!("{} of {}", names.len(), status.threshold);
    if names.is_empty() {
        count
    } else {
        format!("{count} ({})", names.join(", "))
    }
}

pub(crate) fn status_json(status: &v1::CustodyStatus) -> Value {
    let attempt = status.attempt.as_ref();
    let custodians = status.custodians.iter().map(|custodian| {
        json!({
            "name": custodian.name,
            "recipient": custodian.recipient,
            "confirmed": custodian.confirmed,
            "proved_at": show::time(custodian.proved_at.as_ref()),
            "lost": custodian.lost,
        })
    });
    let joined = status
        .joined
        .iter()
        .map(|one| json!({ "name": one.name, "recipient": one.recipient }));
    let mut shown = json!({
        "node_id": status.node_id,
        "state": show::seal(status.state),
        "seal_reason": status.seal_reason,
        "threshold": status.threshold,
        "requires_signatures": status.requires_signatures,
        "generation": status.generation,
        "set_id": hex::encode(&status.set_id),
        "cluster_id": hex::encode(&status.cluster_id),
        "custodians": custodians.collect::<Vec<_>>(),
        "joined": joined.collect::<Vec<_>>(),
        "submitted_by": attempt.map(|attempt| attempt.submitted_by.clone()).unwrap_or_default(),
        "attempt_id": attempt.map(|attempt| hex::encode(&attempt.attempt_id)),
        "attempt_expires_at": attempt.map(|attempt| show::time(attempt.expires_at.as_ref())),
    });
    progress::add_json(status, &mut shown);
    shown
}

fn json(answers: &[Answer<v1::CustodyStatus>]) -> Value {
    let nodes = answers.iter().map(|(node, answer)| {
        let mut shown = match answer {
            Ok(status) => status_json(status),
            Err(error) => json!({ "error": error.to_string(), "reason": error.reason() }),
        };
        shown["node"] = json!(node.name);
        shown
    });
    json!({ "nodes": nodes.collect::<Vec<_>>() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seals_are_a_table() {
        let node = |id| Node {
            id,
            name: format!("node{id}"),
            ..Node::unknown("")
        };
        let custodian = |name: &str, confirmed| v1::Custodian {
            name: name.into(),
            recipient: format!("age1{name}"),
            confirmed,
            ..v1::Custodian::default()
        };
        let status = v1::CustodyStatus {
            state: v1::SealState::Sealed.into(),
            threshold: 2,
            generation: 1,
            set_id: vec![0xcd; 2],
            custodians: vec![custodian("alice", true), custodian("bob", false)],
            joined: vec![custodian("alice", false), custodian("eve", false)],
            seal_reason: "start".into(),
            ..v1::CustodyStatus::default()
        };
        let answers = [(node(1), Ok(status)), (node(2), Err(NOTHING_SAID))];
        assert_eq!(
            text(&answers),
            "NODE   SEAL         SHARES  WHY\n\
             node1  sealed       0 of 2  start\n\
             node2  unreachable  -       the node's answer makes no sense: it does not say whether \
             the node is sealed\n\n\
             custodians: alice, bob (2 of 2 unseal; generation 1, set cdcd)\n\
             still to confirm, before any key can be created: bob (each runs `conclave custody \
             confirm`)\n\n\
             joined, so that a ceremony can name them:\n  alice: age1alice\n  eve: age1eve"
        );
        assert!(everyone_answered(&answers).is_err());
    }
}
