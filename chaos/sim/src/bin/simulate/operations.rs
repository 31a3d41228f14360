//! Makes sure that the simulator draws every kind of change. A new operation of the audit log fails CI until a seed of
//! `chaos/sim/seeds.txt` draws it, or this file says why none needs to.

use conclave_core::AuditOperation as Op;
use std::collections::BTreeSet;

const NOT_DRAWN: [Op; 14] = [
    // They need RSA keys or other key pairs, which no seed decides. Each is a use, and the tests of `conclave-server` make them on a node.
    Op::AsymmetricDecrypt,
    Op::AsymmetricEncrypt,
    Op::DecryptForeign,
    Op::ExportKey,
    Op::GenerateDataKeyPair,
    // They only lead to an export, or follow one. The tests of `conclave-core` try them with stolen identities.
    Op::DeliverKey,
    Op::PermitExport,
    // It needs a majority of clocks that were wrong for long, which breaks the repeats of requests. `conclave-core` tests what it changes.
    Op::CorrectTime,
    // They need more records, or more uses on one day, than a run has. The tests of `conclave-raft` and `conclave-core` have them.
    Op::ConfirmArchive,
    Op::UnusualRate,
    // `conclave-upgrade` writes them while no node runs.
    Op::AdoptKey,
    Op::UpgradeCluster,
    // The API has no field that is a property. `conclave-core` tests it.
    Op::UpdateKeyProperties,
    // Only with the feature `next-level`.
    Op::SetKeyNote,
];

pub(crate) fn missing(drawn: &BTreeSet<String>) -> impl Iterator<Item = String> {
    let is_missing = |it: &&Op| !drawn.contains(it.as_str()) && !NOT_DRAWN.contains(it);
    Op::ALL
        .iter()
        .filter(is_missing)
        .map(|it| format!("the operation {it}"))
}
