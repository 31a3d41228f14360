//! A changed backup never verifies as another state. Whatever a restore makes of signed rows or of later records, a node can load.

use crate::input::{choose, each_part, edited, parts, scratch};
use crate::proofs::{VERIFIER_KEY, checkpoint};
use conclave_backup::{
    BackupError, Identity, Packer, Pieces, Replay, Source, Trust, Verified, pieces_of_entries,
};
use conclave_core::custody::Backup;
use conclave_core::members::Member;
use conclave_core::{AuditRecord, Body, Change, Command, LogIndex, State, Table, no_signatures};
use conclave_proto::v1::{AuditEntry, BackupPiece};
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::LazyLock;

const COMMANDS: &str = include_str!("../../../../crates/core/tests/golden/commands.txt");

/// A backup after each golden command, from the ceremony on.
static HISTORY: LazyLock<Vec<Saved>> = LazyLock::new(history);

type Rows = BTreeMap<Table, BTreeMap<Vec<u8>, Vec<u8>>>;

struct Saved {
    state: State,
    rows: Rows,
    pieces: Vec<BackupPiece>,
}

pub(crate) fn run(input: &[u8]) {
    match input {
        [b'd', piece, rest @ ..] => damage(*piece, parts(rest)),
        [b'r', rows @ ..] => forge_rows(rows),
        [b'l', until, leaves @ ..] => forge_records(*until, leaves),
        file => drop(restore(&HISTORY[0], None, read(file))),
    }
}

/// Edits one piece before its compression, and then the file.
fn damage(chosen: u8, [piece_edits, file_edits]: [&[u8]; 2]) {
    let Saved { state, pieces, .. } = &HISTORY[0];
    let mut file = b"conclave backup 1\n".to_vec();
    for piece in pieces {
        let edits = if piece == choose(pieces, chosen) {
            piece_edits
        } else {
            &[]
        };
        let raw = edited(&piece.encode_to_vec(), edits);
        let packed = lz4_flex::block::compress(&raw);
        let lengths =
            [packed.len(), raw.len()].map(|length| u32::try_from(length).unwrap().to_be_bytes());
        file.extend([lengths.as_flattened(), &packed].concat());
    }
    match verify(read(&edited(&file, file_edits))) {
        Ok(verified) => assert_eq!(verified.state.digest(), state.digest()),
        Err(error) => assert!(!piece_edits.is_empty() || !file_edits.is_empty(), "{error}"),
    }
}

/// Each part is a table, the length of a name, the name, and a value. Without a value, the row is removed.
fn forge_rows(input: &[u8]) {
    let last = HISTORY.last().unwrap();
    let mut rows = last.rows.clone();
    for part in each_part(input) {
        let [table, length, row @ ..] = part else {
            return;
        };
        let table = rows.entry(*choose(&Table::ALL, *table)).or_default();
        match row.split_at_checked(usize::from(*length)) {
            Some((name, [])) => table.remove(name),
            Some((name, value)) => table.insert(name.to_vec(), value.to_vec()),
            None => return,
        };
    }
    if let Ok(verified) = verify(stream(sign(&last.state, rows))) {
        loads_again(&verified.state);
    }
}

/// The number of the first record chooses the backup. All records then get the numbers that continue its log.
fn forge_records(until: u8, leaves: &[u8]) {
    let records: Vec<_> = each_part(leaves).flat_map(AuditRecord::decode).collect();
    let Some(first) = records.first() else { return };
    let before = HISTORY.partition_point(|saved| saved.state.audit().size() <= first.sequence);
    let saved = &HISTORY[before.saturating_sub(1)];
    let size = saved.state.audit().size();
    let until = (usize::from(until) < records.len()).then_some(size + u64::from(until));
    let entries = (size..).zip(records).map(|(sequence, record)| AuditEntry {
        sequence,
        leaf: AuditRecord { sequence, ..record }.to_leaf(),
        ..AuditEntry::default()
    });
    drop(restore(
        saved,
        until,
        stream(pieces_of_entries(entries.collect()).into()),
    ));
}

fn restore(saved: &Saved, until: Option<u64>, later: Pieces) -> Result<(), BackupError> {
    // The first backup is the quickest to verify.
    let mut verified = verify(stream(HISTORY[0].pieces.clone())).unwrap();
    verified.state = saved.state.clone();
    let mut replay = Replay::new(verified, trust(), saved.state.time());
    if let Some(record) = until {
        replay.stop_changes_at(record)?;
    }
    replay.read(later, &mut |_| Ok(()))?;
    let report = replay.report();
    drop((report.to_string(), report.json()));
    loads_again(&replay.finish(Member::default())?.0);
    Ok(())
}

fn loads_again(state: &State) {
    let mut rows = Vec::new();
    state.each_row(&mut |table, name, value| rows.push((table, name.to_vec(), value.to_vec())));
    assert_eq!(State::load(rows).unwrap().digest(), state.digest());
}

fn history() -> Vec<Saved> {
    let (mut state, mut rows, mut history) = (State::new(), Rows::new(), Vec::new());
    for (index, line) in (1..).zip(COMMANDS.lines()) {
        let bytes = hex::decode(line.split_once(' ').unwrap().1).unwrap();
        let mut command = Command::decode(&bytes).unwrap();
        if let Body::Write(write) = &mut command.body
            && let Change::InitCustody(custody) = &mut write.change
        {
            custody.audit_verifier_key.clone_from(&VERIFIER_KEY);
        }
        state.apply(LogIndex(index), command, no_signatures);
        for change in state.take_changes() {
            let table = rows.entry(change.table).or_default();
            match change.value {
                Some(value) => table.insert(change.key, value),
                None => table.remove(&change.key),
            };
        }
        if state.custody().is_some() {
            let pieces = sign(&state, rows.clone());
            let state = verify(stream(pieces.clone())).unwrap().state;
            history.push(Saved {
                state,
                rows: rows.clone(),
                pieces,
            });
        }
    }
    history
}

fn sign(state: &State, rows: Rows) -> Vec<BackupPiece> {
    let mut packer = Packer::default();
    let mut pieces: Vec<_> = rows
        .into_iter()
        .map(|(table, rows)| packer.pack((table, Vec::from_iter(rows))))
        .collect();
    let checkpoint = checkpoint(state.audit(), &packer.lines(Backup::default()));
    pieces.push(BackupPiece {
        checkpoint,
        ..BackupPiece::default()
    });
    pieces
}

fn trust() -> Trust {
    Trust::new(&VERIFIER_KEY).unwrap()
}

fn verify(pieces: Pieces) -> Result<Verified, BackupError> {
    Verified::backup(pieces, &trust(), &mut |_| Ok(()))
}

fn stream(pieces: Vec<BackupPiece>) -> Pieces {
    Box::new(pieces.into_iter().map(Ok))
}

fn read(file: &[u8]) -> Pieces {
    let path = scratch("file.backup");
    std::fs::write(&path, file).unwrap();
    Source::find(path.to_str().unwrap(), Identity::default(), &trust())
        .unwrap()
        .pieces()
}
