//! What the nodes keep for the authority, and what it learns from them. One node could lie, so all that is not signed needs a majority.

use crate::limits::REGISTERED_AT_ONCE;
use conclave_client::v1::{self, NodeCertificates};
use conclave_client::{Client, ClientError};
use conclave_core::NodeId;
use conclave_pki::{Certificate, Ledger};
use std::collections::BTreeSet;
use toml::{Table, Value};

/// What each node should have.
pub(super) struct Registered {
    issued: Vec<Certificate>,
    notes: String,
}

impl Registered {
    pub(super) fn of(ledger: &Ledger) -> Self {
        Self {
            issued: ledger.to_register(),
            notes: ledger.notes(),
        }
    }

    /// Sends what the node lacks. A node of 0.2.0 has no register.
    pub(super) async fn send(
        &self,
        node: &Client,
        has: &NodeCertificates,
    ) -> Result<(), ClientError> {
        let known: BTreeSet<_> = has.issued.iter().map(Vec::as_slice).collect();
        let issued = self.issued.iter().map(Certificate::der);
        let lacking = issued.filter(|der| !known.contains(der));
        let lacking: Vec<_> = lacking.map(<[u8]>::to_vec).collect();
        let only_notes = (lacking.is_empty() && has.notes != self.notes).then_some(&lacking[..]);
        for part in lacking.chunks(REGISTERED_AT_ONCE).chain(only_notes) {
            let request = v1::RegisterCertificatesRequest {
                issued: part.to_vec(),
                notes: self.notes.clone(),
            };
            match node.register_certificates(request).await {
                Err(error) if error.code() == Some(tonic::Code::Unimplemented) => break,
                sent => drop(sent?),
            }
        }
        Ok(())
    }
}

/// Adds to the ledger what other copies of the authority have left on the nodes.
pub(super) fn learn(ledger: &mut Ledger, nodes: &[&NodeCertificates]) {
    let issued: BTreeSet<_> = nodes.iter().flat_map(|node| &node.issued).collect();
    let issued = issued.into_iter().filter_map(|der| Certificate::parse(der));
    ledger.learn_issued(issued.collect());
    if let Some(node) = majority(nodes, |node| node.notes.clone()) {
        ledger.learn_notes(&node.notes);
    }
}

/// Returns the members that are being replaced or removed.
pub(super) fn leaving(nodes: &[&NodeCertificates]) -> BTreeSet<NodeId> {
    let leaves = |member: &v1::Member| {
        if member.goal() == v1::MemberGoal::Removed {
            member.node_id
        } else {
            member.replaces
        }
    };
    let named_by = |node: &NodeCertificates| -> BTreeSet<_> {
        let ids = node.members.iter().map(leaves);
        ids.filter(|id| *id != 0).map(NodeId).collect()
    };
    majority(nodes, named_by).map_or_default(named_by)
}

/// Returns the settings of most nodes, for a new one. `None` if they differ, or if their version does not tell them.
pub(super) fn settings(nodes: &[&NodeCertificates]) -> Option<String> {
    let mut nodes = nodes.to_vec();
    nodes.retain(|node| {
        let mut members = node.members.iter();
        !members.any(|member| member.node_id == node.node_id && member.tiebreaker)
    });
    let found = majority(&nodes, |node| shared_part(&node.settings))?;
    Some(found.settings.clone()).filter(|settings| !settings.is_empty())
}

/// Returns the settings without what each node has for itself.
fn shared_part(settings: &str) -> Table {
    let mut all: Table = settings.parse().unwrap_or_default();
    all.remove("hsm");
    for section in all.iter_mut().filter_map(|(_, value)| value.as_table_mut()) {
        section.retain(|name, _| !["cert", "key"].contains(&name));
        if let Some(Value::String(listen)) = section.get_mut("listen") {
            *listen = listen.rsplit(':').next().unwrap_or_default().to_owned();
        }
    }
    all
}

/// Returns a node that says the same as most running nodes do. One node is enough only if it is the only member.
fn majority<'a, T: PartialEq>(
    nodes: &[&'a NodeCertificates],
    says: impl Fn(&NodeCertificates) -> T,
) -> Option<&'a NodeCertificates> {
    let running = nodes.iter().filter(|node| !node.certificate.is_empty());
    let running: Vec<_> = running.map(|node| (*node, says(node))).collect();
    let found = running.iter().find(|(node, own)| {
        let voices = running.iter().filter(|(_, other)| other == own).count();
        let members = node.members.iter().filter(|member| member.joined);
        2 * voices > running.len() && voices >= members.count().min(2)
    });
    found.map(|(node, _)| *node)
}
