//! Commands with every kind of rule, condition and step of an approval.

use crate::values::{by, write};
use conclave_core::approval::{ApprovalStep, Export, ExportedTo, Signature};
use conclave_core::{Change, Command, EncryptionContext, KeyName, ProposalId, VersionNumber};

pub(crate) fn commands() -> Vec<(&'static str, Command)> {
    let add = |line: &str| Change::add_rule(line.parse().expect("a good rule"));
    let (key, version) = (KeyName::new("a/k").expect("a good name"), VersionNumber(2));
    let export = |to| {
        Change::Approval(ApprovalStep::Export(
            Export {
                key: key.clone(),
                version,
                to,
            }
            .into(),
        ))
    };
    let signature = Signature {
        ssh: "s".into(),
        passkey: vec![1],
        client_data: vec![2],
        authenticator_data: vec![3],
        assertion: vec![4],
    };
    let all = [
        (
            "deny",
            add(
                "deny x decrypt on a/k when context.a = b and label.c = d and source in 10.0.0.0/8 and hours mon-fri 08:00-18:00 -01:00",
            ),
        ),
        ("limit", add("limit * user 200/s, 50000/day on a")),
        ("close", add("close a")),
        ("enrol", add(&format!("enrol root SHA256:{:043} on a", 0))),
        ("require-touch", add("require touch for export on a")),
        (
            "require-quorum",
            add("require 2 of x,y,z or custodians for destroy on a"),
        ),
        ("export-to-public-key", export(ExportedTo::Public([5; 32]))),
        (
            "export-to-key",
            export(ExportedTo::Key(
                key.clone(),
                version,
                EncryptionContext::default(),
            )),
        ),
        (
            "approve",
            Change::Approval(ApprovalStep::Approve(ProposalId(300), signature.into())),
        ),
        (
            "withdraw",
            Change::Approval(ApprovalStep::Withdraw(ProposalId(300))),
        ),
    ];
    all.into_iter()
        .zip(200..)
        .map(|((name, change), request)| (name, write(request, by("root"), change)))
        .collect()
}
