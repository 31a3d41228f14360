//! What all people at a ceremony see: the fingerprints to compare, who is missing, and the record at its end.

use super::known_nodes::{NodeKey, shown};
use super::progress::fingerprint_table;
use super::status::{attempt_text, statuses, unconfirmed};
use crate::fleet::{Answer, Node};
use crate::{table, text};
use conclave_client::v1::{self, CustodyStatus, SealState};
use conclave_pki::fingerprint;

/// Returns the fingerprint of the ceremony that has made the present shares.
pub fn fingerprint_of(status: &CustodyStatus) -> String {
    ceremony_fingerprint(&status.cluster_id, status.threshold, &status.custodians)
}

/// Returns one fingerprint of everything that the people must agree on.
pub(super) fn ceremony_fingerprint(
    cluster: &[u8],
    threshold: u32,
    custodians: &[v1::Custodian],
) -> String {
    let recipients = custodians
        .iter()
        .map(|custodian| (custodian.name.as_str(), custodian.recipient.as_str()));
    fingerprint(&conclave_core::custody::handover_digest(
        cluster, "ceremony", threshold, recipients,
    ))
}

pub(super) fn fingerprints(cluster: &[u8], threshold: u32, custodians: &[v1::Custodian]) -> String {
    format!(
        "The ceremony's fingerprint is {}: {threshold} of these {} custodians unseal a node.\n\n{}",
        ceremony_fingerprint(cluster, threshold, custodians),
        custodians.len(),
        fingerprint_table(custodians)
    )
}

/// Lists the nodes under one fingerprint. Names and addresses are not in it, because two custodians may see different ones.
pub(super) fn node_fingerprints(nodes: &[(Node, NodeKey)]) -> String {
    let mut pins: Vec<_> = nodes
        .iter()
        .map(|(node, key)| [&node.id.to_be_bytes()[..], key].concat())
        .collect();
    pins.sort();
    let row = |(node, key): &(Node, NodeKey)| {
        vec![
            node.id.to_string(),
            node.name.clone(),
            node.address.clone(),
            shown(key),
        ]
    };
    let rows: Vec<_> = nodes.iter().map(row).collect();
    format!(
        "The nodes' fingerprint is {}: only these {} get your share. Each has shown its key at its enrolment, and in its log.\n\n{}",
        fingerprint(&pins.concat()),
        nodes.len(),
        table::render(&["ID", "NODE", "ADDRESS", "KEY"], &rows)
    )
}

/// Returns the most advanced status, if all nodes that answer agree on the shares and their custodians.
pub(super) fn agreed(answers: &[Answer<CustodyStatus>]) -> Option<&CustodyStatus> {
    let all = || statuses(answers);
    let terms = |status: &CustodyStatus| (status.set_id.clone(), fingerprint_of(status));
    let best = all().max_by_key(|status| {
        (
            status
                .custodians
                .iter()
                .filter(|custodian| custodian.confirmed)
                .count(),
            status.joined.len(),
        )
    })?;
    all()
        .all(|status| terms(status) == terms(best))
        .then_some(best)
}

/// Completes "waiting for". `None` if the ceremony is over.
pub(super) fn still_missing(
    answers: &[Answer<CustodyStatus>],
    status: &CustodyStatus,
) -> Option<String> {
    let confirm = unconfirmed(&status.custodians)
        .map(|names| format!("{names} to confirm, in `conclave custody attend`"));
    let nodes = answers.iter().filter_map(|(node, answer)| match answer {
        Ok(status) if matches!(status.state(), SealState::Unsealed | SealState::Keyless) => None,
        Ok(status) => Some(format!(
            "{} to be unsealed: {}",
            node.name,
            attempt_text(status)
        )),
        Err(_) => Some(format!("{} to answer", node.name)),
    });
    let all: Vec<_> = confirm.into_iter().chain(nodes).collect();
    (!all.is_empty()).then(|| all.join("; "))
}

/// Writes the record of the ceremony, for paper. It has no secret.
pub(super) fn record(
    answers: &[Answer<CustodyStatus>],
    status: &CustodyStatus,
    authorities: &[String],
    root: &v1::AuditRoot,
) -> String {
    let nodes: Vec<_> = answers
        .iter()
        .map(|(node, _)| format!("{} ({})", node.name, node.address))
        .collect();
    let line = "______________________";
    let row = |custodian: &v1::Custodian| {
        vec![
            custodian.name.clone(),
            fingerprint(custodian.recipient.as_bytes()),
            text::time(custodian.proved_at.as_ref()),
            line.to_owned(),
        ]
    };
    let custodians = table::render(
        &["CUSTODIAN", "FINGERPRINT", "PROVED THE SHARE", "SIGNATURE"],
        &status.custodians.iter().map(row).collect::<Vec<_>>(),
    );
    [
        "RECORD OF THE KEY CEREMONY\n".to_owned(),
        format!("cluster       {}", hex::encode(&status.cluster_id)),
        format!("nodes         {}", nodes.join(", ")),
        format!("authority     {}", authorities.join(", ")),
        format!("ceremony      {}", fingerprint_of(status)),
        format!("shares        {} of {}, set {}, generation {}", status.threshold, status.custodians.len(), hex::encode(&status.set_id), status.generation),
        format!("verifier key  {}", root.verifier_key),
        format!("audit log     {} records, root {}\n", root.size, hex::encode(&root.root_hash)),
        custodians,
        "\nEach custodian signs that the fingerprint is theirs, and that nobody else has their share.".to_owned(),
        "Keep this page: a restore and an audit need the verifier key.\n".to_owned(),
    ]
    .into_iter()
    .chain((!root.succession.is_empty()).then(|| {
        format!("These lines lead to every later verifier key. Give this file to --verifier-key.\n\n{}", root.succession)
    }))
    .collect::<Vec<_>>()
    .join("\n")
}
