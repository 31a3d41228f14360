//! Writes the document `docs/reference/state-matrix.md` from what the node did.

use super::Seen;
use super::spec::{CALLS, Call, InHsm, Outcome, algorithms, row_of};
use super::subjects::KEY_STATES;
use conclave_core::{KeyState, Purpose};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::PathBuf;

const HEAD: &str = "\
# What each state allows

This page shows a node's answer to each operation on each key in each state. A test (`crates/server/tests/node/cells.rs`) tries
all combinations of operation, algorithm, protection, state of the key, state of the version and role. It compares the answers
with [key-lifecycle.md](../start/key-lifecycle.md) and [algorithms.md](../start/algorithms.md). With `CONCLAVE_REWRITE_GOLDEN=1`, the test rewrites this page.
To save time, RSA keys with 3072 or 4096 bits are only ACTIVE, with one version that is never DEACTIVATED.

A cell is `yes`, or the reason of the refusal. In a cell `A / B`, A is the answer to a caller with the role user. B is the answer
to a caller who also has use-compromised. A caller with neither role is refused in every cell: PERMISSION_DENIED, reason
`PERMISSION_DENIED`. Each table holds for all algorithms of its purpose, at each protection that they have. It also holds for a
version that is not the primary version, if the caller or the ciphertext names this version.

A key for another purpose refuses an operation in every state: FAILED_PRECONDITION, reason `KEY_PURPOSE`. A version is
PRE_ACTIVE only while it waits for a backup, which the matrix does not show (`–`). The versions of a destroyed key are DESTROYED.
";

pub(super) fn path() -> PathBuf {
    [
        env!("CARGO_MANIFEST_DIR"),
        "..",
        "..",
        "docs/reference/state-matrix.md",
    ]
    .iter()
    .collect()
}

pub(super) fn render(
    created: &BTreeMap<(String, &'static str), Outcome>,
    seen: &BTreeMap<Purpose, Seen>,
    outcomes: &BTreeSet<Outcome>,
) -> String {
    let mut text = HEAD.to_owned();
    text.push_str("\n## Algorithms\n\nWhether a key can be created.\n\n");
    text.push_str("| purpose | algorithm | SOFTWARE | HSM |\n|---|---|---|---|\n");
    for algorithm in algorithms() {
        let (purpose, in_hsm) = row_of(algorithm);
        let name = algorithm.as_str();
        let at = |protection| created[&(name.to_owned(), protection)].to_string();
        let in_hsm = match in_hsm {
            InHsm::Yes | InHsm::Never => at("HSM"),
            InHsm::IfItHas(_) => "if the HSM has it; else `HSM_NOT_OFFERED`".to_owned(),
        };
        writeln!(
            text,
            "| {purpose} | {name} | {} | {in_hsm} |",
            at("SOFTWARE")
        )
        .unwrap();
    }
    for (purpose, seen) in seen {
        write!(text, "\n## {purpose}\n\n{}", table(*purpose, seen)).unwrap();
    }
    text.push_str("\n## Reasons\n\n| reason | code |\n|---|---|\n");
    let reasons: BTreeSet<_> = outcomes
        .iter()
        .chain(created.values())
        .filter_map(row)
        .collect();
    text.extend(reasons);
    text
}

fn row(outcome: &Outcome) -> Option<String> {
    match outcome {
        Outcome::Done => None,
        Outcome::Refused(code, reason) => Some(format!("| `{reason}` | {} |\n", screaming(code))),
    }
}

/// Converts a name such as `FailedPrecondition` to gRPC's spelling, `FAILED_PRECONDITION`.
fn screaming(code: &str) -> String {
    let mut out = String::new();
    for letter in code.chars() {
        if letter.is_uppercase() && !out.is_empty() {
            out.push('_');
        }
        out.push(letter.to_ascii_uppercase());
    }
    out
}

/// The states of the versions, and the cells of the row.
type Row = (Vec<KeyState>, Vec<String>);

/// Merges equal rows, both for one state of the key and for several.
fn table(purpose: Purpose, seen: &Seen) -> String {
    let calls = CALLS.into_iter().filter(|call| call.purpose == purpose);
    let calls: Vec<_> = calls.collect();
    let mut rows: Vec<(Vec<KeyState>, String, Vec<String>)> = Vec::new();
    for key in KEY_STATES {
        for (versions, cells) in rows_of(key, &calls, seen) {
            let reachable = KEY_STATES
                .into_iter()
                .filter(|version| is_reachable(key, *version));
            let versions = if versions.len() == reachable.count() {
                "any".to_owned()
            } else {
                list(&versions)
            };
            let equal = rows
                .iter_mut()
                .find(|(_, its, those)| *its == versions && *those == cells);
            match equal {
                Some((keys, ..)) => keys.push(key),
                None => rows.push((vec![key], versions, cells)),
            }
        }
    }
    let titles: Vec<_> = calls.iter().map(|call| call.title()).collect();
    let mut text = format!("| key | version | {} |\n", titles.join(" | "));
    writeln!(text, "|---|---|{}", "---|".repeat(titles.len())).unwrap();
    for (keys, versions, cells) in rows {
        writeln!(
            text,
            "| {} | {versions} | {} |",
            list(&keys),
            cells.join(" | ")
        )
        .unwrap();
    }
    text
}

fn rows_of(key: KeyState, calls: &[Call], seen: &Seen) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    // In the order of the key's states.
    for version in KEY_STATES {
        if !is_reachable(key, version) {
            continue;
        }
        let row: Vec<_> = calls
            .iter()
            .map(|call| match seen.get(&(key, version, *call)) {
                None => "–".to_owned(),
                Some([one, other]) if one == other => one.to_string(),
                Some([one, other]) => format!("{one} / {other}"),
            })
            .collect();
        match rows.iter_mut().find(|(_, those)| *those == row) {
            Some((versions, _)) => versions.push(version),
            None => rows.push((vec![version], row)),
        }
    }
    rows
}

fn is_reachable(key: KeyState, version: KeyState) -> bool {
    version != KeyState::PreActive && (key != KeyState::Destroyed || version == KeyState::Destroyed)
}

fn list(states: &[KeyState]) -> String {
    let names: Vec<_> = states.iter().map(|state| state.as_str()).collect();
    names.join(", ")
}
