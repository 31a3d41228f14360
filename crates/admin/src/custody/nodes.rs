//! Seals nodes, and makes sealed nodes forget the shares that they have.

use super::census::Census;
use super::status::NOTHING_SAID;
use crate::context::Context;
use crate::error::Error;
use crate::fleet::{self, Answer, Node};
use conclave_client::{Client, ClientError, v1};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The nodes to seal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    All,
    Node(u64),
    /// The only endpoint of the profile.
    Endpoint,
}

/// What each node has answered. Show the answers, and then call [`Self::judge`].
pub struct Answers {
    pub nodes: Vec<Answer<v1::CustodyStatus>>,
    /// After a seal: for how many seconds each region may still serve.
    pub leased_regions: BTreeMap<String, u64>,
    /// An error if a node may be missing.
    complete: Result<(), Error>,
}

impl Answers {
    /// Fails if a node has failed, or may have been missed.
    pub fn judge(self) -> Result<(), Error> {
        fleet::everyone_answered(&self.nodes).and(self.complete)
    }
}

/// Makes every sealed node forget the shares given so far.
pub async fn cancel(context: Context<'_>) -> Result<Answers, Error> {
    let client = context.custody_client()?;
    let (nodes, complete) = choose(Target::All, &client).await?;
    Ok(Answers {
        nodes: fleet::ask_each(&client, nodes, forget).await,
        leased_regions: BTreeMap::new(),
        complete,
    })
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

/// Seals the nodes. The `reason` goes into the audit log.
pub async fn seal(context: Context<'_>, target: Target, reason: &str) -> Result<Answers, Error> {
    let client = context.custody_client()?;
    let (nodes, complete) = choose(target, &client).await?;
    let leased = &Mutex::new(BTreeMap::new());
    let ask = |node: Client| async move {
        let request = v1::SealRequest {
            request_id: Vec::new(),
            reason: reason.to_owned(),
        };
        let sealed = node.seal(request).await?;
        leased.lock().extend(sealed.leased_regions);
        sealed.status.ok_or(NOTHING_SAID)
    };
    let nodes = fleet::ask_each(&client, nodes, ask).await;
    let leased_regions = leased.lock().clone();
    Ok(Answers {
        nodes,
        leased_regions,
        complete,
    })
}

/// Returns the nodes, and the error to report afterwards if a node may be missing.
async fn choose(target: Target, client: &Client) -> Result<(Vec<Node>, Result<(), Error>), Error> {
    if target == Target::All {
        let census = Census::take(client).await?;
        return Ok((census.everyone(), census.check_complete()));
    }
    let Target::Node(id) = target else {
        let mut given = client.endpoints();
        return match (given.next(), given.next()) {
            (Some(address), None) => Ok((vec![Node::unknown(address)], Ok(()))),
            _ => Err(Error::Usage {
                problem: "you did not say which node to seal".to_owned(),
                remedy: "add --node ID or --all; `conclave cluster members` shows the ids",
            }),
        };
    };
    let mut nodes = Census::take(client).await?.everyone();
    nodes.retain(|node| node.id == id);
    if nodes.is_empty() {
        return Err(Error::Usage {
            problem: format!("there is no node {id}, or no node returned the list of members"),
            remedy: "see `conclave cluster members`",
        });
    }
    Ok((nodes, Ok(())))
}
