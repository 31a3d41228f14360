//! Personal data that was forgotten must not come back, and must not be guessed from what remains.

use crate::incidents::cluster::{Cluster, batch, use_record};
use crate::incidents::rules::add;
use conclave_core::audit::Reach;
use conclave_core::{
    AuditRecord, AuditSequence, Body, Change, EncryptionContext, NodeId, Outcome, Permission,
    Refusal, Revision, Table, TimeMs, UseRecord, Written, limits, sha256,
};
use prost::Message as _;

const ALICE: &str = "alice@customers.example";
const BRUNO: &str = "bruno@customers.example";
const ADDRESS: &str = "192.0.2.7:4711";

fn has(row: &[u8], part: &[u8]) -> bool {
    row.windows(part.len()).any(|window| window == part)
}

fn about(cluster: &Cluster, customer: &str) -> UseRecord {
    let context = [("customer".to_owned(), customer.to_owned())];
    let context = EncryptionContext::new(context.into()).expect("small");
    UseRecord {
        destination_context: context.clone(),
        context,
        ..use_record(&cluster.state, ADDRESS)
    }
}

/// A cluster with three uses: for Alice, for Alice again, and for Bruno. Returns the number of the first one.
fn with_customers() -> (Cluster, u64) {
    let mut cluster = Cluster::new();
    cluster.must("root", add("allow ann user on a"));
    let first = cluster.state.audit().size();
    let records = [ALICE, ALICE, BRUNO].map(|customer| about(&cluster, customer));
    let outcome = cluster.apply(batch(1, 0, records.into()));
    assert!(matches!(outcome, Outcome::Verdicts(_)));
    (cluster, first)
}

fn forget(records: impl IntoIterator<Item = u64>) -> Change {
    let records = records.into_iter().map(AuditSequence).collect();
    Change::ForgetPersonalData { records }
}

#[test]
fn a_forgotten_value_that_is_still_in_a_row() {
    let (mut cluster, first) = with_customers();
    let holds = |cluster: &Cluster, text: &str| {
        let rows = cluster.clone().rows().into_iter();
        let rows = rows.filter(|(_, row)| has(row, text.as_bytes()));
        rows.map(|((table, _), _)| table).collect::<Vec<_>>()
    };
    assert_eq!(holds(&cluster, ALICE), [Table::PersonalData; 2]);
    let leaves = |cluster: &Cluster| {
        let rows = cluster.clone().rows().into_iter();
        let rows = rows.filter(|((table, _), _)| *table == Table::Audit);
        rows.map(|(_, leaf)| leaf).collect::<Vec<_>>()
    };
    let before = leaves(&cluster);
    cluster.must("root", forget([first, first + 1]));
    assert_eq!(holds(&cluster, ALICE), []);
    assert_eq!(holds(&cluster, BRUNO), [Table::PersonalData]);
    let after = leaves(&cluster);
    assert_eq!(after[..before.len()], before, "every proof is still good");
    let [told] = &after[before.len()..] else {
        panic!("one record says what was forgotten");
    };
    let told = AuditRecord::decode(told.as_slice()).expect("a record");
    assert_eq!(told.operation, "ForgetPersonalData");
    assert_eq!(told.forgotten_records, [first, first + 1]);
    assert_eq!(told.destruction_revision, cluster.index);
    // Each node must now erase what its files still have.
    let due = cluster.state.erasures().due(NodeId(1));
    assert_eq!(due, Some(Revision(cluster.index)));
    assert_eq!(
        cluster.state.erasures().forgotten(),
        Revision(cluster.index)
    );
    assert_eq!(cluster.reloaded(), cluster.state);
}

/// Whoever guesses a value must not find out from the log whether the guess is right.
#[test]
fn a_forgotten_value_that_is_guessed() {
    let (mut cluster, first) = with_customers();
    let rows = cluster.rows();
    let row = |table, sequence: u64| &rows[&(table, sequence.to_be_bytes().to_vec())];
    let hash = |sequence| {
        let leaf = AuditRecord::decode(row(Table::Audit, sequence).as_slice()).expect("a record");
        leaf.personal_data_hash
    };
    let [one, two, other] = [0, 1, 2].map(|n| row(Table::PersonalData, first + n));
    assert_eq!(hash(first), sha256(one));
    assert_eq!(one.len(), two.len());
    assert_ne!(
        hash(first),
        hash(first + 1),
        "the same values, with other salts"
    );
    // The message begins with the salt: two bytes for the field and its length, then 32 bytes.
    let salts = [one, two, other].map(|message| &message[2..34]);
    assert!(salts[0] != salts[1] && salts[1] != salts[2] && salts[0] != salts[2]);
    for (name, value) in &rows {
        let is_own = *name == (Table::PersonalData, first.to_be_bytes().to_vec());
        assert_eq!(has(value, salts[0]), is_own, "{name:?}");
    }
}

#[test]
fn forgetting_more_than_was_asked_for() {
    let (mut cluster, first) = with_customers();
    cluster.must("root", add("allow ops operator on *"));
    cluster.must("root", add("allow eve admin on a"));
    let before = cluster.state.erasures().destroyed();
    for name in ["ops", "eve", "ann", "nobody"] {
        let denied = Refusal::PermissionDenied(Permission::ForgetPersonalData.into());
        assert_eq!(cluster.write(name, forget([first])), Err(denied));
    }
    let only_for_nodes = cluster.write("root", Change::Archived(Reach::default()));
    assert!(matches!(only_for_nodes, Err(Refusal::PermissionDenied(_))));
    let size = cluster.state.audit().size();
    let missing = Refusal::RecordNotFound {
        record: AuditSequence(size),
        size,
    };
    assert_eq!(cluster.write("root", forget([first, size])), Err(missing));
    let too_many = limits::FORGOTTEN_RECORDS_MAX as u64 + 1;
    for records in [0..0, 0..too_many] {
        let refused = cluster
            .write("root", forget(records))
            .expect_err("too few or too many");
        assert_eq!(refused.reason(), "MALFORMED");
    }
    assert_eq!(
        cluster.state.erasures().destroyed(),
        before,
        "nothing to erase"
    );
    let kept = cluster.clone().rows();
    let row = (Table::PersonalData, first.to_be_bytes().to_vec());
    assert!(has(&kept[&row], ALICE.as_bytes()));
    // What is forgotten already can be forgotten again, so that a list of records can be sent twice.
    for _ in 0..2 {
        assert_eq!(cluster.write("root", forget([first])), Ok(Written::Done));
    }
}

/// A node takes no snapshot while it has something to erase. If each request added to this work, the log would grow for ever.
#[test]
fn forgetting_all_the_time() {
    let (mut cluster, first) = with_customers();
    cluster.must("root", forget([first]));
    let round = Revision(cluster.index);
    cluster.must("root", forget([first + 1]));
    cluster.time += limits::FORGETTING_ROUNDS_APART_MS - 1;
    cluster.apply(Body::Tick);
    assert_eq!(cluster.state.erasures().destroyed(), round);
    assert!(!cluster.state.is_due(TimeMs(cluster.time)));

    cluster.time += 1;
    assert!(cluster.state.is_due(TimeMs(cluster.time)));
    cluster.apply(Body::Tick);
    assert_eq!(
        cluster.state.erasures().destroyed(),
        Revision(cluster.index)
    );
    assert!(!cluster.state.is_due(TimeMs(u64::MAX)));
}
