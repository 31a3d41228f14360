//! `conclave status`.

use super::catching_up;
use crate::error::CliError;
use crate::fleet::{self, Answer};
use crate::limits::CATCHING_UP_PAUSE;
use crate::session::Session;
use crate::show::{Json as _, json_of};
use crate::{show, table};
use conclave_admin::custody::signatures::NOT_REQUIRED;
use conclave_admin::status::{self, ask, ask_all, committed, ended_certificates};
use conclave_admin::verdict::{self, Verdict};
use conclave_client::{Client, v1};
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(crate) const HELP: &str = "\
Examples:
  conclave status
  conclave status --output json

The first line says whether you must act, and how. With --output json, `verdict` says it: all-right, act-soon or act-now.
All right also means that the cluster could recover: it has a backup with all keys, custodians who can connect, and several voters.
Every node is asked separately. If a node does not answer, its row says so. APPLIED is the last
log entry that the node has applied. LAG is how many committed entries the node is behind. The exit
code is 1 if too few nodes answer, if no node leads, or if audit logs of the same size have
different roots. With --check, it is also 1 unless all is right.
CERT ENDS is the last day of the node's certificate.";

/// With `must_be_right`, any finding is a failure.
pub(crate) async fn run(must_be_right: bool, session: &Session) -> Result<(), CliError> {
    let (quick, answers) = ask_all(&session.client()?).await;
    let mut verdict = Verdict::of(&answers);
    if let Some(cause) = ended_certificates(session, &answers).await {
        verdict.blame(cause);
    }
    let text = || format!("{}\n\n{}", verdict.line(), text(&answers));
    session
        .output
        .print(text, || json_with(&verdict, &answers))?;
    for finding in verdict.others() {
        session.output.note(&format!("warning: {finding}"));
    }
    let statuses = answers.iter().filter_map(|(_, it)| it.as_ref().ok());
    if let Some(newest) = statuses.clone().max_by_key(|status| status.applied_index) {
        for note in newest
            .erasure_warnings
            .iter()
            .chain(&newest.destruction_notes)
        {
            session.output.note(note);
        }
    }
    let classical: BTreeSet<_> = statuses
        .flat_map(|it| &it.classical_callers)
        .map(String::as_str)
        .collect();
    if !classical.is_empty() {
        session.output.note(&format!(
            "callers without post-quantum TLS, since the nodes started: {}",
            Vec::from_iter(classical).join(", ")
        ));
    }
    if answers
        .iter()
        .any(|(_, it)| it.as_ref().is_ok_and(|it| it.lacks_signatures))
    {
        session.output.note(NOT_REQUIRED);
    }
    note_progress(session, &quick, &answers).await;
    verdict::check(&answers)?;
    (verdict.is_all_right() || !must_be_right)
        .then_some(())
        .ok_or(CliError::No)
}

async fn note_progress(session: &Session, client: &Client, first: &[Answer<v1::NodeStatus>]) {
    let is_behind = |it: &v1::NodeStatus| status::is_behind(it, committed(first));
    let nodes = first
        .iter()
        .filter(|(_, it)| it.is_ok())
        .map(|(node, _)| node.clone());
    if session.output.is_json() || !first.iter().any(|(_, it)| it.as_ref().is_ok_and(is_behind)) {
        return;
    }
    // The first answers may be old, if they had to wait for a node that is down.
    let before = fleet::ask_each(client, nodes.clone().collect(), ask).await;
    tokio::time::sleep(CATCHING_UP_PAUSE).await;
    let now = fleet::ask_each(client, nodes.collect(), ask).await;
    for pair in before.iter().zip(&now) {
        if let ((node, Ok(earlier)), (_, Ok(later))) = pair
            && is_behind(earlier)
        {
            let progress =
                catching_up::describe((earlier, committed(&before)), (later, committed(&now)));
            session
                .output
                .note(&format!("{} catches up: {progress}", node.name));
        }
    }
}

fn text(answers: &[Answer<v1::NodeStatus>]) -> String {
    let committed = committed(answers);
    // A node whose storage has failed knows no numbers. A 0 would look like lost data.
    let number = |of: &v1::NodeStatus, it: u64| {
        if of.storage_fault.is_empty() {
            it.to_string()
        } else {
            "-".to_owned()
        }
    };
    let row = |(node, answer): &Answer<v1::NodeStatus>| match answer {
        Ok(status) => vec![
            node.name.clone(),
            status.node_id.to_string(),
            show::raft_role(status.role),
            show::seal(status.seal),
            number(status, status.applied_index),
            number(status, committed.saturating_sub(status.applied_index)),
            number(status, status.audit_size),
            show::short(&status.audit_root),
            show::day(status.certificate_ends_at.as_ref()),
            status.hsm.clone(),
        ],
        Err(error) => {
            let id = if node.id == 0 {
                "-".to_owned()
            } else {
                node.id.to_string()
            };
            let blank = || "-".to_owned();
            let what = fleet::without_answer(error).to_owned();
            let mut row = vec![node.name.clone(), id, what];
            row.extend([
                blank(),
                blank(),
                blank(),
                blank(),
                blank(),
                blank(),
                error.to_string(),
            ]);
            row
        }
    };
    let headings = [
        "NODE",
        "ID",
        "ROLE",
        "SEAL",
        "APPLIED",
        "LAG",
        "AUDIT",
        "ROOT",
        "CERT ENDS",
        "HSM",
    ];
    table::render(&headings, &answers.iter().map(row).collect::<Vec<_>>())
}

