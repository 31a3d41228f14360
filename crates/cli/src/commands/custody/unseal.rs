//! `conclave custody unseal`.

use super::sender::SendArgs;
use crate::error::CliError;
use crate::fleet::Answer;
use crate::parse::interval;
use crate::session::Session;
use crate::show::Json as _;
use clap::Args;
use conclave_admin::custody::unseal::{Progress, UnsealOptions, judge, unseal};
use serde_json::{Value, json};
use std::time::Duration;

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

pub(crate) async fn run(args: &UnsealArgs, session: &Session) -> Result<(), CliError> {
    let options = UnsealOptions {
        send: args.share.options(),
        nodes: args.node.clone(),
        wait: args.wait,
    };
    let answers = unseal(session.context(), &options).await?;
    session.output.print(|| text(&answers), || json(&answers))?;
    judge(&answers)
}

fn text(answers: &[Answer<Progress>]) -> String {
    let line = |(node, answer): &Answer<Progress>| match answer {
        Ok(progress) => format!("{}: {progress}", node.name),
        Err(error) => format!("{}: not done: {error}", node.name),
    };
    answers.iter().map(line).collect::<Vec<_>>().join("\n")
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
                let mut shown = status.json();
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet::Node;
    use conclave_admin::custody::share::Mismatch;
    use conclave_client::ClientError;
    use conclave_client::v1::{self, SealState, UnsealAttempt};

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
