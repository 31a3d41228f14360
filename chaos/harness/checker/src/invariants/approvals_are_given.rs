//! Once the keyring `vault` requires approvals, its rules change only as two other people have signed, within a day, and with no
//! other change in between (P3). The audit log alone shows this.

use super::Invariant;
use crate::approver::Token;
use crate::evidence::Evidence;
use crate::named::GUARDED_KEYRING;
use conclave_core::AuditRecord;
use std::collections::{BTreeMap, BTreeSet};

pub const KEYRING: &str = GUARDED_KEYRING;
pub const APPROVERS: [&str; 4] = ["cfo", "ciso", "dpo", "lead"];

pub(super) const INVARIANT: Invariant = Invariant {
    name: "approvals_are_given",
    promise: "P3",
    check,
};

fn check(evidence: &Evidence) -> Vec<String> {
    let (mut broken, mut is_required) = (Vec::new(), false);
    let mut open = BTreeMap::<u64, (&AuditRecord, BTreeSet<&str>)>::new();
    for leaf in evidence
        .leaves
        .iter()
        .filter(|it| it.record.keyring == KEYRING)
    {
        let record = &leaf.record;
        if !record.statement.is_empty() {
            open.insert(record.proposal_id, (record, BTreeSet::new()));
        }
        is_required |= record
            .added_rules
            .iter()
            .any(|it| it.starts_with("require"));
        let is_right = match record.operation.as_str() {
            _ if !leaf.is_allowed() => true,
            "Approve" => {
                open.get_mut(&record.proposal_id)
                    .is_some_and(|(asked, signers)| {
                        let who = record.principal.as_str();
                        record.signature.as_ref().is_some_and(|it| {
                            it.ssh == Token::of(who).sign(&asked.statement, true).ssh
                        }) && record.time_ms < asked.time_ms + 86_400_000
                            && APPROVERS.contains(&who)
                            && who != asked.principal
                            && signers.insert(who)
                    })
            }
            "ChangeRules" => {
                open.remove(&record.proposal_id)
                    .map_or(!is_required, |(asked, signers)| {
                        signers.len() == 2
                            && record
                                .added_rules
                                .iter()
                                .all(|it| asked.statement.contains(it))
                    })
            }
            _ => {
                open.remove(&record.proposal_id);
                true
            }
        };
        if !is_right {
            broken.push(format!(
                "record {}: {} by {} must be refused: {}",
                record.sequence, record.operation, record.principal, record.detail
            ));
        }
        if !record.added_rules.is_empty() {
            open.clear();
        }
    }
    broken
}
