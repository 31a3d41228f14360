//! Destroyed key material and forgotten personal data leave every disk (P6). A node that has recorded the erasure holds
//! them nowhere, and in the end every undamaged node has recorded it.

use super::broken;
use conclave_checker::invariants::Violation;
use conclave_core::{KeyId, KeyState, NodeId, Revision, State, VersionNumber};

/// The wrapped key material of a version, which the cluster accepted.
pub(crate) struct Material {
    pub(crate) key: KeyId,
    pub(crate) version: VersionNumber,
    /// The bytes to search for on a disk.
    pub(crate) blob: Vec<u8>,
}

/// The forgotten personal data of an audit record, or the removed material of a lent key.
pub(crate) struct Forgotten {
    pub(crate) revision: Revision,
    /// The bytes to search for on a disk: the stored data, and the seed of the command that brought it in.
    pub(crate) bytes: [Vec<u8>; 2],
}

pub(crate) fn check_forgotten(
    node: u64,
    state: &State,
    forgotten: &[Forgotten],
    find: impl Fn(&[u8]) -> Option<String>,
) -> Result<(), Violation> {
    for Forgotten { revision, bytes } in forgotten {
        if !state.erasures().has_erased(NodeId(node), *revision) {
            continue;
        }
        if let Some(place) = bytes.iter().find_map(|bytes| find(bytes)) {
            let detail = format!(
                "node {node} says that it has erased what was forgotten at {revision}, which is in {place}"
            );
            return Err(broken("destroyed_is_erased", "P6", detail));
        }
    }
    Ok(())
}

/// Checks a node's disk, which `find` searches, against the node's own state.
pub(crate) fn check(
    node: u64,
    state: &State,
    materials: &[Material],
    find: impl Fn(&[u8]) -> Option<String>,
) -> Result<(), Violation> {
    let problem = |detail| Err(broken("destroyed_is_erased", "P6", detail));
    for Material { key, version, blob } in materials {
        let held = state.keys().by_id(*key);
        let is_evicted = held.is_none() && state.keys().has_tombstones();
        if let Some(place) = is_evicted.then(|| find(blob)).flatten() {
            return problem(format!(
                "key {key} is a tombstone on node {node}, but version {version} is in {place}"
            ));
        }
        let found = held.and_then(|it| it.versions.get(*version));
        let Some(gone) = found.filter(|it| it.state == KeyState::Destroyed) else {
            continue;
        };
        let done = gone.destruction.as_ref().and_then(|it| it.done);
        let is_told =
            done.is_some_and(|done| state.erasures().has_erased(NodeId(node), done.revision));
        if let Some(place) = find(blob).filter(|_| is_told) {
            return problem(format!(
                "node {node} says that it has erased version {version} of key {key}, which is in {place}"
            ));
        }
    }
    match state.erasures().due(NodeId(node)) {
        None => Ok(()),
        Some(through) => problem(format!(
            "node {node} has not erased what was destroyed up to {through}, long after"
        )),
    }
}
