//! Tests that everything that is stored or sent keeps its bytes. In a rolling upgrade, new nodes read what older nodes wrote.
//!
//! `CONCLAVE_REWRITE_GOLDEN=1` writes a file that is missing. It changes no file, because most are of released formats.

mod clouds;
mod cluster;
mod commands;
mod console;
mod protection;
mod refusals;
mod rules;
mod values;

use crate::golden::refusals::{finding_refusals, full_keyrings, refusals};
use crate::incidents::recording;
use conclave_core::Transition::{Disable, Enable};
use conclave_core::access::{LoginStep, TokenStep, TokenTerms};
use conclave_core::{
    AuditOutcome, AuditRecord, AuditSequence, Body, Change, ClusterId, Command, CreatedKey,
    DataKeyChange, DataKeyFields, DataKeyId, DataKeyLife, DataKeyRefusal, DataKeyUse, ImportJobId,
    ImportTarget, KeyId, KeyName, KeyState, Later, Level, LifeStep, Loan, LogIndex, Origin,
    Outcome, Pairs, Protection, Revision, State, Table, TimeMs, Verdict, VersionNumber, Wrapped,
    Written, no_signatures,
};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// Checks that a file has exactly the `written` records, and returns the bytes of its records. Each line has a name and the bytes.
fn golden(file: &str, written: &[(String, Vec<u8>)]) -> Vec<Vec<u8>> {
    // Relative to the package, where tests run, because a test that was built in one clone may run in another.
    let path = PathBuf::from("tests/golden").join(file);
    let lines = written
        .iter()
        .map(|(name, bytes)| format!("{name} {}\n", hex::encode(bytes)));
    if std::env::var("CONCLAVE_REWRITE_GOLDEN").is_ok_and(|it| it == "1") && !path.exists() {
        std::fs::write(&path, lines.clone().collect::<String>()).expect("the tree is writable");
    }
    let text = std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    assert_eq!(text.lines().count(), written.len(), "records in {file}");
    let read = text.lines().zip(lines).map(|(golden, written)| {
        assert_eq!(written.trim_end(), golden, "{file}");
        let (_, bytes) = golden.split_once(' ').expect("a name and bytes");
        hex::decode(bytes).expect("golden files are hexadecimal")
    });
    read.collect()
}

fn commands() -> Vec<(&'static str, Command)> {
    [commands::commands(), cluster::commands()].concat()
}

#[test]
fn commands_are_read_and_written_as_before() {
    let all = commands();
    let written = all
        .iter()
        .map(|(name, command)| ((*name).to_owned(), command.encode()));
    let read = golden("commands.txt", &written.collect::<Vec<_>>());
    for (bytes, (name, command)) in read.into_iter().zip(all) {
        assert_eq!(Command::decode(&bytes), Ok(command), "{name}");
    }
}

#[test]
fn a_move_and_the_seat_that_it_leaves_are_written_as_before() {
    let (command, moved) = cluster::moved();
    let written = [
        ("move-members".to_owned(), command.encode()),
        (
            "moved".to_owned(),
            postcard::to_vec(&moved).expect("plain data"),
        ),
    ];
    assert_eq!(
        Command::decode(&golden("moves.txt", &written)[0]),
        Ok(command)
    );
}

#[test]
fn the_commands_for_planned_repositories_are_written_as_before_and_need_level_5() {
    let all = cluster::planned_repositories();
    let written = (all.each_ref()).map(|(name, command)| ((*name).to_owned(), command.encode()));
    for (bytes, (_, command)) in golden("planned-repositories.txt", &written)
        .into_iter()
        .zip(all)
    {
        assert_eq!(command.since().number(), 5);
        assert_eq!(Command::decode(&bytes), Ok(command));
    }
}

