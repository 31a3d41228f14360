//! Who can meet a `require` rule, and what ends a proposal.

use crate::incidents::approvals::{DONE, enrol, suspend};
use crate::incidents::cluster::{Cluster, who};
use crate::incidents::logins::{LOGIN, credential};
use crate::incidents::rules::{add, remove};
use conclave_core::access::ApprovalStep;
use conclave_core::{ProposalId, Signature};

/// Lead is an admin of the keyring `a`, and these people have enrolled a key there.
fn enrolled(mut cluster: Cluster, names: &[&str]) -> Cluster {
    cluster.must("root", add("allow lead admin on a"));
    for name in names {
        cluster.must("root", add(&enrol(name, name, "a")));
    }
    cluster
}

#[test]
fn custodians_can_approve_only_if_the_rule_names_them() {
    let mut cluster = enrolled(Cluster::with_custody(), &["dora", "emil"]);
    for (approvers, reason) in [
        ("ciso,dpo,lead", "APPROVERS_MISSING"),
        ("ciso,dpo,lead or custodians", "APPROVAL_NEEDED"),
    ] {
        let change = add(&format!("require 2 of {approvers} for destroy on a"));
        assert_eq!(cluster.refuses("lead", change), reason);
    }
}

#[test]
fn touch_keeps_its_last_admin_with_a_key_but_blocks_no_other_change() {
    let mut cluster = enrolled(Cluster::with_custody(), &["lead"]);
    let id = cluster.propose(add("require touch for destroy on a"));
    assert_eq!(cluster.sign(id, "lead", "lead"), DONE);
    for line in ["allow lead admin on a", &enrol("lead", "lead", "a")] {
        assert_eq!(cluster.refuses("lead", remove(line)), "APPROVERS_MISSING");
    }
    cluster.must("root", add("deny lead all on *"));
    cluster.must("root", add("deny bob user on a"));
}

#[test]
fn a_proposal_ends_with_an_api_key_of_its_requester_but_not_with_other_rules() {
    let mut cluster = enrolled(Cluster::logged_in(), &["ciso", "dpo"]);
    cluster.must("root", add("allow ann operator on a"));
    cluster.must("root", add(&credential("a")));
    cluster.pass(add("require 2 of ciso,dpo,lead for state on a"));
    let refusal = cluster.write_by(("ann", LOGIN), suspend()).unwrap_err();
    assert_eq!(refusal.reason(), "APPROVAL_NEEDED");
    for (line, left) in [("allow ann user on *", 1), (&credential("a"), 0)] {
        cluster.must("root", remove(line));
        assert_eq!(cluster.state.proposals_for(&who("ann")).count(), left);
    }
}

#[test]
fn a_signature_is_bounded() {
    for (bytes, fits) in [(2_000, true), (2_049, false)] {
        let signature = Signature {
            ssh: "s".repeat(bytes),
            ..Signature::default()
        };
        let step = ApprovalStep::Approve(ProposalId(1), signature.into());
        assert_eq!(step.is_bounded(), fits);
    }
}
