//! Which writes become proposals, and which signatures count for them.

use crate::incidents::approvals::{COUNTS, DONE, enrol, suspend};
use crate::incidents::cluster::{Cluster, create, destroy, key, verify, who, write_of};
use crate::incidents::rules::{add, rule};
use conclave_core::access::{ApprovalStep, ConsoleStep, Export};
use conclave_core::limits::{APPROVALS_MAX, FORGOTTEN_RECORDS_MAX};
use conclave_core::members::{Member, Membership};
use conclave_core::proposal::Proposal;
use conclave_core::refusal::ApprovalRefusal as No;
use conclave_core::regions::{Offer, RegionStep};
use conclave_core::{
    AuditSequence, Body, Change, Command, Labels, Level, LogIndex, NodeId, Operation, Outcome,
    ProposalId, RegionName, RulesChange, Signature, Signed, TimeMs, UseRecord, Verify, sha256,
};

/// The members `n1` to `n5` are at the hosts `kms1` to `kms5`. The member `n6` has no host name.
fn unguarded(level: Level) -> Cluster {
    let mut cluster = Cluster::at(level).joined().initialised();
    let member = |n| {
        let api = if n == 6 {
            "192.0.2.6:1".into()
        } else {
            format!("kms{n}:1")
        };
        (
            NodeId(n),
            Member {
                name: format!("n{n}"),
                api,
                ..Member::default()
            },
        )
    };
    let members = Membership {
        voters: vec![(1..=6).map(NodeId).collect()],
        nodes: (1..=6).map(member).collect(),
    };
    cluster
        .state
        .apply_membership(LogIndex(0), NodeId(1), &members);
    cluster.must("root", create("a/k", 1, None));
    cluster.must("root", add("allow lead all on *"));
    for name in ["ciso", "dpo", "lead"] {
        cluster.must("root", add(&enrol(name, name, "*")));
    }
    cluster
}

fn guarded(level: Level) -> Cluster {
    let mut cluster = unguarded(level);
    cluster.pass(add(
        "require 2 of ciso,dpo,lead for export,state,label,destroy,access,forget on *",
    ));
    cluster
}

fn proposal(cluster: &Cluster, id: ProposalId) -> Proposal {
    let lead = who("lead");
    let found = cluster
        .state
        .proposals_for(&lead)
        .find(|(other, _)| *other == id);
    found.expect("it is open").1.clone()
}

/// `how` is as for [`Cluster::sign`]. A passkey was made for `example.com`.
fn approval(cluster: &Cluster, id: ProposalId, how: &str) -> Change {
    let signature = Signature {
        ssh: format!("{how}{}", proposal(cluster, id).statement),
        authenticator_data: sha256(b"example.com").into(),
        ..Signature::default()
    };
    Change::Approval(ApprovalStep::Approve(id, signature.into()))
}

#[test]
fn approvers_see_a_proposal_and_only_its_requester_withdraws_it() {
    let mut cluster = guarded(Level::NEWEST);
    let withdraw = Change::Approval(ApprovalStep::Withdraw(cluster.propose(suspend())));
    for (name, seen, withdraws) in [("root", 0, false), ("ciso", 1, false), ("lead", 1, true)] {
        assert_eq!(
            cluster.state.proposals_for(&who(name)).count(),
            seen,
            "{name}"
        );
        assert_eq!(
            cluster.write(name, withdraw.clone()).is_ok(),
            withdraws,
            "{name}"
        );
    }
}

#[test]
fn a_quorum_on_the_page_of_one_node_is_asked_for_another_page() {
    let mut cluster = guarded(Level::NEWEST);
    let id = cluster.propose(suspend());
    for (name, expected) in [("ciso", false), ("dpo", true)] {
        assert_eq!(cluster.sign(id, name, &format!("{name}@kms1")), COUNTS);
        assert_eq!(
            cluster.state.needs_another_page(&proposal(&cluster, id)),
            expected
        );
    }
    assert_eq!(cluster.sign(id, "dpo", "dpo@kms2"), DONE);
}

#[test]
fn only_a_member_without_a_host_name_has_a_page_in_the_domain_of_the_passkey() {
    for (level, host, counts) in [
        (Level::SECOND, "n6.example.com", true),
        (Level::SECOND, "n6.sub.example.com", false),
        (Level::SECOND, "n1.example.com", false),
        (Level::FIRST, "n6.example.com", false),
    ] {
        let mut cluster = guarded(level);
        let id = cluster.propose(suspend());
        let answer = cluster.write("ciso", approval(&cluster, id, &format!("ciso@{host}")));
        let expected = if counts {
            COUNTS
        } else {
            Err(No::ForeignPage.into())
        };
        assert_eq!(answer, expected, "{level:?} {host}");
    }
}