#[test]
fn the_commands_of_backup_jobs_are_written_as_before() {
    let all = cluster::backup_jobs();
    let written = all
        .each_ref()
        .map(|(name, it)| ((*name).to_owned(), it.encode()));
    for (bytes, (_, command)) in golden("backup-jobs.txt", &written).into_iter().zip(all) {
        assert_eq!(Command::decode(&bytes), Ok(command));
    }
}

#[test]
fn tokens_released_names_and_rotations_on_demand_are_written_as_before() {
    let terms = TokenTerms {
        ttl_ms: 60_000,
        age_max_ms: 90_000,
        is_renewable: true,
    };
    let token = |step| Change::Login(LoginStep::Token(step));
    let all = [
        (
            "issue-token",
            token(TokenStep::Issue {
                id: [3; 32],
                terms,
                verified: None,
            }),
        ),
        ("renew-token", token(TokenStep::Renew { ttl_ms: 60_000 })),
        ("revoke-token", token(TokenStep::Revoke)),
        (
            "release-name",
            Change::ReleaseName {
                name: values::key_name(),
            },
        ),
        (
            "rotate-off-schedule",
            Change::RotateOffSchedule {
                name: values::key_name(),
                id: KeyId([7; 16]),
                version: VersionNumber(2),
                material: Box::new(values::wrapped(2).into()),
            },
        ),
    ];
    let all = all.map(|(name, change)| (name, values::write(1, values::by("ann"), change)));
    let written = all
        .each_ref()
        .map(|(name, command)| ((*name).to_owned(), command.encode()));
    for (bytes, (name, command)) in golden("tokens.txt", &written).into_iter().zip(all) {
        assert_eq!(Command::decode(&bytes), Ok(command), "{name}");
    }
}

#[test]
fn long_tokens_are_written_as_before() {
    let issue = TokenStep::IssueLong {
        id: [3; 32],
        terms: TokenTerms {
            ttl_ms: 60_000,
            age_max_ms: 90_000,
            is_renewable: true,
        },
        verified: None,
    };
    let renew = TokenStep::RenewLong { ttl_ms: 60_000 };
    let written = [("issue-long-token", issue), ("renew-long-token", renew)].map(|(name, step)| {
        let command = values::write(1, values::by("ann"), Change::Login(LoginStep::Token(step)));
        (name.to_owned(), command.encode())
    });
    golden("long-tokens.txt", &written);
}

/// These commands have the kinds of changes that no incident has. So a release also records them, at each of its levels.
#[test]
fn the_commands_leave_a_state_that_loads_at_each_level() {
    for level in (1..=Level::NEWEST.number()).filter_map(Level::new) {
        let form = values::command(Body::FormAt {
            cluster: ClusterId([1; 16]),
            admins: vec![values::principal("root")],
            level,
        });
        let (mut state, mut recording) = (State::new(), recording::Recording::new(no_signatures));
        let mut rows = BTreeMap::new();
        let all = [form]
            .into_iter()
            .chain(commands().into_iter().map(|it| it.1));
        for (index, command) in (1..).zip(all) {
            recording.add(index, &command);
            let (_, changes, _) = recording::replay(&mut state, index, command, no_signatures);
            rows.extend(changes.into_iter().map(|it| ((it.table, it.key), it.value)));
        }
        let rows = rows
            .into_iter()
            .filter_map(|((table, key), value)| Some((table, key, value?)));
        assert_eq!(
            State::load(rows).expect("the rows fit"),
            state,
            "level {level}"
        );
    }
}

