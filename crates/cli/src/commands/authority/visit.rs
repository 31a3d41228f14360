//! One visit of the authority to all nodes: it learns what they have, admits the requests that wait there, and brings them up to date.

use super::register::{self, Registered};
use crate::error::CliError;
use crate::limits::{REGIONS_WAIT, STATUS_MAX};
use crate::session::Session;
use crate::waiting::Waiting;
use conclave_client::{Client, ClientConfig, v1};
use conclave_core::NodeId;
use conclave_core::members::Addresses;
use conclave_env::os::{OsClock, OsEntropy};
use conclave_env::{Clock as _, RemoteIdentity};
use conclave_pki::{Admission, Authority, Certificate, Ledger, Node, fingerprint};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const UNMANAGED: &str = "it takes no files from the authority: set `managed = true` under [tls] in its node.toml, and run `conclave cluster reload`";
const STRANGER: &str = "it trusts an authority that this directory does not know: use the newest copy of the directory, or take the other authority out of tls.ca";

pub(crate) struct Visit {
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
    /// `elsewhere` has further addresses to try.
    pub(crate) async fn begin(
        authority: &mut Authority,
        session: &Session,
        elsewhere: &BTreeMap<NodeId, String>,
    ) -> Result<Self, CliError> {
        let config = ClientConfig::new(
            vec!["nowhere.invalid:1".to_owned()],
            Arc::new(authority.network()?),
            Arc::new(OsEntropy::new()),
        );
        let (client, ledger) = (
            Client::connect(config.with_deadline(session.deadline_or(STATUS_MAX)))?,
            &mut authority.ledger,
        );
        let mut visit = Self {
            answers: BTreeMap::new(),
            leaving: BTreeSet::new(),
        };
        let known = ledger
            .nodes
            .iter()
            .map(|it| (it.id, it.addresses.api.clone()));
        visit.ask(&client, known).await;
        visit.ask(&client, elsewhere.clone().into_iter()).await;
        let mut members: Vec<_> = visit
            .answered()
            .flat_map(|(_, it)| it.has.members.clone())
            .collect();
        if visit.answered().next().is_none() {
            let unknown = session
                .endpoints()
                .into_iter()
                .filter(|it| ledger.nodes.iter().all(|node| node.addresses.api != *it));
            let answers = join_all(unknown.map(async |it| {
                client
                    .node(&it)?
                    .inspect_certificates(v1::InspectCertificatesRequest {})
                    .await
            }))
            .await;
            members.extend(answers.into_iter().flatten().flat_map(|it| it.members));
        }
        let is_new = |it: &&v1::Member| {
            it.joined
                && ledger
                    .nodes
                    .iter()
                    .all(|node| (node.id.0, &node.addresses.api) != (it.node_id, &it.api_address))
        };
        visit
            .ask(
                &client,
                members
                    .iter()
                    .filter(is_new)
                    .map(|it| (NodeId(it.node_id), it.api_address.clone())),
            )
            .await;
        visit.leaving = register::leaving(&visit.inspected());
        register::learn(ledger, &visit.inspected());
        visit.learn_members(ledger, &members);
        visit.learn_certificates(ledger);
        Ok(visit)
    }

    /// What the nodes have answered.
    pub(super) fn inspected(&self) -> Vec<&v1::NodeCertificates> {
        self.answered().map(|(_, it)| &it.has).collect()
    }

    /// The certificates with which principals have connected.
    pub(crate) fn seen(&self) -> BTreeSet<Certificate> {
        self.answered()
            .flat_map(|(_, it)| Certificate::parse_all(&it.has.seen))
            .collect()
    }

    fn leased_regions(&self) -> BTreeSet<String> {
        self.answered()
            .flat_map(|(_, it)| it.has.leased_regions.clone())
            .collect()
    }

