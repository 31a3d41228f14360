//! Attacks on proposals. Signatures are plain text here; `chaos/e2e/tests/access` has real ones.

use crate::incidents::cluster::{Cluster, create, destroy, key, transition, who};
use crate::incidents::logins::{LOGIN, refresh};
use crate::incidents::rules::{add, label, remove};
use crate::incidents::shared_entries::share;
use conclave_core::access::{ApprovalStep, Export};
use conclave_core::members::{Member, Membership};
use conclave_core::refusal::ApprovalRefusal as No;
use conclave_core::rules::{ACTS, Permission};
use conclave_core::{
    Body, Change, KeyState, LogIndex, NodeId, Operation, ProposalId, Refusal, Signature,
    Transition, UseRecord, VersionNumber, Written,
};

const REQUIRE: &str = "require 2 of ciso,dpo,lead or custodians for export,state,access on a";
pub(crate) const COUNTS: Result<Written, Refusal> = Ok(Written::Done);
pub(crate) const DONE: Result<Written, Refusal> = Ok(Written::Approved);

pub(crate) fn enrol(name: &str, key: &str, keyring: &str) -> String {
    format!("enrol {name} SHA256:{key:0<43} on {keyring}")
}

pub(crate) fn suspend() -> Change {
    transition("a/k", Transition::Suspend)
}

impl Cluster {
    pub(crate) fn guarded() -> Self {
        let mut it = Self::with_rules(&[
            "allow lead admin,user on a",
            "allow dev user on a when label.env = dev",
            "close a",
        ]);
        let member = |n| {
            (
                NodeId(n),
                Member {
                    api: format!("kms{n}:1"),
                    ..Member::default()
                },
            )
        };
        it.state.apply_membership(
            LogIndex(0),
            NodeId(1),
            &Membership {
                voters: vec![[1, 2].map(NodeId).into()],
                nodes: [1, 2].map(member).into(),
            },
        );
        assert_eq!(it.refuses("lead", add(REQUIRE)), "APPROVERS_MISSING");
        for name in ["ciso", "dpo", "lead", "dora", "emil"] {
            it.must("lead", add(&enrol(name, name, "a")));
        }
        it.pass(add(REQUIRE));
        it
    }

    pub(crate) fn propose(&mut self, change: Change) -> ProposalId {
        match self.write("lead", change) {
            Err(Refusal::Approval(No::Needed { id, .. })) => id,
            other => panic!("no proposal: {other:?}"),
        }
    }

    /// `how` is the name of the key, and perhaps `@` and the host of a page.
    pub(crate) fn sign(&mut self, id: ProposalId, by: &str, how: &str) -> Result<Written, Refusal> {
        let statement = self
            .state
            .proposals_for(&who("lead"))
            .find(|it| it.0 == id)
            .map(|it| it.1.statement.clone());
        let signature = Signature {
            ssh: format!("{how}{}", statement.unwrap_or_default()),
            ..Signature::default()
        };
        self.write(
            by,
            Change::Approval(ApprovalStep::Approve(id, signature.into())),
        )
    }

    pub(crate) fn pass(&mut self, change: Change) {
        let id = self.propose(change);
        assert_eq!(
            ["ciso", "dpo"].map(|it| self.sign(id, it, it)),
            [COUNTS, DONE]
        );
    }
}

#[test]
fn destroy_is_no_way_round_the_approvals_for_state() {
    let mut cluster = Cluster::guarded();
    cluster.pass(destroy("a/k", None, 1));
    cluster.pass(transition("a/k", Transition::CancelDestruction));
    cluster.pass(transition("a/k", Transition::Enable));
    cluster.pass(transition("a/k", Transition::Deactivate));
    cluster.must("lead", destroy("a/k", None, 1));
}

#[test]
fn a_shared_entry_is_no_way_round_the_approvals() {
    let mut cluster = Cluster::guarded();
    let writes = vec![
        (98, "lead", create("a/new", 99, None)),
        (99, "lead", suspend()),
    ];
    assert!(!ACTS.contains(&Permission::CreateKey));
    assert_eq!(share(&mut cluster, writes), ["", "CONFLICT"]);
    assert_eq!(cluster.key_state("a/k"), KeyState::Active);
}

