//! One visit of the authority to all nodes: it learns what they have, admits the requests that wait there, and brings them up to date.

mod delivery;

use super::register;
use crate::limits::STATUS_MAX;
use crate::{Context, Error, fleet};
use conclave_client::v1::{self, InspectCertificatesRequest};
use conclave_client::{Client, ClientError};
use conclave_core::{NodeId, TimeMs};
use conclave_env::RemoteIdentity;
use conclave_pki::{Authority, Certificate, Ledger, Node};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const UNMANAGED: &str = "it takes no files from the authority: set `managed = true` under [tls] in its node.toml, and run `conclave cluster reload`";
const STRANGER: &str = "it trusts an authority that this directory does not know: use the newest copy of the directory, or take the other authority out of tls.ca";

#[derive(Default)]
pub struct Visit {
    answers: BTreeMap<NodeId, Result<Answer, String>>,
    /// The members that are being replaced or removed. They need not answer.
    leaving: BTreeSet<NodeId>,
}

struct Answer {
    client: Client,
    address: String,
    has: v1::NodeCertificates,
    /// For a node without a certificate: whether its own request was admitted.
    is_admitted: bool,
}

impl Visit {
    /// Asks all nodes, and adds what they know to the ledger. A node that does not answer is no error yet.
    pub async fn begin(authority: &mut Authority, context: Context<'_>) -> Result<Self, Error> {
        Self::begin_at(authority, Vec::new(), context).await
    }

    /// Like [`Self::begin`], with further addresses to try.
    pub(crate) async fn begin_at(
        authority: &mut Authority,
        elsewhere: Vec<(NodeId, String)>,
        context: Context<'_>,
    ) -> Result<Self, Error> {
        let (nowhere, network) = (
            "nowhere.invalid:1".to_owned(),
            Arc::new(authority.network()?),
        );
        let client = fleet::connect(vec![nowhere], network, context.deadline_or(STATUS_MAX))?;
        let (ledger, mut visit) = (&mut authority.ledger, Self::default());
        let address = |node: &Node| (node.id, node.addresses.api.clone());
        let known: Vec<_> = ledger.nodes.iter().map(address).collect();
        visit.ask(&client, known.clone()).await;
        visit.ask(&client, elsewhere).await;
        let inspected = visit.inspected().into_iter();
        let mut members: Vec<_> = inspected.flat_map(|has| has.members.clone()).collect();
        if visit.reached().is_empty() {
            let mut unknown = context.profile.endpoints();
            unknown.retain(|endpoint| known.iter().all(|(_, address)| address != endpoint));
            let ask = async |endpoint: &String| inspect(&client.node(endpoint)?).await;
            let answers = join_all(unknown.iter().map(ask)).await;
            members.extend(answers.into_iter().flatten().flat_map(|has| has.members));
        }
        let joined = members.iter().filter(|member| member.joined);
        let new = joined.map(|member| (NodeId(member.node_id), member.api_address.clone()));
        let new = new.filter(|node| !known.contains(node)).collect();
        visit.ask(&client, new).await;
        visit.leaving = register::leaving(&visit.inspected());
        register::learn(ledger, &visit.inspected());
        visit.learn_members(ledger, &members, context.clock.now());
        visit.learn_certificates(ledger);
        Ok(visit)
    }

    /// Returns the nodes that have answered, and have refused nothing.
    pub fn reached(&self) -> BTreeSet<NodeId> {
        self.answered().map(|(id, _)| id).collect()
    }

    /// Returns `NAME: why` for each other node.
    pub fn failures(&self, ledger: &Ledger) -> Vec<String> {
        let failure = |node: &Node| {
            let why = match self.answers.get(&node.id)? {
                Ok(answer) => answer.obstacle(ledger)?,
                Err(_) if self.leaving.contains(&node.id) => return None,
                Err(why) => why.as_str(),
            };
            Some(format!("{}: {why}", node.name))
        };
        ledger.nodes.iter().filter_map(failure).collect()
    }

    pub(crate) fn check_all_reached(&self, ledger: &Ledger) -> Result<(), Error> {
        if ledger.nodes.is_empty() {
            return Err(Error::Nodes {
                problem: "the authority knows no node, so none has its newest files".to_owned(),
                remedy: "when a node runs, for example after a restore, run `conclave authority admit --endpoint HOST:PORT`",
            });
        }
        let failures = self.failures(ledger).join("\n  ");
        if failures.is_empty() {
            return Ok(());
        }
        Err(Error::Nodes {
            problem: format!("not all nodes have the authority's newest files\n  {failures}"),
            remedy: "mend this, and run `conclave authority admit`, which brings all nodes up to date. If a restore replaces \
                     these nodes, go on with it. For a node that runs \
                     but refuses the authority, copy ca.pem, crl.pem and nodes/NAME.pem (as cert.pem) from the authority's directory into the \
                     folder tls of its data directory",
        })
    }

