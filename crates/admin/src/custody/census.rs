//! Finds the nodes for a share or a seal. One endpoint could lie about the members, so two different nodes must name them.

use super::status::ask_all;
use crate::error::Error;
use crate::fleet::{self, Answer, Node};
use crate::limits::{AGREEMENT_PAUSE, DISCOVERY_MAX};
use conclave_client::{Client, ClientError, v1};
use futures::future::join_all;
use std::collections::BTreeSet;

const REMEDY: &str = "repeat the command with --endpoint for a member that you trust. If the endpoints disagree, and the \
                      members have not changed, call the security officer";

/// What the configured endpoints say about the members.
pub(super) struct Census {
    /// Each endpoint with the id that it has proved, and the members that it names.
    lists: Vec<(Node, Vec<Node>)>,
    /// The endpoints that named no members.
    silent: Vec<Node>,
}

/// Returns the nodes that may get a share, among the `wanted` ones. The endpoints must agree on them.
pub(super) async fn key_holders(
    client: &Client,
    wanted: impl Fn(&Node) -> bool,
) -> Result<Vec<Node>, Error> {
    if let Ok(nodes) = Census::take(client).await?.key_holders(&wanted) {
        return Ok(nodes);
    }
    // The members may have changed just now.
    tokio::time::sleep(AGREEMENT_PAUSE).await;
    Census::take(client).await?.key_holders(&wanted)
}

/// Asks the voters that take shares for their status, or only the `chosen` one. The lowest id comes first.
pub(super) async fn ask_voters(
    client: &Client,
    chosen: Option<u64>,
) -> Result<Vec<Answer<v1::CustodyStatus>>, Error> {
    let mut voters = key_holders(client, |node| node.votes).await?;
    voters.retain(|node| chosen.is_none_or(|id| id == node.id));
    voters.sort_by_key(|node| node.id);
    Ok(ask_all(client, voters).await)
}

/// The error if the voter that should collect the shares of all custodians cannot do so.
pub(super) fn no_such_voter() -> Error {
    Error::NothingDone {
        problem: "the node does not answer, is not a voter, or is a tiebreaker".to_owned(),
        remedy: "agree with the other custodians on another --node",
    }
}

/// Asks an endpoint for its id and for the members. The id counts only if the node's certificate proves it. So one node behind two addresses is not two witnesses.
async fn ask(client: &Client, endpoint: Node) -> Result<(Node, Vec<Node>), ClientError> {
    let status = v1::CustodyStatusRequest {};
    let id = endpoint
        .client(client)?
        .custody_status(status)
        .await?
        .node_id;
    let proved = client.member(id, &endpoint.address)?;
    let answer = proved.members(v1::MembersRequest::default()).await?;
    Ok((Node { id, ..endpoint }, fleet::running(&answer.members)))
}

impl Census {
    pub(super) async fn take(client: &Client) -> Result<Self, Error> {
        let quick = &client.with_deadline(client.deadline().min(DISCOVERY_MAX));
        let mut seen = BTreeSet::new();
        let endpoints = client
            .endpoints()
            .filter(|address| seen.insert(*address))
            .map(Node::unknown);
        let answers = join_all(
            endpoints.map(async |endpoint| (endpoint.clone(), ask(quick, endpoint).await)),
        )
        .await;
        let (mut lists, mut silent) = (Vec::new(), Vec::new());
        if let Some(error) = answers
            .iter()
            .map(|(_, answer)| answer.as_ref().err())
            .collect::<Option<Vec<_>>>()
            .and_then(|mut errors| errors.pop())
        {
            return Err(Error::Nodes {
                problem: format!("no node answered: {error}"),
                remedy: "check the addresses, that the nodes run, and that --ca, --cert and --cert-key belong to this cluster. Custody \
                         commands need each node's own address, and not that of a load balancer. After a move, run `conclave renew --endpoint …`",
            });
        }
        for (endpoint, answer) in answers {
            match answer {
                Ok(list) if !list.1.is_empty() => lists.push(list),
                Ok(_) | Err(_) => silent.push(endpoint),
            }
        }
        Ok(Self { lists, silent })
    }

    /// Returns whether two different nodes have named the members. A user who names only one endpoint trusts it.
    fn has_witnesses(&self) -> bool {
        let ids: BTreeSet<_> = self.lists.iter().map(|(endpoint, _)| endpoint.id).collect();
        ids.len() >= (self.lists.len() + self.silent.len()).min(2)
    }

    /// Returns the nodes that any endpoint names. Without enough witnesses, also the silent endpoints.
    pub(super) fn everyone(&self) -> Vec<Node> {
        let named = self.lists.iter().flat_map(|(_, nodes)| nodes);
        let silent = self.silent.iter().filter(|_| !self.has_witnesses());
        let mut all: Vec<Node> = Vec::new();
        for node in named.chain(silent).map(|node| self.at_its_endpoint(node)) {
            let is_same =
                |other: &Node| other.address == node.address && [0, other.id].contains(&node.id);
            if !all.iter().any(is_same) {
                all.push(node);
            }
        }
        all
    }

    /// Fails if [`Self::everyone`] may have missed a node.
    pub(super) fn check_complete(&self) -> Result<(), Error> {
        if self.has_witnesses() {
            return Ok(());
        }
        Err(Error::Nodes {
            problem: "too few endpoints named the members, so the command may have missed a node"
                .to_owned(),
            remedy: REMEDY,
        })
    }

