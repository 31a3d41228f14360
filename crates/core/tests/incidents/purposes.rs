//! Attacks that use keys for what they were not made for, such as a decryption that gives away a signature, or a key agreement with
//! a key that is only for decryption.

use crate::incidents::cluster::{Cluster, create, transition};
use crate::incidents::rules::add;
use conclave_core::{
    Algorithm, Change, Direction, KeyState, Operation, Protection, Purpose, Refusal, Transition,
    UseRefusal,
};

/// Every operation that takes a key, the purpose that it needs, and how the names of its algorithms begin.
const OPERATIONS: [(Operation, &str, &str); 15] = [
    (Operation::Encrypt, "ENCRYPT", ""),
    (Operation::Decrypt, "ENCRYPT", ""),
    (Operation::GenerateDataKey, "ENCRYPT", ""),
    (Operation::GenerateDataKeyPair, "ENCRYPT", ""),
    (Operation::RegisterDataKey, "ENCRYPT", ""),
    (Operation::ReEncrypt, "ENCRYPT", ""),
    (Operation::GenerateMac, "MAC", ""),
    (Operation::VerifyMac, "MAC", ""),
    (Operation::Sign, "SIGN", ""),
    (Operation::Verify, "SIGN", ""),
    (
        Operation::AsymmetricDecrypt,
        "ASYMMETRIC-DECRYPT",
        "rsa-oaep-",
    ),
    (Operation::DecryptForeign, "ENCRYPT", ""),
    (
        Operation::AsymmetricEncrypt,
        "ASYMMETRIC-DECRYPT",
        "rsa-oaep-",
    ),
    (Operation::Decapsulate, "ASYMMETRIC-DECRYPT", "ml-kem-"),
    (Operation::DeriveSharedSecret, "AGREE", ""),
];

/// The purpose of an algorithm and what HSMs have of it, as docs/start/algorithms.md says.
fn documented(algorithm: Algorithm) -> (&'static str, &'static str) {
    let name = format!("`{}`", algorithm.as_str());
    let mut lines = include_str!("../../../../docs/start/algorithms.md").lines();
    let row = lines.find(|line| line.starts_with('|') && line.contains(&name));
    let cells: Vec<_> = row.expect(&name).split('|').map(str::trim).collect();
    (cells[1], cells[4])
}

fn of(algorithm: Algorithm, protection: Protection, number: u8) -> Change {
    let mut change = create(&format!("a/{number}"), number, None);
    if let Change::CreateKey { spec, material, .. } = &mut change {
        (spec.algorithm, spec.protection) = (algorithm, protection);
        if algorithm.purpose().has_public_key() {
            material.public = Some(vec![8; 91].into_boxed_slice());
        }
    }
    change
}

/// A cluster with a key of each algorithm, which `ann` may use. The keys are `a/0`, `a/1` and so on.
fn cluster() -> Cluster {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", add("allow ann user on *"));
    for (number, algorithm) in (0..).zip(Algorithm::ALL.iter().copied()) {
        cluster.must("root", of(algorithm, Protection::Software, number));
    }
    cluster
}

fn refused(cluster: &Cluster, name: &str, operation: Operation) -> Option<UseRefusal> {
    let decided = cluster.decide("ann", (operation, Direction::Process), name);
    decided.err().map(|denial| denial.refusal())
}

#[test]
fn cross_purpose_use() {
    let cluster = cluster();
    for (operation, purpose, beginning) in OPERATIONS {
        for (number, algorithm) in Algorithm::ALL.iter().copied().enumerate() {
            let is_for_it = documented(algorithm).0 == purpose;
            let fits = is_for_it && algorithm.as_str().starts_with(beginning);
            assert_eq!(operation.takes(algorithm), fits, "{operation:?}");
            let refusal = refused(&cluster, &format!("a/{number}"), operation);
            let expected = (!fits).then_some(UseRefusal::KeyPurpose);
            assert_eq!(refusal, expected, "{operation:?} under {algorithm:?}");
        }
    }
    assert!(
        Algorithm::ALL
            .iter()
            .all(|it| !Operation::GenerateRandom.takes(*it))
    );
}

/// Each algorithm needs its own name, because the name is bound into wrapped material.
#[test]
fn names_of_algorithms_and_purposes_are_their_own() {
    let names = Algorithm::ALL.iter().map(|it| it.as_str());
    let distinct: std::collections::BTreeSet<_> = names.collect();
    assert_eq!(distinct.len(), Algorithm::ALL.len());
    let purposes = Algorithm::ALL.iter().map(|it| it.purpose());
    let purposes = purposes.map(|it| (it.as_str(), it.to_string()));
    let distinct: std::collections::BTreeSet<_> = purposes.collect();
    assert_eq!(distinct.len(), 5);
    assert_eq!(Purpose::AsymmetricDecrypt.to_string(), "ASYMMETRIC-DECRYPT");
}

#[test]
fn what_no_hsm_has_is_not_created_there() {
    let mut cluster = Cluster::with_custody();
    for (number, algorithm) in (0..).zip(Algorithm::ALL.iter().copied()) {
        let made = cluster.write("root", of(algorithm, Protection::Hsm, number));
        let malformed = matches!(made, Err(Refusal::Malformed(_)));
        let expected = documented(algorithm).1.is_empty();
        assert_eq!(malformed, expected, "{algorithm:?}: {made:?}");
    }
}

/// Others encrypted, encapsulated or agreed on a secret with the public key. It can still be opened while the key is suspended,
/// but not after the key is deactivated.
#[test]
fn opening_what_others_made_is_processing() {
    for (name, operation) in [
        ("a/12", Operation::AsymmetricDecrypt),
        ("a/15", Operation::Decapsulate),
        ("a/16", Operation::DeriveSharedSecret),
    ] {
        let mut cluster = cluster();
        let step = |cluster: &mut Cluster, step| cluster.must("root", transition(name, step));
        assert_eq!(refused(&cluster, name, operation), None);
        step(&mut cluster, Transition::Suspend);
        assert_eq!(refused(&cluster, name, operation), None, "SUSPENDED");
        step(&mut cluster, Transition::MarkCompromised);
        assert_eq!(cluster.key_state(name), KeyState::Compromised);
        let compromised = Some(UseRefusal::KeyCompromised);
        assert_eq!(refused(&cluster, name, operation), compromised);
        cluster.must("root", add("allow ann use-compromised on *"));
        assert_eq!(refused(&cluster, name, operation), None, "COMPROMISED");

        let mut cluster = self::cluster();
        step(&mut cluster, Transition::Deactivate);
        let state = Some(UseRefusal::KeyState);
        assert_eq!(refused(&cluster, name, operation), state, "DEACTIVATED");
    }
}
