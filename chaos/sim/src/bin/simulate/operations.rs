//! Makes sure that the simulator draws every kind of change. A new operation of the audit log fails CI until a seed of
//! `chaos/seeds.txt` draws it, or this file says why none needs to.

use conclave_core::AuditOperation as Op;
use std::collections::BTreeSet;

/// docs/internals/simulation.md says which tests cover them instead.
const NOT_DRAWN: [Op; 0] = [];

pub(crate) fn missing(drawn: &BTreeSet<String>) -> impl Iterator<Item = String> {
    let is_missing = |it: &&Op| !drawn.contains(it.as_str()) && !NOT_DRAWN.contains(it);
    Op::ALL
        .iter()
        .filter(is_missing)
        .map(|it| format!("the operation {it}"))
}