#[test]
fn outcomes_are_read_and_written_as_before() {
    let mut state = State::new();
    let (mut key, mut alias) = (None, None);
    for (index, (_, command)) in (1..).zip(commands()) {
        match state.apply(LogIndex(index), command, no_signatures) {
            Outcome::Written(Ok(Written::Key(view))) => key = Some(view),
            Outcome::Written(Ok(Written::Alias(view))) => alias = Some(view),
            Outcome::None
            | Outcome::Written(_)
            | Outcome::Verdicts(_)
            | Outcome::BatchRefused
            | Outcome::EachWritten(_)
            | Outcome::WrittenAtHome(_)
            | Outcome::EachWrittenAtHome(_)
            | Outcome::Compared(_) => {}
        }
    }
    let key = key.expect("keys were created");
    let alias = alias.expect("aliases were set");
    let verdicts = vec![Verdict::Recorded(AuditSequence(300)), Verdict::Retry];
    let mut all = vec![
        ("none".to_owned(), Outcome::None),
        ("done".to_owned(), Outcome::Written(Ok(Written::Done))),
        ("key".to_owned(), Outcome::Written(Ok(Written::Key(key)))),
        (
            "alias".to_owned(),
            Outcome::Written(Ok(Written::Alias(alias))),
        ),
        ("verdicts".to_owned(), Outcome::Verdicts(verdicts)),
        ("batch-refused".to_owned(), Outcome::BatchRefused),
        ("compared".to_owned(), Outcome::Compared(LogIndex(300))),
    ];
    for (n, refusal) in refusals()
        .into_iter()
        .chain(finding_refusals())
        .chain(full_keyrings())
        .chain(cluster::refusals())
        .enumerate()
    {
        let reason = refusal.reason().as_str().to_lowercase().replace('_', "-");
        all.push((
            format!("refusal-{n:02}-{reason}"),
            Outcome::Written(Err(refusal)),
        ));
    }
    let written = all
        .iter()
        .map(|(name, outcome)| (name.clone(), outcome.encode()));
    let read = golden("outcomes.txt", &written.collect::<Vec<_>>());
    for (bytes, (name, outcome)) in read.into_iter().zip(all) {
        assert_eq!(Outcome::decode(&bytes), Ok(outcome), "{name}");
    }
}

/// All rows that the commands above leave. Each line has the table, and the name and the value of the row.
#[test]
fn rows_are_read_and_written_as_before() {
    let mut state = State::new();
    let mut rows = BTreeMap::new();
    for (index, (_, command)) in (1..).zip(commands()) {
        state.apply(LogIndex(index), command, no_signatures);
    }
    for change in state.take_changes() {
        let key = (change.table, change.key);
        match change.value {
            Some(value) => rows.insert(key, value),
            None => rows.remove(&key),
        };
    }
    let tables: BTreeSet<Table> = rows.keys().map(|(table, _)| *table).collect();
    // The first root of a subtree is stored with 256 records. Another test covers its row. The state writes no tiles.
    let all = Table::ALL.into_iter();
    let all = all
        .filter(|table| ![Table::AuditTree, Table::Tiles].contains(table))
        .collect();
    assert_eq!(tables, all, "a row of each table");
    assert!(
        state.logins().authority().is_some(),
        "the login is too late for its keys"
    );
    let written = rows.iter().map(|((table, key), value)| {
        let length = u32::try_from(key.len()).expect("short").to_be_bytes();
        let row = [&length, key.as_slice(), value].concat();
        (table.name().to_owned(), row)
    });
    let read = golden("rows.txt", &written.collect::<Vec<_>>());
    let read = read.iter().zip(rows.keys()).map(|(bytes, (table, _))| {
        let (length, rest) = bytes.split_at(4);
        let length = u32::from_be_bytes(length.try_into().expect("four bytes"));
        let (key, value) = rest.split_at(length as usize);
        (*table, key.to_vec(), value.to_vec())
    });
    assert_eq!(State::load(read).expect("the rows fit"), state);
}

