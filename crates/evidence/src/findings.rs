//! The queries that frameworks can name, and their answers in words.

use crate::exceptions::Exceptions;
use crate::population::Population;
use crate::scope::Side;
use crate::tally::Tally;
use crate::words::{self, count, number};
use conclave_record::AuditOperation as Op;
use serde::{Deserialize, Serialize};

/// docs/security/evidence.md says what each of them checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Query {
    NewKeys,
    Storage,
    Exports,
    Periods,
    Rotations,
    RetiredKeys,
    Compromises,
    Destructions,
    Unseals,
    Custodians,
    NamedUsers,
    RuleChanges,
    Approvals,
    Backups,
    Log,
    Coverage,
}

/// What an answer rests on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ground {
    /// Only on records that the reader has.
    Records,
    /// Also on having all earlier changes.
    History,
    /// On what the software does.
    Software,
}

pub(crate) struct Finding {
    pub(crate) says: String,
    pub(crate) exceptions: Exceptions,
}

impl Query {
    #[rustfmt::skip]
    pub(crate) fn row(self) -> (fn(&Tally) -> Finding, Ground, Option<Population>) {
        use Ground::{History, Records, Software};
        use Population as Of;
        match self {
            Self::NewKeys      => (new_keys,     Records,  Some(Of::Keys)),
            Self::Storage      => (storage,      Software, None),
            Self::Exports      => (exports,      Records,  Some(Of::Exports)),
            Self::Periods      => (periods,      History,  Some(Of::Keys)),
            Self::Rotations    => (rotations,    History,  Some(Of::Rotations)),
            Self::RetiredKeys  => (retired_keys, History,  Some(Of::Uses)),
            Self::Compromises  => (compromises,  Records,  Some(Of::States)),
            Self::Destructions => (destructions, Records,  Some(Of::Destructions)),
            Self::Unseals      => (unseals,      Records,  Some(Of::Custody)),
            Self::Custodians   => (custodians,   History,  Some(Of::Custody)),
            Self::NamedUsers   => (named_users,  Records,  Some(Of::Uses)),
            Self::RuleChanges  => (rule_changes, Records,  Some(Of::Access)),
            Self::Approvals    => (approvals,    Records,  Some(Of::Approvals)),
            Self::Backups      => (backups,      Records,  Some(Of::Backups)),
            Self::Log          => (log,          Records,  None),
            Self::Coverage     => (coverage,     Records,  None),
        }
    }
}

fn found(says: String, exceptions: &Exceptions) -> Finding {
    Finding {
        says,
        exceptions: exceptions.clone(),
    }
}

fn fact(says: String) -> Finding {
    found(says, &Exceptions::default())
}

/// `Rotations: 3. Overdue: 0.`
fn figures(all: &[(&str, u64)]) -> String {
    all.iter()
        .map(|(what, it)| format!("{what}: {}.", number(*it)))
        .collect::<Vec<_>>()
        .join(" ")
}

/// Leaves out each 0, which would be wrong below level 4: such a log lacks these records.
fn further(all: &[(&str, u64)]) -> String {
    let found = all.iter().filter(|(_, count)| *count > 0);
    found
        .flat_map(|it| [" ".to_owned(), figures(&[*it])])
        .collect()
}

fn new_keys(tally: &Tally) -> Finding {
    let kinds = tally
        .algorithms
        .iter()
        .map(|(name, keys)| (name.as_str(), *keys));
    let all = [("New keys", tally.algorithms.values().sum())]
        .into_iter()
        .chain(kinds);
    fact(figures(
        &all.chain([("Imports of material", tally.done(Op::ImportKey))])
            .collect::<Vec<_>>(),
    ))
}

fn storage(tally: &Tally) -> Finding {
    let keys = |is_in_hsm| {
        tally
            .keys
            .all
            .values()
            .filter(|it| it.is_of_period && it.is_in_hsm == is_in_hsm)
            .count() as u64
    };
    let counts = [
        ("Keys that are unwrapped only inside HSMs", keys(true)),
        (
            "Keys that unsealed nodes unwrap in their memory",
            keys(false),
        ),
    ];
    fact(format!(
        "Keys on disks and in backups are always wrapped. {}",
        figures(&counts)
    ))
}

