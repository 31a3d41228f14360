//! Only custodians lead a verifier to a new audit key, and the old key then ends.
#![allow(clippy::unwrap_used, reason = "tests")]

use conclave_crypto::audit::{checkpoint, verifier_key};
use conclave_crypto::custodian::CustodianKey;
use conclave_crypto::succession::{AuditKeys, sign, verify_checkpoint};
use conclave_crypto::{AuditSigningSeed, CryptoError, Share};

fn seed(number: u8) -> AuditSigningSeed {
    AuditSigningSeed::from_fn(|it| it.fill(number))
}

fn key(number: u8) -> String {
    verifier_key(&seed(number), "log").unwrap()
}

fn custodian(number: u8) -> CustodianKey {
    CustodianKey::of(&Share::from_bytes(&[number; 113]).unwrap())
}

fn custodian_line(number: u8) -> String {
    format!("custodian {}\n", hex::encode(custodian(number).id()))
}

/// Set 1 has the custodians 10, 11 and 12.
fn holders(audit_key: u8, set: u8) -> String {
    let custodians = [0, 1, 2].map(|it| custodian_line(10 * set + it)).concat();
    format!("audit-key {}\nthreshold 2\n{custodians}", key(audit_key))
}

fn beginning() -> String {
    format!("conclave-succession/1\n{}", holders(1, 1))
}

fn handover(audit_key: u8, set: u8, signers: &[u8]) -> String {
    let statement = format!(
        "conclave-handover/1\nfrom 0\nto {set}\nresult 0\n{}",
        holders(audit_key, set)
    );
    let line = |it: &u8| {
        let armored = custodian(*it).sign(&statement);
        format!("signature {}\n", armored.lines().nth(1).unwrap())
    };
    let lines: Vec<_> = signers.iter().map(line).collect();
    statement + &lines.concat()
}

fn retired(size: u8) -> String {
    format!("retired {size} {}\n", hex::encode([size; 32]))
}

fn second() -> String {
    beginning() + &handover(2, 2, &[10, 12]) + &retired(40)
}

fn follow(known: &str, offered: &str) -> Result<String, CryptoError> {
    let mut keys = AuditKeys::parse(known)?;
    keys.follow(offered).map(|()| keys.to_string())
}

#[test]
fn a_retired_key_counts_only_up_to_its_last_record() {
    let reshared = second() + &handover(2, 3, &[20, 21]);
    let third = reshared + &handover(3, 4, &[31, 32]) + &retired(70);
    let record = format!("RECORD\nverifier key  {}\n\n{}\nend", key(1), beginning());
    let keys = follow(&record.replace('\n', "\r\n  "), &sign(&seed(3), &third)).unwrap();
    for (signer, size, root, expected) in [
        (1, 39, 9, Some(true)),
        (1, 40, 40, Some(false)),
        (1, 40, 9, None),
        (1, 41, 9, None),
        (2, 69, 9, Some(true)),
        (2, 71, 9, None),
        (3, 999, 9, Some(false)),
        (4, 1, 9, None),
    ] {
        let note = checkpoint(&seed(signer), "log", size, &[root; 32]).unwrap();
        let parsed = AuditKeys::parse(&keys).unwrap();
        let found = parsed.verify(&note).ok().map(|it| it.needs_later_root);
        assert_eq!(found, expected, "key {signer}, size {size}");
        assert_eq!(verify_checkpoint(&keys, &note).is_ok(), expected.is_some());
    }
}

#[test]
fn the_thief_of_an_audit_key_makes_no_succession() {
    let by = |signers: &[u8]| handover(9, 9, signers) + &retired(40);
    let own = [90, 91].map(custodian_line).concat();
    for forged in [
        beginning() + &by(&[]),
        beginning() + &by(&[10]),
        beginning() + &by(&[10, 10]),
        beginning() + &by(&[90, 91]),
        beginning() + &own + &by(&[90, 91]),
        format!("conclave-succession/1\n{}{}", holders(1, 9), by(&[90, 91])),
        second().replace(&key(2), &key(9)),
        second().replace("retired 40", "retired 99"),
    ] {
        for offered in [sign(&seed(1), &forged), sign(&seed(9), &forged), forged] {
            assert!(follow(&beginning(), &offered).is_err(), "{offered}");
        }
    }
}

#[test]
fn a_verifier_never_goes_back_and_takes_no_fork() {
    let known = sign(&seed(2), &second());
    assert_eq!(follow(&second(), &known).as_ref(), Ok(&known));
    for older in [String::new(), beginning(), second()] {
        assert_eq!(follow(&known, &older).as_ref(), Ok(&known));
    }
    let fork = beginning() + &handover(9, 9, &[10, 11]) + &retired(40);
    assert!(follow(&known, &sign(&seed(9), &fork)).is_err());
    let by_former = second() + &handover(9, 9, &[10, 11]) + &retired(50);
    assert!(follow(&known, &sign(&seed(9), &by_former)).is_err());
}

#[test]
fn the_thief_of_an_audit_key_cannot_keep_a_verifier_from_the_next_one() {
    let reshare = |signers: &[u8]| beginning() + &handover(1, 2, signers);
    let genuine = reshare(&[10, 11]) + &handover(2, 3, &[20, 21]) + &retired(40);
    let genuine = sign(&seed(2), &genuine);
    for odd in [
        beginning() + "conclave-handover/1x\n",
        reshare(&[10, 11]) + "conclave-handover/12\n",
        reshare(&[11, 10]),
        reshare(&[10, 11, 11]),
    ] {
        let known = follow(&beginning(), &sign(&seed(1), &odd)).unwrap_or_else(|_| beginning());
        assert_eq!(follow(&known, &genuine).as_ref(), Ok(&genuine), "{odd}");
    }
}

#[test]
fn a_single_key_follows_nothing() {
    let offered = sign(&seed(2), &second());
    assert_eq!(
        follow(&key(1), &offered),
        Err(CryptoError::AuditKeyReplaced)
    );
    assert_eq!(follow(&key(2), &offered), Ok(key(2)));
}

#[test]
fn no_line_of_a_succession_can_be_left_out() {
    let whole = sign(&seed(2), &second());
    for gone in 0..whole.lines().count() {
        let mut lines: Vec<_> = whole.split_inclusive('\n').collect();
        lines.remove(gone);
        assert!(follow(&beginning(), &lines.concat()).is_err(), "{gone}");
    }
}