    /// Returns what the nodes have answered.
    pub(super) fn inspected(&self) -> Vec<&v1::NodeCertificates> {
        self.answered().map(|(_, answer)| &answer.has).collect()
    }

    /// Returns the certificates with which principals have connected.
    pub(super) fn seen(&self) -> BTreeSet<Certificate> {
        let all = self.inspected().into_iter();
        (all.flat_map(|has| Certificate::parse_all(&has.seen))).collect()
    }

    pub(super) fn custodians(&self) -> BTreeSet<String> {
        let all = self.inspected().into_iter();
        all.flat_map(|has| has.custodians.clone()).collect()
    }

    fn answered(&self) -> impl Iterator<Item = (NodeId, &Answer)> {
        let all = self.answers.iter();
        all.filter_map(|(id, answer)| Some((*id, answer.as_ref().ok()?)))
    }

    /// Asks those of the nodes that have not answered yet, each at the given address.
    async fn ask(&mut self, client: &Client, nodes: Vec<(NodeId, String)>) {
        let (reached, mut nodes) = (self.reached(), BTreeSet::from_iter(nodes));
        nodes.retain(|(id, _)| !reached.contains(id));
        let ask = async |(id, address): (NodeId, String)| {
            let answer = async {
                let client = client.member(id.0, &address)?;
                Ok(Answer {
                    has: inspect(&client).await?,
                    client,
                    address,
                    is_admitted: false,
                })
            };
            (id, answer.await.map_err(|error| explain(&error)))
        };
        for (id, answer) in join_all(nodes.into_iter().map(ask)).await {
            if answer.is_ok() || !self.answers.contains_key(&id) {
                self.answers.insert(id, answer);
            }
        }
    }

    /// Adds new members and their addresses to the ledger, and takes out the nodes that have left.
    fn learn_members(&self, ledger: &mut Ledger, members: &[v1::Member], now: TimeMs) {
        for member in members.iter().filter(|member| member.joined) {
            let node = fleet::for_ledger(member);
            let is_there = self.answered().any(|(id, answer)| {
                (id, &answer.address) == (node.id, &node.addresses.api)
                    && answer.has.members.contains(member)
            });
            match ledger.nodes.iter_mut().find(|known| known.id == node.id) {
                Some(known) if is_there => known.addresses = node.addresses,
                None if node.addresses.is_well_formed() => ledger.nodes.push(node),
                Some(_) | None => {}
            }
        }
        let is_gone = |id: NodeId| {
            !members.is_empty()
                && members.iter().all(|member| member.node_id != id.0)
                && !self.reached().contains(&id)
        };
        let mut invited = ledger.open_invitations();
        invited.retain(|(_, until)| now <= *until);
        let latest = ledger.latest().into_iter();
        let revoked = latest.filter_map(|(who, issued)| ledger.is_revoked(issued).then_some(who));
        let revoked: Vec<_> = revoked.collect();
        ledger.nodes.retain(|node| {
            let who = RemoteIdentity::Node(node.id);
            invited.iter().any(|(invitee, _)| *invitee == who)
                || !(is_gone(node.id) || revoked.contains(&who))
        });
    }

    /// Adds to the ledger what is revoked, which invitations are closed, and which certificates are in use.
    fn learn_certificates(&self, ledger: &mut Ledger) {
        for (id, Answer { has, .. }) in self.answered() {
            for list in &has.revocation_lists {
                ledger.absorb(list);
            }
            for closed in &has.closed_invitations {
                ledger.absorb_closed(&closed.id, &closed.request_digest);
            }
            let (who, own) = (
                RemoteIdentity::Node(id),
                Certificate::parse(&has.certificate),
            );
            let Some(own) = own.filter(|own| own.identity().as_ref() == Some(&who)) else {
                continue;
            };
            if ledger.note_in_use(&own) {
                ledger.prefer_key_of(&own);
            } else if ledger.latest().iter().all(|(owner, _)| *owner != who) {
                // Only a node of which we know nothing may tell us its key.
                ledger.adopt(&own);
            }
        }
        for certificate in self.seen() {
            ledger.note_in_use(&certificate);
        }
    }
}

impl Answer {
    /// Returns why the node cannot take the authority's files.
    fn obstacle(&self, ledger: &Ledger) -> Option<&'static str> {
        if !self.has.managed {
            return Some(UNMANAGED);
        }
        let theirs = Certificate::parse_all(&self.has.authorities);
        (theirs.iter().any(|authority| !ledger.knows(authority))).then_some(STRANGER)
    }
}

async fn inspect(node: &Client) -> Result<v1::NodeCertificates, ClientError> {
    let request = InspectCertificatesRequest {};
    node.inspect_certificates(request).await
}

fn explain(error: &ClientError) -> String {
    if error.code() == Some(tonic::Code::Unimplemented) {
        return "it runs a version without `conclave authority`: upgrade it".to_owned();
    }
    let call = error.call();
    call.map_or_else(|| error.to_string(), |call| call.message.clone())
}