/// Has its own file, because more commands would change the rows above.
#[test]
fn disabled_keys_are_read_and_written_as_before() {
    let mut state = State::new();
    let mut written = Vec::new();
    let name = KeyName::new("payments/disabled").expect("a good name");
    let create = Change::CreateKey {
        spec: values::spec(name.as_str(), false),
        id: KeyId([99; 16]),
        set: values::custody().set,
        material: Box::new(values::wrapped(5).into()),
    };
    let step = |version, transition| Change::Transition {
        name: name.clone(),
        version,
        transition,
    };
    let changes = [
        ("create", create),
        ("disable-version", step(Some(VersionNumber(1)), Disable)),
        ("disable-key", step(None, Disable)),
        ("enable-key", step(None, Enable)),
    ];
    for (index, (_, command)) in (1..).zip(commands::commands()) {
        state.apply(LogIndex(index), command, no_signatures);
    }
    for (request, (title, change)) in (240..).zip(changes) {
        let command = values::write(request, values::by("root"), change);
        written.push((title.to_owned(), command.encode()));
        state.take_changes();
        let outcome = state.apply(LogIndex(request.into()), command, no_signatures);
        assert!(matches!(outcome, Outcome::Written(Ok(_))), "{outcome:?}");
        let rows = state.take_changes().into_iter();
        let rows = rows.filter(|it| [Table::Keys, Table::Versions].contains(&it.table));
        written.extend(rows.filter_map(|it| Some((it.table.name().to_owned(), it.value?))));
    }
    golden("disabled.txt", &written);
}

#[test]
fn the_second_level_is_read_and_written_as_before() {
    let mut state = State::new();
    let mut written = Vec::new();
    let (name, id) = (
        KeyName::new("payments/lent").expect("a good name"),
        KeyId([99; 16]),
    );
    let mut spec = values::spec(name.as_str(), false);
    (spec.later.origin, spec.protection, spec.rotate_every) =
        (Origin::Lent, Protection::Software, None);
    let (set, material) = (values::custody().set, Box::new(Wrapped::nothing().into()));
    let by_root = |request, change| values::write(request, values::by("root"), change);
    let Body::Write(create) = by_root(
        240,
        Change::CreateKey {
            spec,
            id,
            set,
            material,
        },
    )
    .body
    else {
        unreachable!("a write")
    };
    let loan = Loan {
        fingerprint: [8; 32],
        until: Some(TimeMs(1_800_000_000_000)),
        later: Later::default(),
    };
    let lend = Change::Import {
        job: ImportJobId([1; 16]),
        target: ImportTarget::Loan {
            name: name.clone(),
            id,
            loan,
        },
        material: Box::new(values::wrapped(5).into()),
        digest: [9; 32],
    };
    let form = Body::FormAt {
        cluster: ClusterId([1; 16]),
        admins: vec![values::principal("root")],
        level: Level::SECOND,
    };
    let added = [
        ("new-keys", values::command(Body::KeyWrites(vec![create]))),
        ("lend", by_root(241, lend)),
        (
            "remove-material",
            by_root(242, Change::RemoveMaterial { name }),
        ),
    ];
    written.push(("form-at".to_owned(), values::command(form.clone()).encode()));
    let earlier = commands::commands().into_iter().map(|it| it.1);
    for (index, command) in (1..).zip([values::command(form)].into_iter().chain(earlier)) {
        state.apply(LogIndex(index), command, no_signatures);
    }
    for (index, (title, command)) in (240..).zip(added) {
        written.push((title.to_owned(), command.encode()));
        state.take_changes();
        let outcome = state.apply(LogIndex(index), command, no_signatures);
        written.push(("outcome".to_owned(), outcome.encode()));
        let rows = state.take_changes().into_iter();
        let rows = rows.filter(|it| [Table::Keys, Table::Versions].contains(&it.table));
        written.extend(rows.filter_map(|it| Some((it.table.name().to_owned(), it.value?))));
    }
    assert!(written.iter().any(|it| it.0 == Table::Versions.name()));
    golden("second-level.txt", &written);
}

