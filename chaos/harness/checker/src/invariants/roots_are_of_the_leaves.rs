//! The root that a node names for a size of the audit log is the root of RFC 6962 section 2.1 over the leaves, which is
//! computed here a second time (P5). A proved record is the record at its place under that root. It comes with its personal
//! data, unless an administrator has had it forgotten.

use super::Invariant;
use crate::evidence::Evidence;
use crate::history::{Answer, Asked, Call};
use crate::merkle::{leaf_hash, root_by_path, root_of};
use sha2::{Digest as _, Sha256};

pub(super) const INVARIANT: Invariant = Invariant {
    name: "roots_are_of_the_leaves",
    promise: "P5",
    check,
};

fn check(evidence: &Evidence) -> Vec<String> {
    let hashes: Vec<[u8; 32]> = evidence
        .leaves
        .iter()
        .map(|leaf| leaf_hash(&leaf.bytes))
        .collect();
    let mut broken = Vec::new();
    for call in &evidence.history.calls {
        broken.extend(check_proof(call, evidence, &hashes));
        let Some(Answer::Root { size, root }) = call.answer() else {
            continue;
        };
        let count = usize::try_from(*size).unwrap_or(usize::MAX);
        let right = hashes.get(..count).map(root_of);
        if right.as_ref().map(<[u8; 32]>::as_slice) != Some(root.as_slice()) {
            broken.push(format!(
                "the root of {size} records was said to be {}, and is not",
                hex::encode(root)
            ));
        }
    }
    broken
}

fn has_its_personal_data(sequence: u64, personal: &[u8], evidence: &Evidence) -> bool {
    let records = || evidence.leaves.iter().map(|leaf| &leaf.record);
    let of = records().find(|it| it.sequence == sequence);
    let hash = of.map_or(&[][..], |it| &it.personal_data_hash);
    if personal.is_empty() {
        hash.is_empty() || records().any(|it| it.has_forgotten(sequence))
    } else {
        Sha256::digest(personal).as_slice() == hash
    }
}

fn check_proof(call: &Call, evidence: &Evidence, hashes: &[[u8; 32]]) -> Option<String> {
    let Asked::ProveRecord { sequence } = call.asked else {
        return None;
    };
    let place = usize::try_from(sequence).unwrap_or(usize::MAX);
    let answer = call.answer()?;
    if let Answer::Refused(reason) = answer
        && reason != "PERMISSION_DENIED"
    {
        return Some(format!(
            "record {sequence} is there, and was refused: {reason}"
        ));
    }
    let Answer::Included {
        size,
        leaf,
        personal,
        path,
    } = answer
    else {
        return None;
    };
    let count = usize::try_from(*size).unwrap_or(usize::MAX);
    let right = hashes.get(..count).map(root_of);
    let proved = root_by_path(leaf_hash(leaf), place, count, path);
    let is_stored = evidence
        .leaves
        .get(place)
        .is_some_and(|it| it.bytes == *leaf);
    let is_whole = has_its_personal_data(sequence, personal, evidence);
    (!is_stored || !is_whole || right.is_none() || proved != right)
        .then(|| format!("the proof of record {sequence} in a log of {size} is none"))
}
