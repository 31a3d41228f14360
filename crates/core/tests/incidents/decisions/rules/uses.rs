//! Decisions on uses, and the records that `apply` accepts.

use crate::incidents::cluster::{Cluster, DAY, batch, create_as, key_spec, use_record, who};
use crate::incidents::data_key_lives::registration;
use conclave_core::limits::TEXT_BYTES_MAX;
use conclave_core::{
    Algorithm, Call, Change, DataKeyId, DataKeyUse, Direction, Operation, Outcome, Pairs,
    UseRecord, UseRefusal, VersionNumber,
};

const ID: DataKeyId = DataKeyId([1; 16]);
const USER: &str = "allow ann user on a";

/// The data key is active for a day.
fn with_data_key() -> Cluster {
    let mut cluster = Cluster::with_rules(&[USER]);
    assert!(cluster.records(registration(&cluster, ID, Pairs::default())));
    cluster
}

fn is_malformed(cluster: &Cluster, record: UseRecord) -> bool {
    cluster.clone().apply(batch(1, 1, vec![record])) == Outcome::BatchRefused
}

#[test]
fn a_re_encryption_needs_decrypt_on_its_source_and_encrypt_on_its_destination() {
    let cluster = Cluster::with_rules(&["allow ann decrypt on a", "allow ann encrypt on b"]);
    for (direction, expected) in [
        (Direction::Process, [true, false]),
        (Direction::Protect, [false, true]),
    ] {
        let allows = |name| {
            cluster
                .decide("ann", (Operation::ReEncrypt, direction), name)
                .is_ok()
        };
        assert_eq!(["a/k", "b/k"].map(allows), expected, "{direction:?}");
    }
}

#[test]
fn a_wrong_key_is_refused_for_its_purpose_or_for_its_algorithm() {
    let mut cluster = Cluster::with_rules(&[USER]);
    let mut create = create_as(key_spec("a/rsa", None), [9; 16]);
    if let Change::CreateKey { spec, material, .. } = &mut create {
        spec.algorithm = Algorithm::RsaOaep2048;
        material.public = Some(vec![3; 294].into());
    }
    cluster.must("root", create);
    for (name, words) in [
        ("a/k", "a key for another purpose"),
        ("a/rsa", "a key of another algorithm"),
    ] {
        let denial = cluster
            .decide("ann", (Operation::Decapsulate, Direction::Process), name)
            .unwrap_err();
        assert!(denial.to_string().contains(words), "{denial}");
    }
}

#[test]
fn a_use_counts_for_every_limit_that_matches_its_context() {
    let mut cluster = Cluster::with_rules(&[
        USER,
        "limit ann encrypt 3/day on a",
        "limit ann encrypt 1/day on a when context.tenant = acme",
    ]);
    let recorded = ["acme", "acme", "other", "other", "other"].map(|tenant| {
        let context = Pairs::new([("tenant".into(), tenant.into())].into()).unwrap();
        cluster.records(UseRecord {
            context,
            ..cluster.encryption("ann", 1)
        })
    });
    assert_eq!(recorded, [true, false, true, true, false]);
}

#[test]
fn the_address_in_a_record_is_bounded() {
    let cluster = Cluster::new();
    let records = [TEXT_BYTES_MAX, TEXT_BYTES_MAX + 1]
        .map(|bytes| use_record(&cluster.state, &"x".repeat(bytes)));
    assert_eq!(
        records.map(|record| is_malformed(&cluster, record)),
        [false, true]
    );
}

#[test]
fn a_registration_names_its_key_and_version_unless_it_was_refused() {
    let cluster = Cluster::with_rules(&[USER]);
    for (has_id, has_version, refusal, expected) in [
        (true, true, None, false),
        (true, false, None, true),
        (false, true, None, true),
        (false, false, Some(UseRefusal::KeyNotFound), false),
    ] {
        let mut record = registration(&cluster, ID, Pairs::default());
        let key = record.key.as_mut().unwrap();
        key.id = key.id.filter(|_| has_id);
        key.version = key.version.filter(|_| has_version);
        record.refusal = refusal;
        assert_eq!(
            is_malformed(&cluster, record),
            expected,
            "{has_id} {has_version}"
        );
    }
}

#[test]
fn a_refusal_of_a_data_key_holds_only_for_the_version_that_wraps_it() {
    let cluster = with_data_key();
    let revision = cluster.state.keys().data_key(ID).unwrap().revision;
    let refused = Some(UseRefusal::KeyState);
    for (version, refusal, expected) in [(1, refused, true), (2, refused, false), (2, None, true)] {
        let mut record = UseRecord {
            operation: Operation::DecryptDataKey,
            data_key: Some(DataKeyUse::Of { id: ID, revision }.into()),
            refusal,
            ..cluster.encryption("ann", 1)
        };
        record.key.as_mut().unwrap().version = Some(VersionNumber(version));
        assert_eq!(
            cluster.state.is_decision_current(&record),
            expected,
            "{record:?}"
        );
    }
}

#[test]
fn a_deactivated_data_key_processes_data_but_protects_none() {
    let mut cluster = with_data_key();
    cluster.tick_at(DAY);
    let (state, ann) = (&cluster.state, who("ann"));
    let data_key = (ID, state.keys().data_key(ID).unwrap());
    let decide = |direction| {
        state.decide_life(
            &Call::of(&ann),
            data_key,
            Some(direction),
            &mut use_record(state, ""),
        )
    };
    assert_eq!(decide(Direction::Process), Ok(()));
    let denial = decide(Direction::Protect).unwrap_err().to_string();
    assert!(denial.ends_with("cannot protect new data"), "{denial}");
}