#[test]
fn the_last_approval_carries_out_the_change_once() {
    let mut cluster = Cluster::guarded();
    assert_eq!(
        cluster.refuses("lead", transition("a/k", Transition::Resume)),
        "KEY_STATE"
    );
    let id = cluster.propose(suspend());
    assert_eq!(cluster.propose(suspend()), id);
    // One approver and one custodian are no quorum of either kind.
    assert_eq!(
        ["ciso", "dora"].map(|it| cluster.sign(id, it, it)),
        [COUNTS; 2]
    );
    assert_eq!(cluster.reloaded(), cluster.state);
    assert_eq!(cluster.key_state("a/k"), KeyState::Active);
    assert_eq!(cluster.sign(id, "emil", "emil"), DONE);
    assert_eq!(cluster.key_state("a/k"), KeyState::Suspended);
    let records: Vec<_> = cluster
        .leaves()
        .into_iter()
        .map(|it| (it.principal, it.proposal_id, it.signature.is_some()))
        .collect();
    assert_eq!(
        records,
        [("emil".into(), id.0, true), ("lead".into(), id.0, false)]
    );
    assert!(cluster.sign(id, "dpo", "dpo").is_err());
}

#[test]
fn a_proposal_ends_with_its_time_its_target_and_its_requester() {
    let mut base = Cluster::guarded();
    let id = base.propose(suspend());
    assert_eq!(base.sign(id, "ciso", "ciso"), COUNTS);
    let after = |event: &dyn Fn(&mut Cluster)| {
        let mut cluster = base.clone();
        event(&mut cluster);
        let answer = cluster.sign(id, "dpo", "dpo");
        assert_eq!(
            cluster.key_state("a/k") == KeyState::Suspended,
            answer == DONE
        );
        answer.map_err(|it| it.reason().as_str())
    };
    assert_eq!(after(&|it| it.time += 86_399_999), Ok(Written::Approved));
    assert_eq!(after(&|it| it.time += 86_400_000), Err("PROPOSAL_VOID"));
    assert_eq!(
        after(&|it| it.must("lead", label("team", "x"))),
        Err("PROPOSAL_VOID")
    );
    assert_eq!(
        after(&|it| it.must("root", add("deny lead all on *"))),
        Err("PERMISSION_DENIED")
    );
    assert_eq!(
        after(&|it| it.must("lead", Change::Approval(ApprovalStep::Withdraw(id)))),
        Err("PERMISSION_DENIED")
    );
    assert_eq!(
        after(&|it| it.pass(remove(&enrol("ciso", "ciso", "a")))),
        Ok(Written::Done)
    );
    base.time += 90_000_000;
    base.apply(Body::Tick);
    assert_eq!(base.state.proposals_for(&who("lead")).count(), 0);
}

#[test]
fn each_person_each_key_and_each_page_counts_once() {
    let mut cluster = Cluster::guarded();
    cluster.pass(add(&enrol("ciso", "spare", "a")));
    cluster.pass(add(&enrol("dpo", "ciso", "a")));
    let id = cluster.propose(suspend());
    assert_eq!(
        cluster.sign(id, "ciso", "ciso@evil"),
        Err(No::ForeignPage.into())
    );
    assert_eq!(cluster.sign(id, "ciso", "ciso@kms1"), COUNTS);
    assert_eq!(
        cluster.sign(id, "ciso", "spare@kms1"),
        Err(No::Twice.into())
    );
    assert_eq!(cluster.sign(id, "dpo", "ciso"), Err(No::Twice.into()));
    assert_eq!(cluster.clone().sign(id, "ciso", "spare"), COUNTS);
    assert_eq!(cluster.sign(id, "dpo", "dpo@kms1"), COUNTS);
    assert_eq!(
        ["dpo@kms2", "dpo"].map(|it| cluster.clone().sign(id, "dpo", it)),
        [DONE; 2]
    );
}