    /// Returns the nodes on which all lists agree. Compares ids, because each node reports the addresses of its own configuration.
    fn key_holders(&self, wanted: impl Fn(&Node) -> bool) -> Result<Vec<Node>, Error> {
        let refuse = |problem| {
            Err(Error::NothingDone {
                problem,
                remedy: REMEDY,
            })
        };
        let Some((first, nodes)) = self.lists.first().filter(|_| self.has_witnesses()) else {
            let silent = self
                .silent
                .iter()
                .map(|endpoint| format!("; {} does not", endpoint.address));
            return refuse(format!(
                "too few endpoints say which nodes take shares{}",
                silent.collect::<String>()
            ));
        };
        // A node without an id would not have to prove anything.
        let takes_shares = |node: &&Node| node.id != 0 && !node.is_tiebreaker && wanted(node);
        let ids = |nodes: &[Node]| {
            nodes
                .iter()
                .filter(takes_shares)
                .map(|node| node.id)
                .collect::<Vec<_>>()
        };
        let first = &first.address;
        if let Some((other, _)) = self
            .lists
            .iter()
            .find(|(_, others)| ids(others) != ids(nodes))
        {
            return refuse(format!(
                "{first} and {} disagree about which nodes take shares",
                other.address
            ));
        }
        if ids(nodes).is_empty() {
            return refuse(format!("{first} names no node that takes shares"));
        }
        Ok(nodes
            .iter()
            .filter(takes_shares)
            .map(|node| self.at_its_endpoint(node))
            .collect())
    }

    /// Gives the node the address at which it has answered. That address is better than one that another node reports.
    fn at_its_endpoint(&self, node: &Node) -> Node {
        let mut endpoints = self.lists.iter().map(|(endpoint, _)| endpoint);
        let address = endpoints
            .find(|endpoint| endpoint.id == node.id)
            .unwrap_or(node)
            .address
            .clone();
        Node {
            address,
            ..node.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64) -> Node {
        let member = v1::Member {
            node_id: id,
            name: format!("a:{id}"),
            api_address: format!("a:{id}"),
            joined: true,
            voter: true,
            tiebreaker: id == 3,
            ..v1::Member::default()
        };
        fleet::running(&[member]).remove(0)
    }

    /// Each endpoint is a node with the members that it names. Without members, it is silent.
    fn census(endpoints: [(u64, &[Node]); 2]) -> Census {
        let (lists, silent): (Vec<_>, Vec<_>) =
            endpoints.into_iter().partition(|list| !list.1.is_empty());
        Census {
            lists: lists
                .iter()
                .map(|list| (member(list.0), list.1.to_vec()))
                .collect(),
            silent: silent
                .iter()
                .map(|list| Node::unknown(&member(list.0).address))
                .collect(),
        }
    }

    #[test]
    fn no_single_endpoint_chooses_who_gets_a_share() {
        let truth = [0, 1, 3].map(member);
        let with_a_typo = [Node {
            address: "typo:1".to_owned(),
            ..member(1)
        }];
        for other in [&truth[..], &with_a_typo] {
            assert_eq!(
                census([(3, other), (1, &truth)])
                    .key_holders(|_| true)
                    .unwrap(),
                [member(1)]
            );
        }
        let posing = Node {
            is_tiebreaker: false,
            ..member(3)
        };
        let lies = [
            vec![member(1), posing.clone()],
            vec![posing],
            vec![member(1), member(9)],
            vec![member(9)],
        ];
        for lie in &lies {
            for (endpoints, text) in [
                ([(1, &truth[..]), (3, lie)], "a:1 and a:3 disagree"),
                ([(3, lie), (1, &truth)], "a:3 and a:1 disagree"),
                (
                    [(3, lie), (1, &[])],
                    "too few endpoints say which nodes take shares; a:1 does not",
                ),
                ([(3, lie), (3, lie)], "too few endpoints"),
            ] {
                let error = census(endpoints)
                    .key_holders(|_| true)
                    .unwrap_err()
                    .to_string();
                assert!(error.contains(text), "{error}");
            }
        }
    }

    #[test]
    fn no_single_endpoint_says_who_votes() {
        let truth = [1, 2].map(member);
        let lie = [
            member(1),
            Node {
                votes: false,
                ..member(2)
            },
        ];
        let census = census([(1, &lie), (2, &truth)]);
        let error = census.key_holders(|node| node.votes).unwrap_err();
        assert!(
            error.to_string().contains("a:1 and a:2 disagree"),
            "{error}"
        );
    }

    #[test]
    fn no_endpoint_hides_a_node_from_a_seal() {
        let (lie, truth) = ([member(9)], [1, 2].map(member));
        assert_eq!(census([(1, &truth), (2, &truth)]).everyone(), truth);
        assert_eq!(census([(1, &truth), (2, &[])]).everyone(), truth);
        let contradicted = census([(9, &lie), (1, &truth)]);
        assert_eq!(contradicted.everyone(), [9, 1, 2].map(member));
        assert!(contradicted.check_complete().is_ok());
        let alone = census([(9, &lie), (1, &[])]);
        assert_eq!(alone.everyone(), [member(9), Node::unknown("a:1")]);
        assert!(alone.check_complete().is_err());
    }
}
