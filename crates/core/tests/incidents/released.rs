//! Nodes of two versions apply the same log, and their states differ: a new version has changed what an old level does.

use crate::incidents::cluster::verify;
use crate::incidents::recording::replay;
use conclave_core::{AuditRecord, Body, Command, State, Table};
use prost::Message as _;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Relative to the package, where tests run.
const RELEASES: &str = "../../chaos/releases";

/// Each line has a command's place in its log, the log index, the digest of the results, and the command. Logs share their beginning,
/// so a line continues the log of the lines above it that have the lower places.
fn check(file: &Path) {
    let text = fs::read_to_string(file).expect("a release has this file");
    let (mut states, mut changes) = (vec![State::new()], BTreeSet::new());
    for (number, line) in (1..)
        .zip(text.lines())
        .filter(|(_, it)| !it.starts_with('#'))
    {
        let at = format!("{}:{number}", file.display());
        let [place, index, expected, bytes] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{at} is malformed")
        };
        let bytes = hex::decode(bytes).expect("hexadecimal");
        let command =
            Command::decode(&bytes).unwrap_or_else(|it| panic!("{at} no longer decodes: {it}"));
        assert_eq!(command.encode(), bytes, "{at} now has other bytes");
        if let Body::Write(write) = &command.body {
            // The first byte is the number of the variant.
            changes.insert(postcard::to_vec(&write.change).expect("plain data")[0]);
        }
        states.truncate(place.parse::<usize>().expect("a number") + 1);
        let mut state = states.last().expect("the empty state stays").clone();
        let index = index.parse().expect("a number");
        let (outcome, rows, digest) = replay(&mut state, index, command.clone(), verify);
        let leaves = rows.iter().filter(|it| it.table == Table::Audit);
        let records = leaves.filter_map(|it| AuditRecord::decode(it.value.as_deref()?).ok());
        assert!(
            digest == expected,
            "{at}: the release made another outcome, row or audit record of this command, so nodes of the two versions would differ.\n\
             Keep the old result, to the byte, until `State::level` is {next} or higher (docs/adr/0024).\n\
             The command: {command:?}\nThe outcome now: {outcome:?}\nThe records now: {records:?}\nThe tables now: {tables:?}",
            next = state.level().next().max(conclave_core::Level::NEWEST),
            records = records.collect::<Vec<_>>(),
            tables = rows.iter().map(|it| it.table.name()).collect::<Vec<_>>(),
        );
        states.push(state);
    }
    let types =
        fs::read_to_string(file.with_file_name("types.txt")).expect("a release has this file");
    let variants = types
        .lines()
        .filter_map(|it| it.strip_prefix("Change.")?.split_once(' '));
    for (number, name) in variants {
        let number = number.parse().expect("a number");
        assert!(
            changes.contains(&number),
            "{} has no change {name}",
            file.display()
        );
    }
}

#[test]
fn released_levels_apply_commands_as_their_release_did() {
    let folders = fs::read_dir(RELEASES).expect("the checkout has releases");
    let files = folders.map(|it| it.expect("an entry").path().join("logs.txt"));
    let checked = files.filter(|it| it.exists()).map(|it| check(&it)).count();
    assert!(checked > 0, "{RELEASES} has no release");
}
