//! `conclave custody status`, `cancel` and `seal`: node by node.

use super::status::custody_text;
use crate::error::CliError;
use crate::fleet::{self, Answer};
use crate::session::Session;
use crate::show::Json as _;
use crate::{show, table};
use clap::Args;
use conclave_admin::custody::nodes::{self, Target};
use conclave_admin::custody::progress::rank;
use conclave_admin::custody::signatures::NOT_REQUIRED;
use conclave_admin::custody::status::{ask_members, attempt_text, statuses};
use conclave_client::v1;
use serde_json::{Value, json};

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
    let answers = ask_members(&session.client()?).await;
    show(&answers, session)?;
    let is_unsigned =
        |status: &v1::CustodyStatus| status.generation > 0 && !status.requires_signatures;
    if statuses(&answers).any(is_unsigned) && !session.output.is_json() {
        session.output.warning(NOT_REQUIRED);
    }
    fleet::someone_answered(&answers)
}

pub(crate) async fn cancel(session: &Session) -> Result<(), CliError> {
    let answers = nodes::cancel(session.context()).await?;
    show(&answers.nodes, session)?;
    answers.judge()
}

pub(crate) async fn seal(args: SealArgs, session: &Session) -> Result<(), CliError> {
    let target = match args.node {
        Some(id) => Target::Node(id),
        None if args.all => Target::All,
        None => Target::Endpoint,
    };
    let answers = nodes::seal(session.context(), target, &args.reason).await?;
    show(&answers.nodes, session)?;
    for (region, seconds) in answers.leased_regions.iter().filter(|_| args.all) {
        session.output.warning(&format!(
            "region {region} stops as soon as it finds home sealed. If it is cut off, it serves for up to {seconds} s more: check \
             `conclave region status` there, or seal it too"
        ));
    }
    answers.judge()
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
    let custody = statuses(answers)
        .max_by_key(|status| rank(status))
        .map(custody_text);
    format!("{nodes}\n\n{}", custody.unwrap_or_default())
        .trim_end()
        .to_owned()
}

fn json(answers: &[Answer<v1::CustodyStatus>]) -> Value {
    let nodes = answers.iter().map(|(node, answer)| {
        let mut shown = match answer {
            Ok(status) => status.json(),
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
    use crate::fleet::{Node, everyone_answered};
    use conclave_client::ClientError;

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
        let what = "it does not say whether the node is sealed";
        let answers = [
            (node(1), Ok(status)),
            (node(2), Err(ClientError::BadAnswer { what })),
        ];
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
