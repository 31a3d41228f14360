//! Attacks on uses, batches and the audit log.

use crate::incidents::cluster::{
    Cluster, batch, create, custody, transition, transition_of, use_record,
};
use crate::incidents::rules::{add, remove};
use conclave_core::{
    AuditOutcome, Change, CustodyEvent, Outcome, Revision, Scope, State, Transition, Verdict,
    limits,
};
use prost::Message as _;

/// A result is released only for a record in the log. So two batches with the same id must not share verdicts. This can happen when
/// a node starts twice with the same clock.
#[test]
fn result_without_its_audit_record() {
    let mut cluster = Cluster::new();
    let one = use_record(&cluster.state, "one");
    let two = use_record(&cluster.state, "two");
    let first = cluster.apply(batch(5, 0, vec![one.clone()]));
    assert!(matches!(&first, Outcome::Verdicts(it) if it.len() == 1));
    let size = cluster.state.audit().size();
    assert_eq!(cluster.apply(batch(5, 0, vec![one.clone()])), first);
    assert_eq!(cluster.apply(batch(5, 0, vec![two])), Outcome::BatchRefused);
    assert_eq!(cluster.state.audit().size(), size);
    // A clock that is set back between two starts of a node does not stop the node's uses.
    for sequence in 1..=limits::BATCHES_PER_NODE_MAX as u64 {
        cluster.apply(batch(5, sequence, vec![one.clone()]));
    }
    assert_eq!(
        cluster.apply(batch(5, 0, vec![one.clone()])),
        Outcome::BatchRefused
    );
    let restarted = cluster.apply(batch(4, 0, vec![one.clone()]));
    assert!(matches!(restarted, Outcome::Verdicts(_)));
    assert_eq!(cluster.apply(batch(4, 0, vec![one.clone()])), restarted);
    assert_eq!(
        cluster.apply(batch(5, 999, vec![one])),
        Outcome::BatchRefused,
        "a dead process"
    );
}

/// Text that a caller chooses never makes a record large.
#[test]
fn audit_log_flooded_by_text() {
    let mut cluster = Cluster::new();
    let long = "x".repeat(limits::TEXT_BYTES_MAX + 1);
    let sealed = CustodyEvent::Sealed {
        reason: long.clone(),
    };
    let refused = CustodyEvent::ShareRefused {
        custodian: None,
        reason: long.clone(),
    };
    for event in [sealed, refused] {
        for by in ["root", "nobody"] {
            let answer = cluster.write(by, Change::Custody(event.clone()));
            assert_eq!(answer.expect_err("too long").reason(), "MALFORMED");
        }
    }
    let record = use_record(&cluster.state, &long);
    assert_eq!(
        cluster.apply(batch(1, 0, vec![record])),
        Outcome::BatchRefused
    );
    let many = vec![use_record(&cluster.state, ""); limits::RECORDS_PER_BATCH_MAX + 1];
    assert_eq!(cluster.apply(batch(1, 0, many)), Outcome::BatchRefused);
    let mut large = custody();
    large.custodians[0].recipient = "r".repeat(limits::RECIPIENT_BYTES_MAX + 1);
    let answer = cluster.write("root", Change::InitCustody(Box::new(large)));
    assert_eq!(answer.expect_err("too long").reason(), "MALFORMED");
    assert!(
        cluster
            .leaves()
            .iter()
            .all(|leaf| leaf.encoded_len() < 1_024)
    );
}

/// If the state changes between the decision and the log, the record does not count.
#[test]
fn check_then_use() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create("a/k", 1, None));
    cluster.must("root", add("allow ann user on a"));
    let revoke = remove("allow ann user on a");
    let other_rule = add("allow bob user on a");
    let everywhere = add("allow bob user on *");
    let version = transition_of("a/k", Some(1), Transition::Deactivate);
    for change in [
        transition("a/k", Transition::Suspend),
        revoke,
        other_rule,
        everywhere,
        version,
    ] {
        let mut cluster = cluster.clone();
        let record = cluster.encryption("ann", 1);
        cluster.must("root", change);
        let size = cluster.state.audit().size();
        let outcome = cluster.apply(batch(1, 0, vec![record]));
        assert_eq!(outcome, Outcome::Verdicts(vec![Verdict::Retry]));
        assert_eq!(cluster.state.audit().size(), size);
    }
    let record = cluster.encryption("ann", 1);
    let outcome = cluster.apply(batch(1, 0, vec![record.clone()]));
    assert!(matches!(&outcome, Outcome::Verdicts(it) if it[0] != Verdict::Retry));
    // A lagging node refused a use before the key existed. This refusal does not count either.
    let mut record = record;
    if let Some(used) = &mut record.key {
        *used = State::new().refused_key(&used.name, None);
        assert_eq!(used.revision, Revision(0));
    }
    let outcome = cluster.apply(batch(1, 1, vec![record]));
    assert_eq!(outcome, Outcome::Verdicts(vec![Verdict::Retry]));
}

/// If a tenant grants and revokes all the time, nodes need not decide the uses of other tenants again.
#[test]
fn rules_of_one_tenant_disturb_no_other() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create("a/k", 1, None));
    cluster.must("root", add("allow ann user on a"));
    cluster.must("root", add("allow eve admin on b"));
    let of_key = cluster.encryption("ann", 1);
    let random = use_record(&cluster.state, "10.0.0.1");
    let mine = "allow ann user on b";
    for (sequence, change) in [add(mine), remove(mine)]
        .into_iter()
        .cycle()
        .take(8)
        .enumerate()
    {
        cluster.must("eve", change);
        let records = vec![of_key.clone(), random.clone()];
        let outcome = cluster.apply(batch(1, sequence as u64, records));
        let Outcome::Verdicts(verdicts) = outcome else {
            panic!("{outcome:?}");
        };
        assert!(!verdicts.contains(&Verdict::Retry));
    }
}

/// A principal lost the last grant on a keyring. A node that has not heard of this yet cannot let him use the keys, whatever was
/// granted elsewhere before.
#[test]
fn a_use_behind_the_last_revocation_on_a_keyring() {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create("a/k", 1, None));
    let mine = "allow ann user on a";
    cluster.must("root", add(mine));
    cluster.must("root", add("allow bob user on *"));
    let record = cluster.encryption("ann", 1);
    cluster.must("root", remove(mine));
    let outcome = cluster.apply(batch(1, 0, vec![record]));
    assert_eq!(outcome, Outcome::Verdicts(vec![Verdict::Retry]));
}

/// The record of a write has the revision that the decision read, not the one after the write. It has no id of a key that was not
/// created.
#[test]
fn audit_record_of_a_write() {
    let mut cluster = Cluster::with_custody();
    let formed = cluster.state.access().revision(&Scope::All);
    cluster.leaves();
    cluster.must("root", add("allow ann user on a"));
    let leaf = cluster.leaves().remove(0);
    assert_eq!(leaf.access_revision, formed.0);
    cluster.must("root", create("a/k", 1, None));
    cluster
        .write("root", create("a/k", 2, None))
        .expect_err("it is taken");
    let leaves = cluster.leaves();
    let ids: Vec<_> = leaves.iter().map(|leaf| leaf.key_id.clone()).collect();
    assert_eq!(ids, [vec![1; 16], vec![1; 16]]);
    assert_eq!(leaves[1].outcome(), AuditOutcome::Failed);
}