#[test]
fn the_signatures_of_one_approver_are_bounded_and_leave_room_for_others() {
    let mut cluster = guarded(Level::NEWEST);
    let id = cluster.propose(suspend());
    for n in 1..=APPROVALS_MAX {
        assert_eq!(cluster.sign(id, "ciso", &format!("ciso@kms{n}")), COUNTS);
    }
    assert_eq!(cluster.sign(id, "ciso", "ciso"), Err(No::Twice.into()));
    assert_eq!(cluster.sign(id, "dpo", "dpo"), DONE);
}

#[test]
fn a_key_in_a_file_counts_for_dual_control_but_not_for_touch() {
    let in_file: Verify = |signature, statement| {
        Some(Signed {
            touched: None,
            ..verify(signature, statement)?
        })
    };
    for (requirement, name, expected) in [
        ("2 of ciso,dpo,lead", "ciso", COUNTS),
        ("touch", "lead", Err(No::NotTouched.into())),
    ] {
        let mut cluster = unguarded(Level::NEWEST);
        let id = cluster.propose(add(&format!("require {requirement} for state on *")));
        let body = Body::Write(write_of([9; 16], name, approval(&cluster, id, name)));
        let command = Command {
            node: NodeId(1),
            time: TimeMs(cluster.time),
            seed: [0; 32],
            body,
        };
        let outcome = cluster
            .state
            .apply(LogIndex(cluster.index + 1), command, in_file);
        assert_eq!(outcome, Outcome::Written(expected), "{requirement}");
    }
}

#[test]
fn an_approved_export_can_be_repeated() {
    let mut cluster = guarded(Level::NEWEST);
    let record = UseRecord {
        operation: Operation::ExportKey,
        exported_to: Some([1; 32]),
        ..cluster.encryption("lead", 1)
    };
    let export = Change::Approval(ApprovalStep::Export(Export::of(&record).unwrap().into()));
    cluster.pass(export.clone());
    for _ in 0..2 {
        cluster.must("lead", export.clone());
        assert!(cluster.records(record.clone()));
    }
}

#[test]
fn a_mistake_is_refused_before_anybody_is_asked_to_sign() {
    let forget = |count| Change::ForgetPersonalData {
        records: (0..).take(count).map(AuditSequence).collect(),
    };
    let share = RegionStep::Share {
        name: RegionName::new("nowhere").unwrap(),
        link: Offer::default().fingerprint(),
        keyring: key("a/k").keyring(),
        lease_ms: 2_000,
    };
    let (mut free, mut cluster) = (unguarded(Level::NEWEST), guarded(Level::NEWEST));
    for change in [
        destroy("a/k", Some(9), 1),
        Change::Console(ConsoleStep::Revoke {
            principal: who("nobody"),
            passkey: None,
            is_own: false,
        }),
        Change::Region(share.into()),
        Change::RemoveMaterial { name: key("a/k") },
        Change::SetLabels {
            name: key("a/k"),
            set: Labels::new([("env".into(), "dev".into())].into()).unwrap(),
            remove: ["env".into()].into(),
        },
        forget(FORGOTTEN_RECORDS_MAX + 1),
    ] {
        let refusal = free.write("lead", change.clone()).unwrap_err();
        assert_eq!(cluster.write("lead", change), Err(refusal));
    }
    cluster.propose(forget(FORGOTTEN_RECORDS_MAX));
}

#[test]
fn a_statement_has_at_most_32_kib() {
    const RULES: usize = 70;
    // The paddings of all rules add up to `bytes`.
    let padded = |bytes: usize| {
        let line = |n| {
            format!(
                "allow p{n} read on a when label.l = x{}",
                "x".repeat((bytes + n) / RULES)
            )
        };
        Change::Rules(RulesChange {
            add: (0..RULES).map(|n| rule(&line(n))).collect(),
            ..RulesChange::default()
        })
    };
    let mut cluster = guarded(Level::NEWEST);
    let statement_bytes = |padding| {
        let mut cluster = cluster.clone();
        let id = cluster.propose(padded(padding));
        proposal(&cluster, id).statement.len()
    };
    let room = 32 * 1024 - statement_bytes(0);
    assert_eq!(statement_bytes(room), 32 * 1024);
    assert_eq!(cluster.refuses("lead", padded(room + 1)), "LIMIT_REACHED");
}