#[test]
fn a_label_in_a_rule_needs_approval_and_cannot_fake_a_statement() {
    let mut cluster = Cluster::guarded();
    let remove = ["x\n  set \u{202e}".to_owned(), "env".to_owned()].into();
    cluster.propose(Change::SetLabels {
        name: key("a/k"),
        set: conclave_core::Labels::default(),
        remove,
    });
    let statement = cluster.leaves().pop().unwrap().statement;
    assert!(
        statement.contains(
            "    remove \"env\"\n    remove \"x\\n  set \\u{202e}\"\n  where key a/k has"
        ),
        "{statement}"
    );
}

/// Also if a node does not look for the approval.
#[test]
fn the_log_takes_only_the_approved_export() {
    let mut cluster = Cluster::guarded();
    let base = cluster.encryption("lead", 1);
    let to = |byte| UseRecord {
        operation: Operation::ExportKey,
        exported_to: Some([byte; 32]),
        ..base.clone()
    };
    let change = Change::Approval(ApprovalStep::Export(Export::of(&to(1)).unwrap().into()));
    cluster.propose(change.clone());
    assert!(!cluster.records(to(1)));
    cluster.pass(change);
    assert_eq!(
        [
            to(1),
            to(2),
            UseRecord {
                principal: who("dev"),
                ..to(1)
            }
        ]
        .map(|it| cluster.records(it)),
        [true, false, false]
    );
    cluster.time += 86_400_000;
    assert!(!cluster.records(to(1)));
}

#[test]
fn an_approved_export_does_not_follow_a_name_to_another_key() {
    let mut cluster = Cluster::guarded();
    let export = |it: &Cluster| UseRecord {
        operation: Operation::ExportKey,
        destination: Some(it.state.refused_key(&key("b/k"), Some(VersionNumber(1)))),
        ..it.encryption("lead", 1)
    };
    cluster.pass(Change::Approval(ApprovalStep::Export(
        Export::of(&export(&cluster)).unwrap().into(),
    )));
    assert!(cluster.state.is_use_approved(&export(&cluster)));
    for change in [
        destroy("b/k", None, 1),
        Change::ReleaseName { name: key("b/k") },
        create("b/k", 9, None),
    ] {
        cluster.must("root", change);
    }
    assert!(!cluster.reloaded().is_use_approved(&export(&cluster)));
}

#[test]
fn approvers_see_which_name_is_released() {
    let mut cluster = Cluster::guarded();
    cluster.pass(add("require 2 of ciso,dpo,lead for destroy on a"));
    cluster.propose(Change::ReleaseName { name: key("a/k") });
    let statement = cluster.leaves().pop().unwrap().statement;
    assert!(
        statement.ends_with(&format!(
            "  release the name of key a/k\n  where key a/k has the id {}\n",
            "01".repeat(16)
        )),
        "{statement}"
    );
}

/// Segments count on this bound.
#[test]
fn no_change_of_rules_makes_a_leaf_of_64_kib() {
    let long = |n| {
        crate::incidents::rules::rule(&format!(
            "allow p{n} read on a when label.l = \"{}\"",
            "é".repeat(237)
        ))
    };
    let change = Change::Rules(conclave_core::RulesChange {
        add: (0..100).map(long).collect(),
        ..Default::default()
    });
    let (mut free, mut guarded) = (Cluster::new(), Cluster::guarded());
    free.must("root", change.clone());
    assert_eq!(guarded.refuses("lead", change), "LIMIT_REACHED");
    assert!(
        free.leaves()
            .iter()
            .chain(&guarded.leaves())
            .all(|it| it.to_leaf().len() < 64 << 10)
    );
}

#[test]
fn one_keyring_leaves_room_for_the_proposals_of_others() {
    let mut cluster = Cluster::guarded();
    cluster.pass(add("allow * state on a"));
    let reasons: Vec<_> = (0..101)
        .map(|n| cluster.refuses(&format!("p{n}"), suspend()))
        .collect();
    assert_eq!(reasons[99..], ["APPROVAL_NEEDED", "LIMIT_REACHED"]);
    cluster.must("root", add(&enrol("root", "root", "b")));
    assert_eq!(
        cluster.refuses("root", add("require touch for export on b")),
        "APPROVAL_NEEDED"
    );
    // This makes all proposals about the key void.
    cluster.must("lead", label("team", "x"));
    cluster.propose(suspend());
}