fn exports(tally: &Tally) -> Finding {
    let shared = tally.regions.shared();
    let says = match tally.done(Op::ExportKey) {
        0 if !shared.is_empty() => "No single key was exported.".to_owned(),
        0 => "No key was exported.".to_owned(),
        all => format!(
            "{}, wrapped under {}.",
            count(all, "export"),
            count(tally.recipients.len(), "key")
        ),
    };
    found(
        says + &shared + " Data keys are not counted: callers get them in clear.",
        &tally.bad_exports,
    )
}

fn periods(tally: &Tally) -> Finding {
    let (mut exceptions, mut keys) = (Exceptions::default(), 0);
    for (name, key) in tally.keys.all.iter().filter(|(_, it)| it.is_of_period) {
        keys += 1;
        if key.has_lacked_period {
            let why = if key.is_lent {
                ": it is a lent key, so its owner must replace it"
            } else {
                ""
            };
            exceptions.add(key.created_by, || {
                format!("{name} had no rotation period{why}")
            });
        }
    }
    let says = figures(&[
        ("Keys", keys),
        (
            "Keys without a rotation period, while active or before their activation",
            exceptions.count,
        ),
    ]);
    Finding { says, exceptions }
}

fn rotations(tally: &Tally) -> Finding {
    let counts = [
        ("Rotations", tally.done(Op::RotateKey)),
        (
            "Cases in which a key was more than an hour overdue",
            tally.keys.late.count,
        ),
    ];
    found(figures(&counts), &tally.keys.late)
}

fn retired_keys(tally: &Tally) -> Finding {
    let keys = &tally.keys;
    let counts = [
        ("Uses that protected new data", keys.protecting_uses),
        (
            "Uses that the state of the key did not allow",
            keys.misused.count,
        ),
    ];
    found(figures(&counts), &keys.misused)
}

fn compromises(tally: &Tally) -> Finding {
    found(
        figures(&[(
            "Keys, versions and registered data keys that were marked as compromised",
            tally.compromised.count,
        )]),
        &tally.compromised,
    )
}

fn destructions(tally: &Tally) -> Finding {
    let (mut exceptions, mut fewest) = (Exceptions::default(), None::<u64>);
    for record in &tally.destroyed {
        // A node that has joined later never had the material.
        let had_it = |node| {
            tally
                .joined
                .get(node)
                .is_none_or(|it| *it < record.sequence)
        };
        let nodes = tally
            .erasures
            .iter()
            .filter(|(node, it)| **it >= record.destruction_revision && had_it(*node))
            .count() as u64;
        fewest = Some(fewest.map_or(nodes, |it| it.min(nodes)));
        if nodes == 0 {
            exceptions.add(record.sequence, || {
                format!("no node has reported that it erased {}", words::key(record))
            });
        }
    }
    let counts = [
        ("Destroyed keys and versions", tally.destroyed.len() as u64),
        ("Deleted data keys", tally.done(Op::DeleteDataKey)),
    ];
    let erased = fewest.map(|it| format!(" The lowest number of nodes that reported the erasure of a key: {it}. Compare it with your number of nodes."));
    Finding {
        says: figures(&counts) + &erased.unwrap_or_default(),
        exceptions,
    }
}

fn unseals(tally: &Tally) -> Finding {
    let mut counts = vec![("Unseals", tally.done(Op::Unseal))];
    counts.extend(
        tally
            .custody
            .fewest_custodians
            .map(|it| ("The lowest number of custodians in an unseal", it as u64)),
    );
    counts.push((
        "Restarts without shares, because the HSM had kept the keys",
        tally.done(Op::ResumeUnsealed),
    ));
    found(figures(&counts), &tally.custody.bad_unseals)
}