#[test]
fn the_lives_of_data_keys_are_written_as_before() {
    let life = DataKeyLife {
        compromised_at: Some(TimeMs(3)),
        changed_at: Some(TimeMs(4)),
        ..DataKeyLife::new(Some(TimeMs(1)), Some(TimeMs(2)))
    };
    let (id, mut record) = (DataKeyId([8; 16]), commands::data_key_uses().remove(0));
    if let Some(DataKeyUse::Register(new)) = record.data_key.as_deref_mut() {
        new.later = DataKeyFields::with(Some(life));
    }
    let mut written = vec![(
        "register",
        values::command(commands::batch(1, vec![record])).encode(),
    )];
    for step in [
        LifeStep::Activate(None),
        LifeStep::Deactivate(Some(TimeMs(5))),
        LifeStep::MarkCompromised,
    ] {
        let change = Change::DataKey(Box::new(DataKeyChange {
            id,
            expected: Some(Revision(6)),
            set: Pairs::new([("a".to_owned(), "b".to_owned())].into()).unwrap(),
            remove: ["c".to_owned()].into(),
            take_from: Some(DataKeyId([9; 16])),
            step: Some(step),
            later: Later(()),
        }));
        written.push((
            "change",
            values::write(1, values::by("root"), change).encode(),
        ));
    }
    let refusals = [
        DataKeyRefusal::Lifeless(id),
        DataKeyRefusal::Changed(id),
        DataKeyRefusal::LabelTaken("a".to_owned()),
        DataKeyRefusal::WrongState(id, KeyState::Active),
        DataKeyRefusal::Active(id),
    ];
    written.extend(refusals.map(|it| ("refusal", Outcome::Written(Err(it.into())).encode())));
    let written: Vec<_> = written
        .into_iter()
        .map(|(name, it)| (name.to_owned(), it))
        .collect();
    golden("data-key-lives.txt", &written);
}

#[test]
fn audit_record_is_read_and_written_as_before() {
    let record = AuditRecord {
        sequence: 41,
        time_ms: 1_700_000_000_000,
        node_id: 2,
        request_id: vec![9; 16],
        attempt: 1,
        principal: "ann".to_owned(),
        authentication: "mtls".to_owned(),
        operation: "ReEncrypt".to_owned(),
        key: "payments/card-pan".to_owned(),
        key_id: vec![7; 16],
        version: 1,
        count: 3,
        outcome: AuditOutcome::Denied.into(),
        reason: "KEY_STATE".to_owned(),
        key_revision: 3,
        access_revision: 1,
        detail: "ACTIVE -> SUSPENDED".to_owned(),
        destination_key: "payments/next".to_owned(),
        destination_version: 2,
        data_key_id: vec![6; 16],
        alias: "payments/pan".to_owned(),
        destination_alias: "payments/new".to_owned(),
        destruction_revision: 77,
        aad_replaced: true,
        credential_id: vec![5; 32],
        created_key: Some(CreatedKey {
            algorithm: "aes-256-gcm".to_owned(),
            protection: "SOFTWARE".to_owned(),
            rotation_period_ms: 90 * 86_400_000,
            exportable: true,
        }),
        exported_to: vec![8; 32],
        personal_data_hash: vec![4; 32],
        forgotten_records: vec![1, 300],
        keyring: "k".to_owned(),
        added_rules: vec!["a".to_owned()],
        removed_rules: vec!["r".to_owned()],
        proposal_id: 37,
        set_labels: [("l".to_owned(), "v".to_owned())].into(),
        removed_labels: vec!["m".to_owned()],
        statement: "s".to_owned(),
        signature: Some(conclave_core::Signature {
            ssh: "h".to_owned(),
            passkey: vec![2],
            client_data: vec![3],
            authenticator_data: vec![4],
            assertion: vec![5],
        }),
        due_ms: 34,
        details: None,
    };
    let written = [("record".to_owned(), record.encode_to_vec())];
    let bytes = golden("audit.txt", &written).remove(0);
    assert_eq!(AuditRecord::decode(bytes.as_slice()), Ok(record));
}