    /// Waits until each region has confirmed the last delivery, or has lost its lease.
    pub(crate) async fn wait_for_regions(
        &self,
        ledger: &Ledger,
        session: &Session,
    ) -> Result<(), CliError> {
        if self.leased_regions().is_empty() {
            return Ok(());
        }
        let mut waiting = Waiting::new(session.deadline_or(REGIONS_WAIT), &session.output);
        // A node that was just revoked may no longer hear of the regions. So it counts only if no other node has answered.
        let (known, revoked): (Vec<_>, _) = self
            .answered()
            .partition(|(id, _)| ledger.nodes.iter().any(|it| it.id == *id));
        let asked = if known.is_empty() { revoked } else { known };
        loop {
            let answers = asked.iter().map(async |(_, it)| {
                let now = it
                    .client
                    .inspect_certificates(v1::InspectCertificatesRequest {})
                    .await;
                now.map_or_else(|_| it.has.leased_regions.clone(), |it| it.lagging_regions)
            });
            let lagging: BTreeSet<_> = join_all(answers).await.into_iter().flatten().collect();
            if lagging.is_empty() {
                return Ok(());
            }
            let names = Vec::from_iter(lagging).join(", ");
            waiting
                .pause(&format!(
                    "regions that may still trust the old certificates: {names}"
                ))
                .await?;
        }
    }

    pub(crate) fn custodians(&self) -> BTreeSet<String> {
        self.answered()
            .flat_map(|(_, it)| it.has.custodians.clone())
            .collect()
    }

    /// Returns a sentence for each request that is new or refused.
    pub(crate) fn admit(&mut self, authority: &mut Authority) -> Result<Vec<String>, CliError> {
        let all: Vec<_> = self
            .answered()
            .flat_map(|(_, it)| Certificate::parse_all(&it.has.requests))
            .collect();
        let (mut news, mut failed) = (Vec::new(), Vec::new());
        for (id, answer) in self
            .answers
            .iter_mut()
            .filter_map(|(id, it)| Some((id, it.as_mut().ok()?)))
        {
            let is_waiting = answer.has.certificate.is_empty();
            for request in Certificate::parse_all(&answer.has.requests) {
                let who = authority.invitee_of(&request);
                // A node's request counts only from its own address.
                let admission = match &who {
                    Some(who @ RemoteIdentity::Node(other)) if !is_waiting || other != id => {
                        Admission::Refused(format!(
                            "the machine at {} has the invitation of {}",
                            answer.address,
                            authority.ledger.name_of(who)
                        ))
                    }
                    Some(_) | None => authority.admit(&request, &all)?,
                };
                let name = who
                    .as_ref()
                    .map_or_else(|| "somebody".to_owned(), |it| authority.ledger.name_of(it));
                match admission {
                    Admission::Refused(why) if is_waiting => failed.push((*id, why)),
                    Admission::Refused(why) => news.push(format!("refused {name}: {why}")),
                    Admission::Admitted(it) => news.push(format!(
                        "admitted {name}, with the key {}",
                        fingerprint(it.public_key())
                    )),
                    Admission::Known => {}
                }
                answer.is_admitted |= who == Some(RemoteIdentity::Node(*id));
            }
        }
        self.answers.extend(
            failed
                .into_iter()
                .map(|(id, why)| (id, Err(format!("it was refused: {why}. A node that has lost its disk needs `conclave cluster replace`")))),
        );
        news.sort();
        news.dedup();
        Ok(news)
    }

    /// Saves the ledger, and gives each node that `is_due` its files.
    pub(crate) async fn deliver(
        &mut self,
        authority: &mut Authority,
        is_due: impl Fn(NodeId) -> bool,
    ) -> Result<(), CliError> {
        authority.save()?;
        let (delivery, ledger) = (authority.delivery()?, &authority.ledger);
        let closed = delivery.closed_invitations.into_iter();
        let mut common = v1::InstallCertificatesRequest {
            authorities: delivery.authorities,
            revocation_lists: delivery.revocation_lists,
            certificate: Vec::new(),
            endorsements: delivery.endorsements,
            waiting: delivery.waiting,
            closed_invitations: closed
                .map(|(id, request_digest)| v1::ClosedInvitation { id, request_digest })
                .collect(),
            unrecorded: Vec::new(),
        };
        super::unrecorded::add(&mut common, ledger, self.answered().map(|(_, it)| &it.has));
        let due = self
            .answered()
            .filter(|(id, it)| is_due(*id) || it.has.certificate.is_empty());
        let registered = Registered::of(ledger);
        let install = async |(id, it): (_, &Answer)| {
            (
                id,
                it.install(id, (ledger, &registered), common.clone()).await,
            )
        };
        let done = join_all(due.map(install)).await;
        for (id, result) in done {
            match result {
                Ok(None) => {}
                Ok(Some(installed)) => _ = authority.ledger.note_in_use(&installed),
                Err(why) => drop(self.answers.insert(id, Err(why))),
            }
        }
        Ok(authority.save()?)
    }