fn custodians(tally: &Tally) -> Finding {
    let mut exceptions = Exceptions::default();
    for (name, record) in tally.custody.lost_at(tally.scope.until_ms) {
        exceptions.add(record, || {
            format!("{name} was declared lost, and no handover has replaced the shares")
        });
    }
    let counts = [
        (
            "Custodians who proved that their share opens",
            tally.confirmers.len() as u64,
        ),
        ("Handovers", tally.done(Op::CompleteHandover)),
    ];
    Finding {
        says: figures(&counts),
        exceptions,
    }
}

fn named_users(tally: &Tally) -> Finding {
    let uses = tally
        .populations
        .get(&Population::Uses)
        .map_or(0, |it| it.count)
        + tally.done(Op::ExportKey);
    let (uses, people) = (count(uses, "use"), count(tally.users.len(), "principal"));
    found(
        format!(
            "{uses} by {people}. Requests that were refused or failed: {}.",
            number(tally.refusals)
        ) + &further(&[("Failed logins", tally.failed_logins)]),
        &tally.nameless,
    )
}

fn rule_changes(tally: &Tally) -> Finding {
    fact(
        figures(&[("Changes of the rules", tally.done(Op::ChangeRules))])
            + " Each record names the principal and the rules."
            + &further(&[
                (
                    "Certificates that the authority reported",
                    tally.done(Op::CertificateIssued),
                ),
                (
                    "Certificates that nodes saw before any report",
                    tally.done(Op::CertificateSeen),
                ),
                ("Revoked certificates", tally.done(Op::CertificateRevoked)),
                ("Changes of a node's trust", tally.done(Op::TrustChanged)),
            ]),
    )
}

fn approvals(tally: &Tally) -> Finding {
    let counts = [
        ("Acts that took effect after approval", tally.approved),
        ("Signatures", tally.done(Op::Approve)),
    ];
    found(
        figures(&counts)
            + " This report does not verify the signatures, or know which acts need approval.",
        &tally.unsigned,
    )
}

fn backups(tally: &Tally) -> Finding {
    let mut exceptions = Exceptions::default();
    if tally.backups_ms.is_empty() {
        exceptions.add(None, || {
            "nobody confirmed a backup in this period".to_owned()
        });
        return Finding {
            says: "No confirmed backup.".to_owned(),
            exceptions,
        };
    }
    let (from, until) = (
        tally.scope.from_ms.max(tally.begin_ms),
        tally.scope.until_ms.min(tally.end_ms),
    );
    let times = [&[from], &tally.backups_ms[..], &[until]].concat();
    let longest = times
        .windows(2)
        .map(|it| it[1].saturating_sub(it[0]))
        .max()
        .unwrap_or(0);
    fact(format!(
        "{}. The longest time without one was {}.",
        count(tally.backups_ms.len(), "confirmed backup"),
        words::length(longest)
    ))
}

fn log(tally: &Tally) -> Finding {
    let counts = [
        (
            "Records",
            tally.populations.values().map(|it| it.count).sum(),
        ),
        (
            "Uses of material that somebody had changed",
            tally.tampered.count,
        ),
    ];
    let mut exceptions = tally.tampered.clone();
    for gap in &tally.regions.gaps.named {
        exceptions.add(gap.record, || gap.what.clone());
    }
    exceptions.count = tally.tampered.count + tally.regions.gaps.count;
    found(
        figures(&counts) + " The records are numbered without a gap, in one tree of hashes.",
        &exceptions,
    )
}

fn coverage(tally: &Tally) -> Finding {
    let mut exceptions = tally.incidents.clone();
    if tally.range.is_none() {
        exceptions.add(None, || {
            "no record lies in the period, so the other lines say nothing".to_owned()
        });
    }
    if tally.scope.side(tally.end_ms) != Side::After {
        exceptions.add(None, || "the log ends before the period does, so no line says anything about the rest of the period".to_owned());
    }
    Finding {
        says: format!(
            "The log runs from {} to {} UTC.",
            words::moment(tally.begin_ms),
            words::moment(tally.end_ms)
        ),
        exceptions,
    }
}