#[test]
fn a_policy_that_deactivates_versions_needs_the_approvals_of_state() {
    let policy = conclave_core::RewrapPolicy {
        deactivate_old: true,
        ..Default::default()
    };
    Cluster::guarded().propose(Change::SetRewrap {
        name: key("a/k"),
        policy,
    });
}

#[test]
fn the_guard_on_all_keyrings_stays_while_an_open_keyring_relies_on_it() {
    let (mut cluster, above) = (
        Cluster::guarded(),
        "require 2 of ciso,dpo,lead for access on *",
    );
    for line in [
        "allow lead admin on *",
        &enrol("ciso", "ciso", "*"),
        &enrol("dpo", "dpo", "*"),
    ] {
        cluster.must("root", add(line));
    }
    cluster.pass(add(above));
    cluster.pass(remove("close a"));
    assert_eq!(cluster.refuses("lead", remove(above)), "KEYRING_OPEN");
}

#[test]
fn a_proposal_outlives_its_login_but_not_its_binding_or_its_certificate() {
    let binding = "bind lead to https://i.example when sub = 1";
    let revocation = format!("revoke certificate {}", "05".repeat(32));
    for (change, is_done) in [
        (add("allow x user on b"), true),
        (remove(binding), false),
        (add(&revocation), false),
    ] {
        let mut cluster = Cluster::guarded();
        cluster.pass(add("admit lead on a"));
        for change in [
            add("issuer https://i.example"),
            add(binding),
            add("allow root refresh on *"),
            refresh(""),
        ] {
            cluster.must("root", change);
        }
        cluster
            .write_by(("lead", LOGIN), cluster.login(binding))
            .unwrap();
        let Err(Refusal::Approval(No::Needed { id, .. })) =
            cluster.write_by(("lead", LOGIN), suspend())
        else {
            panic!("no proposal");
        };
        cluster.time += 5 * 3_600_000;
        cluster.must("root", change);
        // A new rule does not bring the proposal back.
        cluster.must("root", add(binding));
        drop(cluster.write("root", remove(&revocation)));
        assert_eq!(cluster.sign(id, "ciso", "ciso") == COUNTS, is_done);
        assert_eq!(cluster.sign(id, "dpo", "dpo") == DONE, is_done);
    }
}

#[test]
fn only_new_keys_of_an_issuer_wait_for_approvals() {
    let mut cluster = Cluster::with_rules(&[
        "issuer https://i.example",
        "allow timer refresh on *",
        &enrol("ciso", "ciso", "*"),
        &enrol("dpo", "dpo", "*"),
    ]);
    let mut approve = |name, change| {
        let Err(Refusal::Approval(No::Needed { id, .. })) = cluster.write(name, change) else {
            panic!("no proposal");
        };
        assert_eq!(cluster.state.logins().key_set("https://i.example"), None);
        assert_eq!(cluster.sign(id, "ciso", "ciso"), COUNTS);
        assert_eq!(cluster.sign(id, "dpo", "dpo"), DONE);
    };
    approve("root", add("require 2 of ciso,dpo,lead for refresh on *"));
    approve("timer", refresh("one"));
    cluster.must("timer", refresh("one"));
    let [old, new] = ["withdrawn", "two"].map(|it| match cluster.write("timer", refresh(it)) {
        Err(Refusal::Approval(No::Needed { id, .. })) => id,
        other => panic!("no proposal: {other:?}"),
    });
    let keys = |it: &Cluster| {
        it.state
            .logins()
            .key_set("https://i.example")
            .unwrap()
            .text
            .clone()
    };
    assert_eq!(cluster.sign(old, "ciso", "ciso"), COUNTS);
    assert_eq!(keys(&cluster), "one");
    assert_eq!(
        ["ciso", "dpo"].map(|it| cluster.sign(new, it, it)),
        [COUNTS, DONE]
    );
    assert!(cluster.sign(old, "dpo", "dpo").is_err());
    assert_eq!(keys(&cluster), "two");
}