    /// The nodes that have answered, and have refused nothing.
    pub(crate) fn reached(&self) -> BTreeSet<NodeId> {
        self.answered().map(|(id, _)| id).collect()
    }

    /// `NAME: why` for each other node.
    pub(crate) fn failures(&self, ledger: &Ledger) -> Vec<String> {
        let why = |answer: &Result<Answer, String>| match answer {
            Ok(it) => it.obstacle(ledger).map(str::to_owned),
            Err(why) => Some(why.clone()),
        };
        let failure = |node: &Node| {
            let answer = self.answers.get(&node.id);
            let answer = answer.filter(|it| it.is_ok() || !self.leaving.contains(&node.id));
            Some(format!("{}: {}", node.name, why(answer?)?))
        };
        ledger.nodes.iter().filter_map(failure).collect()
    }

    pub(crate) fn check_all_reached(&self, ledger: &Ledger) -> Result<(), CliError> {
        let failures = self.failures(ledger);
        if ledger.nodes.is_empty() {
            return Err(CliError::Nodes {
                problem: "the authority knows no node, so none has its newest files".to_owned(),
                remedy: "when a node runs, for example after a restore, run `conclave authority admit --endpoint HOST:PORT`",
            });
        }
        if failures.is_empty() {
            return Ok(());
        }
        Err(CliError::Nodes {
            problem: format!(
                "not all nodes have the authority's newest files{}",
                failures
                    .iter()
                    .flat_map(|it| ["\n  ", it])
                    .collect::<String>()
            ),
            remedy: "mend this, and run `conclave authority admit`, which brings all nodes up to date. If a restore replaces \
                     these nodes, go on with it. For a node that runs \
                     but refuses the authority, copy ca.pem, crl.pem and nodes/NAME.pem (as cert.pem) from the authority's directory into the \
                     folder tls of its data directory",
        })
    }

    fn answered(&self) -> impl Iterator<Item = (NodeId, &Answer)> {
        self.answers
            .iter()
            .filter_map(|(id, it)| Some((*id, it.as_ref().ok()?)))
    }

    async fn ask(&mut self, client: &Client, places: impl Iterator<Item = (NodeId, String)>) {
        let reached = self.reached();
        let places: BTreeSet<_> = places.filter(|(id, _)| !reached.contains(id)).collect();
        let ask = async |(id, address): (NodeId, String)| {
            let answer = async {
                let client = client.member(id.0, &address)?;
                let has = client
                    .inspect_certificates(v1::InspectCertificatesRequest {})
                    .await?;
                Ok(Answer {
                    client,
                    address,
                    has,
                    is_admitted: false,
                })
            };
            (id, answer.await.map_err(|it| explain(&it)))
        };
        for (id, answer) in join_all(places.into_iter().map(ask)).await {
            if answer.is_ok() || !self.answers.contains_key(&id) {
                self.answers.insert(id, answer);
            }
        }
    }