pub(super) fn json(answers: &[Answer<v1::NodeStatus>]) -> Value {
    json_with(&Verdict::of(answers), answers)
}

fn json_with(verdict: &Verdict, answers: &[Answer<v1::NodeStatus>]) -> Value {
    let committed = committed(answers);
    let nodes = answers.iter().map(|(node, answer)| match answer {
        Ok(status) => {
            let mut shown = status.json();
            shown["name"] = node.name.json();
            shown["address"] = node.address.json();
            shown["reachable"] = true.into();
            shown["lag"] = committed.saturating_sub(status.applied_index).into();
            shown
        }
        Err(error) => json!({
            "name": node.name,
            "address": node.address,
            "reachable": false,
            "node_id": node.id,
            "error": error.to_string(),
        }),
    });
    let mut shown = verdict.json();
    shown["nodes"] = nodes.collect();
    shown
}

json_of! {
    v1::NodeStatus as status {
        cluster_id, node_id, version, term, leader_id, led, not_ready, hsm, uptime_ms, recovery, lacks_signatures,
        last_log_index, committed_index, applied_index, snapshot_index, purged_index, snapshot_bytes, snapshot_received_bytes,
        audit_size, audit_root, disk_free_bytes, disk_bytes, recorded_ahead_ms, ending_certificates,
        storage_fault, audit_log_fault, clock_fault, state_fault, level_fault,
        custody_warning, certificate_warnings, configuration_warnings, credential_warnings, limit_warnings, region_warnings,
        notice_warnings,
        protection_period_ms, ending_warnings, erasure_warnings, destruction_notes,
        uses_total, log_syncs_total, refused_connections_total, classical_connections_total, classical_callers,
        role: show::raft_role(status.role),
        seal: show::seal(status.seal),
        certificate_ends_at: show::time(status.certificate_ends_at.as_ref()),
    }
    v1::EndingCertificate as certificate {
        principal,
        ends_at: show::time(certificate.ends_at.as_ref()),
        remedy: certificate.remedy().as_str_name().trim_start_matches("CERTIFICATE_REMEDY_").to_lowercase(),
    }
    v1::Recovery as recovery {
        versions_without_backup, data_keys_without_backup, backup_faults, custodians_needed, custodians_able, voters, warnings,
        level, incarnation, repositories,
        backup_at: show::time(recovery.backup_at.as_ref()),
        now: show::time(recovery.now.as_ref()),
    }
    v1::PlannedRepository as repository {
        repository_id, name, location, only_machine, backup_set_id, backup_index, undo_ms, erased_revision,
        looked_at: show::time(repository.looked_at.as_ref()),
        backup_at: show::time(repository.backup_at.as_ref()),
        erasure_observed_at: show::time(repository.erasure_observed_at.as_ref()),
        erasure_due_at: show::time(repository.erasure_due_at.as_ref()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_client::ClientError;
    use prost_types::Timestamp;

    #[test]
    fn a_node_that_does_not_answer_is_a_row_too() {
        let node = |id, name: &str| fleet::Node {
            id,
            name: name.into(),
            ..fleet::Node::unknown("a:1")
        };
        let status = v1::NodeStatus {
            node_id: 1,
            role: 1,
            seal: 3,
            committed_index: 20,
            applied_index: 18,
            audit_size: 7,
            audit_root: vec![0xab; 32],
            certificate_ends_at: Some(Timestamp {
                seconds: 1_800_000_000,
                nanos: 0,
            }),
            hsm: "SoftHSM".into(),
            ..v1::NodeStatus::default()
        };
        let lost = ClientError::EndpointCount { actual: 0 };
        let answers = [
            (node(1, "node1"), Ok(status)),
            (node(2, "node2"), Err(lost)),
        ];
        assert_eq!(
            text(&answers),
            "NODE   ID  ROLE         SEAL      APPLIED  LAG  AUDIT  ROOT          CERT ENDS   HSM\n\
             node1  1   leader       unsealed  18       2    7      abababababab  2027-01-15  SoftHSM\n\
             node2  2   unreachable  -         -        -    -      -             -           \
             a client is given 1 to 255 endpoints, not 0"
        );
        let json = json(&answers);
        assert_eq!(json["nodes"][0]["lag"], 2);
        assert_eq!(json["nodes"][1]["reachable"], false);
    }
}
