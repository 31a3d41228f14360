//! A proof verifies only for a record of the log, and a checkpoint only for what its signer wrote.

use crate::input::{choose, edited};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_client::proof::RecordProof;
use conclave_core::audit::{
    Hash, Subtree, consistency_path, inclusion_path, is_consistent, leaf_hash, log_up_to,
    root_by_path, root_over,
};
use conclave_core::{AuditRecord, AuditTree, sha256};
use conclave_crypto::AuditSigningSeed;
use conclave_crypto::audit;
use conclave_crypto::succession::verify_checkpoint;
use conclave_proto::v1;
use ring::signature::Ed25519KeyPair;
use std::convert::Infallible;
use std::iter;
use std::sync::LazyLock;

const SEED: [u8; 32] = [3; 32];
const ORIGIN: &str = "log";
const SIZE: u64 = 7;
const COSIGNED_AT_S: u64 = 1_800_000_000;
/// A `PersonalData` with a salt.
const PERSONAL: &[u8] = b"\x0a\x04salt";

pub(crate) static VERIFIER_KEY: LazyLock<String> =
    LazyLock::new(|| audit::verifier_key(&seed(), ORIGIN).unwrap());
static WITNESS_KEY: LazyLock<String> =
    LazyLock::new(|| audit::witness_key(&seed(), "witness").unwrap());
static PROOFS: LazyLock<Vec<RecordProof>> = LazyLock::new(prove_all);

pub(crate) fn run(input: &[u8]) {
    match input {
        [b'e', record, edits @ ..] => {
            let genuine = choose(&PROOFS, *record).to_string().into_bytes();
            let changed = edited(&genuine, edits);
            assert!(count_valid(&changed) > 0 || changed != genuine);
        }
        [b'k', edits @ ..] => {
            let key = edited(VERIFIER_KEY.as_bytes(), edits);
            let text = String::from_utf8_lossy(&key);
            // The key may stand alone in a file, or on its line in the record of a ceremony.
            let in_record = (text.lines()).find_map(|it| it.trim().strip_prefix("verifier key "));
            let is_genuine = in_record.unwrap_or(&text).trim() == *VERIFIER_KEY;
            let verified = verify_checkpoint(&text, PROOFS[0].checkpoint());
            assert_eq!(verified.is_ok(), is_genuine);
        }
        [b's', text @ ..] => signed(&String::from_utf8_lossy(text)),
        [b'p', rest @ ..] => {
            if let ([sequence, size, ..], _) = rest.as_chunks() {
                paths(
                    u64::from_le_bytes(*sequence),
                    u64::from_le_bytes(*size),
                    &rest[16..],
                );
            }
        }
        text => drop(count_valid(text)),
    }
}

pub(crate) fn checkpoint(log: &AuditTree, lines: &str) -> String {
    audit::extended_checkpoint(&seed(), ORIGIN, log.size(), &log.root(), lines).unwrap()
}

fn seed() -> AuditSigningSeed {
    AuditSigningSeed::from_slice(&SEED).unwrap()
}

fn leaf(sequence: u64) -> Vec<u8> {
    AuditRecord {
        sequence,
        personal_data_hash: sha256(PERSONAL).into(),
        ..AuditRecord::default()
    }
    .to_leaf()
}

fn prove_all() -> Vec<RecordProof> {
    let root_of = |subtree: Subtree| {
        let hashes = subtree
            .made_of()
            .1
            .map(|sequence| leaf_hash(&leaf(sequence)));
        Ok::<_, Infallible>(root_over(hashes.collect()))
    };
    let (mut log, mut answer) = (AuditTree::default(), v1::RecordProofs::default());
    for sequence in 0..SIZE {
        log.append(&leaf(sequence));
        let Ok(path) = inclusion_path(sequence, SIZE, root_of);
        let entry = v1::AuditEntry {
            sequence,
            leaf: leaf(sequence),
            personal: PERSONAL.into(),
            ..Default::default()
        };
        answer.records.push(v1::RecordProof {
            entry: Some(entry),
            path: path.into_iter().map(Vec::from).collect(),
        });
    }
    answer.checkpoint = checkpoint(&log, "");
    answer.checkpoint +=
        &audit::cosign(&seed(), "witness", &answer.checkpoint, COSIGNED_AT_S).unwrap();
    RecordProof::of(answer).unwrap()
}

fn count_valid(text: &[u8]) -> usize {
    let mut count = 0;
    for proof in RecordProof::parse(&String::from_utf8_lossy(text)).unwrap_or_default() {
        if let Ok(time_s) = audit::cosigned_at(&WITNESS_KEY, proof.checkpoint()) {
            let [found, genuine] =
                [&proof, &PROOFS[0]].map(|proof| proof.checkpoint().rsplit_once("\n\n").unwrap().0);
            assert_eq!((found, time_s), (genuine, COSIGNED_AT_S));
        }
        if let Ok((entry, size)) = proof.verify(&VERIFIER_KEY) {
            assert!(size == SIZE && entry.sequence < SIZE);
            assert_eq!(entry.leaf, leaf(entry.sequence));
            assert!(entry.personal.is_empty() || entry.personal == PERSONAL);
            assert_eq!(RecordProof::parse(&proof.to_string()), Ok(vec![proof]));
            count += 1;
        }
    }
    count
}

/// Signs any text with the key of the log.
fn signed(text: &str) {
    static KEY: LazyLock<Ed25519KeyPair> =
        LazyLock::new(|| Ed25519KeyPair::from_seed_unchecked(&SEED).unwrap());
    let id = hex::decode(VERIFIER_KEY.split('+').nth(1).unwrap()).unwrap();
    let signature = STANDARD.encode([&id, KEY.sign(text.as_bytes()).as_ref()].concat());
    let note = format!("{text}\n\u{2014} {ORIGIN} {signature}\n");
    if let Ok((size, root)) = verify_checkpoint(&VERIFIER_KEY, &note) {
        assert!(text.starts_with(&format!("{ORIGIN}\n{size}\n{}\n", STANDARD.encode(root))));
        drop(conclave_backup::Manifest::verify(&VERIFIER_KEY, &note));
    }
}

/// All leaves of this log are empty, so it can have any size.
fn paths(sequence: u64, size: u64, edits: &[u8]) {
    static ROOTS: LazyLock<Vec<Hash>> = LazyLock::new(|| {
        let roots = iter::successors(Some(leaf_hash(b"")), |root| Some(root_over(vec![*root; 2])));
        roots.take(64).collect()
    });
    if sequence >= size {
        return assert_eq!(root_by_path(b"", sequence, size, edits.as_chunks().0), None);
    }
    let [old, new] = [sequence + 1, size].map(|size| {
        let subtrees = (0..64)
            .filter(|level| size >> level & 1 == 1)
            .map(|level| ROOTS[level]);
        (
            size,
            subtrees
                .reduce(|right, left| root_over(vec![left, right]))
                .unwrap(),
        )
    });
    let root_of = |subtree: Subtree| Ok::<_, Infallible>(ROOTS[subtree.level as usize]);
    let edit =
        |path: &[Hash]| -> Vec<Hash> { edited(path.as_flattened(), edits).as_chunks().0.to_vec() };

    let Ok(path) = inclusion_path(sequence, size, root_of);
    assert_eq!(log_up_to(b"", sequence, size, &path).root(), old.1);
    let changed = edit(&path);
    assert_eq!(
        root_by_path(b"", sequence, size, &changed) == Some(new.1),
        changed == path
    );

    let Ok(path) = consistency_path(old.0, size, root_of);
    let changed = edit(&path);
    assert_eq!(is_consistent(old, new, &changed), changed == path);
}