    fn learn_members(&self, ledger: &mut Ledger, members: &[v1::Member]) {
        for member in members.iter().filter(|it| it.joined) {
            let (id, addresses) = (
                NodeId(member.node_id),
                Addresses {
                    api: member.api_address.clone(),
                    peer: member.peer_address.clone(),
                },
            );
            let is_there = self.answered().any(|(other, it)| {
                other == id && it.address == addresses.api && it.has.members.contains(member)
            });
            match ledger.nodes.iter_mut().find(|it| it.id == id) {
                Some(known) if is_there => known.addresses = addresses,
                None if addresses.is_well_formed() => ledger.nodes.push(Node {
                    id,
                    name: member.name.clone(),
                    addresses,
                }),
                Some(_) | None => {}
            }
        }
        let is_gone = |id: NodeId| {
            !members.is_empty()
                && members.iter().all(|it| it.node_id != id.0)
                && !self.reached().contains(&id)
        };
        let mut invited = ledger.open_invitations();
        invited.retain(|(_, until)| OsClock.now() <= *until);
        let revoked: Vec<_> = ledger
            .latest()
            .into_iter()
            .filter(|(_, it)| ledger.is_revoked(it))
            .map(|(who, _)| who)
            .collect();
        ledger.nodes.retain(|node| {
            let who = RemoteIdentity::Node(node.id);
            invited.iter().any(|(it, _)| *it == who)
                || !(is_gone(node.id) || revoked.contains(&who))
        });
    }

    fn learn_certificates(&self, ledger: &mut Ledger) {
        for (id, answer) in self.answered() {
            answer
                .has
                .revocation_lists
                .iter()
                .for_each(|it| ledger.absorb(it));
            for it in &answer.has.closed_invitations {
                ledger.absorb_closed(&it.id, &it.request_digest);
            }
            let who = RemoteIdentity::Node(id);
            let own = Certificate::parse(&answer.has.certificate)
                .filter(|it| it.identity().as_ref() == Some(&who));
            let Some(own) = own else { continue };
            if ledger.note_in_use(&own) {
                ledger.prefer_key_of(&own);
            } else if ledger.latest().iter().all(|(owner, _)| *owner != who) {
                // Only a node of which we know nothing may tell us its key.
                ledger.adopt(&own);
            }
        }
        for it in self.seen() {
            ledger.note_in_use(&it);
        }
    }
}

impl Answer {
    fn obstacle(&self, ledger: &Ledger) -> Option<&'static str> {
        if !self.has.managed {
            return Some(UNMANAGED);
        }
        let theirs = Certificate::parse_all(&self.has.authorities);
        theirs
            .iter()
            .any(|it| !ledger.knows(it))
            .then_some(STRANGER)
    }

    /// Returns the certificate that the node has got.
    async fn install(
        &self,
        id: NodeId,
        (ledger, registered): (&Ledger, &Registered),
        mut request: v1::InstallCertificatesRequest,
    ) -> Result<Option<Certificate>, String> {
        if let Some(why) = self.obstacle(ledger) {
            return Err(why.to_owned());
        }
        let is_waiting = self.has.certificate.is_empty();
        if is_waiting && !self.is_admitted {
            return Err("it waits for its first certificate".to_owned());
        }
        let current = ledger
            .current()
            .into_iter()
            .find(|(who, _)| *who == RemoteIdentity::Node(id));
        let new = current
            .map(|(_, it)| it)
            .filter(|it| is_waiting || !it.is_in_use)
            .map(|it| it.certificate.clone());
        request.certificate = new.iter().flat_map(Certificate::der).copied().collect();
        let register = async || {
            registered
                .send(&self.client, &self.has)
                .await
                .map_err(|it| explain(&it))
        };
        // A node keeps only the certificates of authorities that it has, and a waiting one ends its server with the installation.
        if is_waiting {
            register().await?;
        }
        let installed = self.client.install_certificates(request).await;
        installed.map_err(|it| explain(&it))?;
        if !is_waiting {
            register().await?;
        }
        Ok(new)
    }
}

fn explain(error: &conclave_client::ClientError) -> String {
    if error.code() == Some(tonic::Code::Unimplemented) {
        return "it runs a version without `conclave authority`: upgrade it".to_owned();
    }
    error
        .call()
        .map_or_else(|| error.to_string(), |it| it.message.clone())
}
