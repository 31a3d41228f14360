//! The warnings in a node's status, as sentences. `conclave status` and the console show the same ones.
//!
//! The notices tell warnings apart by their text without its figures (docs/adr/0089). So give each subject a warning of its own, and let
//! nothing but numbers and times change while a warning lasts.

use crate::v1::{CertificateRemedy, EndingCertificate, NodeStatus, RaftRole, SealState};
use std::collections::{BTreeMap, BTreeSet};

/// A disk gets a warning when less than one of so many parts is free.
const DISK_WARNING_PARTS: u64 = 10;
/// One warning names so many principals.
const NAMED_MAX: usize = 20;

/// The worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    Now,
    Soon,
}

/// What is wrong with this node itself.
pub fn of_node(name: &str, status: &NodeStatus) -> Vec<(Urgency, String)> {
    let faults = [
        (Urgency::Now, "state", &status.state_fault),
        (Urgency::Now, "storage", &status.storage_fault),
        (Urgency::Now, "audit log", &status.audit_log_fault),
        (Urgency::Soon, "version", &status.level_fault),
        (Urgency::Soon, "clock", &status.clock_fault),
    ];
    let faults = faults.into_iter().filter(|(.., fault)| !fault.is_empty());
    let mut found: Vec<_> = faults
        .map(|(urgency, what, fault)| (urgency, format!("{what} of {name}: {fault}")))
        .collect();
    if !status.led && status.role() != RaftRole::Stopped {
        let text = format!(
            "{name} has no contact with a quorum: check the network between the peer ports"
        );
        found.push((Urgency::Soon, text));
    }
    if status.led && status.seal() == SealState::Unsealed && !status.not_ready.is_empty() {
        let text = format!(
            "{name} serves nobody, because {}: look at its log",
            status.not_ready
        );
        found.push((Urgency::Now, text));
    }
    if status.disk_free_bytes < status.disk_bytes / DISK_WARNING_PARTS {
        let free_mib = status.disk_free_bytes >> 20;
        let text = format!(
            "the disk of {name} has only {free_mib} MiB left: free some space, or make the disk larger"
        );
        found.push((Urgency::Soon, text));
    }
    let warnings = status.certificate_warnings.iter();
    let warnings = warnings
        .chain(&status.configuration_warnings)
        .chain(&status.region_warnings);
    found.extend(warnings.map(|it| (Urgency::Soon, format!("{name}: {it}"))));
    found
}

/// What is wrong with the cluster. `newest` is the status of the node that has applied most.
pub fn of_cluster(newest: &NodeStatus, all: &[&NodeStatus]) -> Vec<String> {
    let mut found = newest.ending_warnings.clone();
    if all.iter().any(|it| it.recorded_ahead_ms > 0) {
        let text = "recorded time is ahead of the clocks of most nodes, so nothing is rotated or forgotten: run `conclave cluster correct-time`";
        found.push(text.to_owned());
    }
    found.extend(Some(newest.custody_warning.clone()).filter(|it| !it.is_empty()));
    found.extend(of_certificates(
        all.iter().flat_map(|it| &it.ending_certificates),
    ));
    let recovery = newest.recovery.iter().flat_map(|it| &it.warnings);
    found.extend(
        recovery
            .chain(&newest.credential_warnings)
            .chain(&newest.limit_warnings)
            .chain(&newest.erasure_warnings)
            .cloned(),
    );
    let of_notices: BTreeSet<_> = all.iter().flat_map(|node| &node.notice_warnings).collect();
    found.extend(of_notices.into_iter().cloned());
    found
}

/// Each node knows the callers that it has seen, so the lists of all nodes count.
fn of_certificates<'a>(all: impl Iterator<Item = &'a EndingCertificate>) -> Vec<String> {
    let mut groups = BTreeMap::<_, BTreeSet<_>>::new();
    for it in all {
        let day: String = it
            .ends_at
            .unwrap_or_default()
            .to_string()
            .chars()
            .take(10)
            .collect();
        groups
            .entry(it.remedy())
            .or_default()
            .insert((day, it.principal.as_str()));
    }
    let sentence = |(remedy, ending): (CertificateRemedy, BTreeSet<(String, &str)>)| {
        let named = || {
            ending
                .iter()
                .filter(|(_, name)| !name.is_empty())
                .take(NAMED_MAX)
        };
        let mut listed: Vec<_> = named()
            .map(|(day, name)| format!("{name} ({day})"))
            .collect();
        if listed.len() < ending.len() {
            listed.push(
                if listed.is_empty() {
                    "some callers"
                } else {
                    "others"
                }
                .to_owned(),
            );
        }
        let names: BTreeSet<_> = named().map(|(_, name)| *name).collect();
        let names = if names.is_empty() {
            "NAME".to_owned()
        } else {
            Vec::from_iter(names).join(" ")
        };
        let task = match remedy {
            CertificateRemedy::RenewAll => "run `conclave authority renew --all`".to_owned(),
            CertificateRemedy::RenewByName => {
                format!("run `conclave authority renew {names}`, or revoke those that nobody needs")
            }
            CertificateRemedy::Fetch => {
                "they are renewed, so have each owner run `conclave renew`".to_owned()
            }
            CertificateRemedy::Admit => {
                "they are renewed, so bring them to the nodes with `conclave authority admit`"
                    .to_owned()
            }
            CertificateRemedy::OwnAuthority | CertificateRemedy::Unspecified => {
                "get new ones from your authority".to_owned()
            }
        };
        format!(
            "the certificates of {} are at their end: {task}",
            listed.join(", ")
        )
    };
    groups.into_iter().map(sentence).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_certificates_of_all_nodes_give_one_sentence_for_each_remedy() {
        let ending = |principal: &str, remedy: CertificateRemedy| EndingCertificate {
            principal: principal.to_owned(),
            ends_at: "2030-01-31T09:00:00Z".parse().ok(),
            remedy: remedy.into(),
        };
        let all = [
            ending("app", CertificateRemedy::RenewByName),
            ending("alice", CertificateRemedy::RenewAll),
            ending("", CertificateRemedy::RenewAll),
            ending("alice", CertificateRemedy::RenewAll),
        ];
        assert_eq!(
            of_certificates(all.iter()),
            [
                "the certificates of alice (2030-01-31), others are at their end: run `conclave authority renew --all`",
                "the certificates of app (2030-01-31) are at their end: run `conclave authority renew app`, or revoke those that nobody needs",
            ]
        );
    }
}
