//! Commands with every kind of rule, condition, step of an approval and step of a login.

use crate::golden::values::{by, principal, write};
use conclave_core::access::{ApprovalStep, Export, ExportedTo, LoginStep};
use conclave_core::{
    Actor, Authentication, Change, Command, CredentialId, EncryptionContext, KeyName, ProposalId,
    Revision, Signature, VersionNumber,
};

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

/// The index of the command `refresh-issuer`.
const REFRESHED: Revision = Revision(102);

pub(crate) fn logins() -> Vec<(&'static str, Command)> {
    let rule = |line: &str| line.parse().expect("a good rule");
    let add = |line: &str| (by("root"), Change::add_rule(rule(line)));
    let binding = "bind ann to https://i when sub = 1 and ref = main";
    let refresh = LoginStep::Refresh {
        issuer: "https://i".into(),
        keys: "{}".into(),
    };
    let login = LoginStep::LogIn {
        binding: Box::new(rule(binding)),
        audience: Some("cli".into()),
        keys: REFRESHED,
        authority: [9; 32],
    };
    let ann = |authentication| Actor::Principal(principal("ann"), authentication);
    let all = [
        ("allow-refresh", add("allow root refresh on *")),
        ("issuer", add("issuer https://i for cli")),
        ("bind", add(binding)),
        ("admit", add("admit ann on a")),
        (
            "credential",
            add(&format!(
                "credential ann {:032} for a until 2030-01-01T00:00:00Z",
                0
            )),
        ),
        (
            "revoke-certificate",
            add(&format!("revoke certificate {:064}", 0)),
        ),
        ("refresh-issuer", (by("root"), Change::Login(refresh))),
        (
            "login",
            (ann(Authentication::Login([5; 32])), Change::Login(login)),
        ),
        (
            "by-credential",
            (
                ann(Authentication::Credential(CredentialId([0; 16]))),
                Change::CorrectTime,
            ),
        ),
    ];
    let all = all.into_iter().zip(220..);
    all.map(|((name, (actor, change)), request)| (name, write(request, actor, change)))
        .collect()
}
