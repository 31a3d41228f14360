//! Attestations of import jobs. The tests play the HSM, with the certificates in `vectors/attestation`.

use crate::asymmetric::keys::{der, signing_key};
use conclave_crypto::attestation::{Attestation, is_certificate};
use conclave_crypto::sign::{Hash, Input, Scheme, SigningKey, SigningKind};
use conclave_crypto::{PublicKey, PublicKind, RsaSize};
use conclave_types::sha256;
use std::collections::BTreeMap;

const JOB: &str = "projects/p/locations/l/keyRings/r/importJobs/j";
const MODULUS: [u8; 256] = [0xc1; 256];
const CHAIN: &str = "card partition";

// The numbers are those of PKCS#11.
const CKA_CLASS: u32 = 0;
const CKA_ID: u32 = 0x102;
const CKA_MODULUS: u32 = 0x120;
const CKA_EXTRACTABLE: u32 = 0x162;
const CKA_LOCAL: u32 = 0x163;

#[test]
fn a_root_is_exactly_one_certificate() {
    let root = certificates("root").remove(0);
    assert!(is_certificate(&root));
    assert!(!is_certificate(&root[..root.len() - 1]));
    assert!(!is_certificate(&root.repeat(2)));
}

#[test]
fn every_root_must_vouch_for_the_signer() {
    let mut statement = signed(&signing_key(SigningKind::Rsa2048), &pair(&attributes()));
    for (roots, chain, expected) in [
        ("root", CHAIN, true),
        ("card", "partition", true),
        ("root card", CHAIN, true),
        ("", CHAIN, false),
        ("root stranger", CHAIN, false),
        ("stranger", "root card partition", false),
        ("root", "partition", false),
        ("root", "card", false),
    ] {
        assert_eq!(
            verify(&statement, roots, chain).is_ok(),
            expected,
            "{roots}: {chain}"
        );
    }
    statement[0] ^= 1;
    assert!(verify(&statement, "root", CHAIN).is_err());
    assert!(verify(&[], "root", CHAIN).is_err());
}

#[test]
fn the_private_key_must_belong_to_the_job_and_stay_in_the_hsm() {
    let partition = signing_key(SigningKind::Rsa2048);
    let refusal = |body: &[u8]| verify(&signed(&partition, body), "root", CHAIN).unwrap_err();
    for (attribute, wrong, words) in [
        (CKA_CLASS, vec![2], "another key"),
        (CKA_MODULUS, vec![0xc3; 256], "another key"),
        (CKA_LOCAL, vec![0], "outside the HSM"),
        (CKA_EXTRACTABLE, vec![1], "outside the HSM"),
        (CKA_ID, id("another job"), "import job"),
    ] {
        let mut attributes = attributes();
        attributes.insert(attribute, wrong);
        assert!(
            refusal(&pair(&attributes)).contains(words),
            "wrong {attribute:#x}"
        );
        attributes.remove(&attribute);
        assert!(
            refusal(&pair(&attributes)).contains(words),
            "no {attribute:#x}"
        );
    }
    let mut without_offsets = pair(&attributes());
    without_offsets[4..8].fill(0);
    assert!(refusal(&without_offsets).contains("not about a pair"));
}

fn certificates(names: &str) -> Vec<Vec<u8>> {
    let read = |name| std::fs::read_to_string(format!("tests/vectors/attestation/{name}.pem"));
    names
        .split_whitespace()
        .map(|name| der(&read(name).expect("it is in the repository")))
        .collect()
}

fn verify(statement: &[u8], roots: &str, chain: &str) -> Result<(), &'static str> {
    let key = PublicKey::from_raw(PublicKind::Rsa(RsaSize::Bits2048), &MODULUS).expect("a modulus");
    Attestation {
        statement,
        certificates: &certificates(chain),
    }
    .verify(&certificates(roots), &key, JOB)
}

fn id(job: &str) -> Vec<u8> {
    hex::encode([[0; 32], sha256(job.as_bytes())].concat()).into_bytes()
}

fn attributes() -> BTreeMap<u32, Vec<u8>> {
    BTreeMap::from([
        (CKA_CLASS, vec![3]),
        (CKA_ID, id(JOB)),
        (CKA_MODULUS, MODULUS.into()),
        (CKA_EXTRACTABLE, vec![0]),
        (CKA_LOCAL, vec![1]),
    ])
}

fn number(value: usize) -> [u8; 4] {
    u32::try_from(value).expect("it is small").to_be_bytes()
}

/// A body with an empty public key at offset 8, and this private key at offset 20.
fn pair(private: &BTreeMap<u32, Vec<u8>>) -> Vec<u8> {
    let mut list = Vec::new();
    for (attribute, value) in private {
        list.extend(attribute.to_be_bytes());
        list.extend(number(value.len()));
        list.extend(value);
    }
    let heads = [1, 0, 0, 2, private.len(), list.len()].map(number).concat();
    [vec![0, 0, 0, 0, 0, 8, 0, 20], heads, list].concat()
}

fn signed(partition: &SigningKey, body: &[u8]) -> Vec<u8> {
    let message = [&[0; 12][..], &number(body.len()), &[0; 16], body].concat();
    let signature = partition.sign(Scheme::RsaPkcs1(Hash::Sha256), Input::Message(&message));
    [message, signature.expect("the scheme fits")].concat()
}
