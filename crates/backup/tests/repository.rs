//! Stores backups of a made-up cluster, changes them, and reads them again.
#![allow(clippy::unwrap_used, reason = "tests")]

use conclave_backup::reconcile::{Done, Findings, Goal, Opening, Plan, Retention, Seen};
use conclave_backup::{
    BackupError, Clocks, Deposit, Deposited, Identity, Packer, Replay, Report, Repository, Scrub,
    Selection, Source, Trust, Verified, Wanted,
};
use conclave_core::audit::{SEGMENT_LEVEL, Subtree};
use conclave_core::custody::Backup;
use conclave_core::{
    Actor, AuditOperation, AuditOutcome, AuditRecord, Authentication, Body, Change, ClusterId,
    Command, Custodian, Custody, Generation, Later, LogIndex, NodeId, PrincipalName, RequestId,
    RootWrapped, SetId, State, Table, TimeMs, Wrapped, Write, no_signatures, sha256,
};
use conclave_crypto::custodian::CustodianKey;
use conclave_crypto::{AuditSigningSeed, Share, audit, generate_identity};
use conclave_proto::v1::BackupPiece;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

const SEGMENT: u64 = 1 << SEGMENT_LEVEL;

#[derive(Clone)]
struct Cluster {
    seed: u8,
    first_index: u64,
    state: State,
    /// Leaves, and roots of subtrees.
    log: BTreeMap<(Table, Vec<u8>), Vec<u8>>,
}

impl Cluster {
    fn new(seed: u8) -> Self {
        let mut cluster = Self {
            seed,
            first_index: 0,
            state: State::new(),
            log: BTreeMap::new(),
        };
        let names = ["ann", "bob"].map(|it| PrincipalName::new(it).unwrap());
        let wrapped = || Wrapped {
            blob: vec![1],
            ..Wrapped::nothing()
        };
        let custody = Custody {
            set: SetId::default(),
            generation: Generation(1),
            threshold: 2,
            custodians: names
                .clone()
                .map(|it| Custodian::new(it, "age1".to_owned(), &[0; 32]))
                .into(),
            check_value: [0; 32],
            wrapped: RootWrapped {
                hsm_kek: wrapped(),
                software_kek: wrapped(),
                integrity_key: wrapped(),
                audit_signing_key: wrapped(),
            },
            audit_verifier_key: audit::verifier_key(&cluster.seed(), "test").unwrap(),
            later: Later::default(),
        };
        let write = |request: u8, change| {
            Body::Write(Write {
                request: RequestId([request; 16]),
                attempt: 0,
                actor: Actor::Principal(
                    names[usize::from(request % 2)].clone(),
                    Authentication::Certificate([1; 32]),
                ),
                source: String::new(),
                change,
                later: Later::default(),
            })
        };
        let join = || Change::JoinCustody {
            recipient: "age1".to_owned(),
        };
        let form = Body::Form {
            cluster: ClusterId([seed; 16]),
            admins: names.to_vec(),
        };
        for body in [
            form,
            write(0, join()),
            write(1, join()),
            write(2, Change::InitCustody(Box::new(custody))),
        ] {
            cluster
                .state
                .apply(LogIndex(1), Command::new(NodeId(1), body), no_signatures);
        }
        cluster.grow(5, "a");
        cluster
    }

    fn seed(&self) -> AuditSigningSeed {
        AuditSigningSeed::from_slice(&[self.seed; 32]).unwrap()
    }

    fn trust(&self) -> Trust {
        Trust::new(&self.state.custody().unwrap().audit_verifier_key).unwrap()
    }

    fn grow(&mut self, size: u64, detail: &str) {
        for sequence in self.state.audit().size()..size {
            let record = AuditRecord {
                sequence,
                detail: detail.to_owned(),
                ..AuditRecord::default()
            };
            self.state.adopt_leaf(&record.to_leaf());
        }
        self.log.extend(
            self.state
                .take_changes()
                .into_iter()
                .map(|it| ((it.table, it.key), it.value.unwrap())),
        );
    }

    fn sign(&self, lines: &str) -> String {
        let log = self.state.audit();
        audit::extended_checkpoint(&self.seed(), "test", log.size(), &log.root(), lines).unwrap()
    }

    fn row(&self, table: Table, name: &[u8]) -> (Vec<u8>, Vec<u8>) {
        (name.to_vec(), self.log[&(table, name.to_vec())].clone())
    }

    /// Like a node.
    fn send(&self, mut deposit: Deposit<'_>, held: u64) -> Result<Deposited, BackupError> {
        let (mut packer, size) = (Packer::default(), self.state.audit().size());
        self.state.each_row(&mut |table, name, value| {
            deposit
                .push(packer.pack((table, vec![(name.to_vec(), value.to_vec())])))
                .unwrap();
        });
        let personal = self
            .log
            .iter()
            .filter(|((table, _), _)| *table == Table::PersonalData);
        let personal: Vec<_> = personal
            .map(|((_, name), value)| (name.clone(), value.clone()))
            .collect();
        for rows in personal.chunks(256) {
            deposit.push(packer.pack((Table::PersonalData, rows.to_vec())))?;
        }
        for index in 0..held {
            let root = self.row(
                Table::AuditTree,
                &Subtree {
                    level: SEGMENT_LEVEL,
                    index,
                }
                .row(),
            );
            deposit.push(packer.pack((Table::AuditTree, vec![root])))?;
        }
        let leaves: Vec<_> = (held * SEGMENT..size)
            .map(|it| self.row(Table::Audit, &it.to_be_bytes()))
            .collect();
        leaves
            .chunks(256)
            .try_for_each(|it| deposit.push(packer.pack((Table::Audit, it.to_vec()))))?;
        let checkpoint = self.sign(&packer.lines(Backup {
            index: LogIndex(self.first_index + size),
            ..Backup::default()
        }));
        deposit.push(BackupPiece {
            checkpoint,
            ..BackupPiece::default()
        })?;
        deposit.finish()
    }

    fn save(&self, path: &Path, recipients: &[String]) {
        self.send(
            Deposit::as_file(path.to_str().unwrap(), recipients, &self.trust()).unwrap(),
            0,
        )
        .unwrap();
    }

    fn store(&self, repository: &Repository, held_max: u64) -> Result<Deposited, BackupError> {
        let trust = self.trust();
        let listing = repository.list(&trust)?;
        let deposit = Deposit::in_repository((repository, listing), &trust, 0, true)?;
        let held = deposit.segments_held().min(held_max);
        self.send(deposit, held)
    }

    fn lines(&self, records: impl IntoIterator<Item = u64>) -> String {
        let line = |it: u64| serde_json::json!({ "sequence": it, "leaf": hex::encode(self.row(Table::Audit, &it.to_be_bytes()).1) });
        records
            .into_iter()
            .map(|it| line(it).to_string() + "\n")
            .collect()
    }
}

fn read(path: &Path, identity: Option<&Path>, trust: &Trust) -> Result<Verified, BackupError> {
    let source = Source::find(path.to_str().unwrap(), Identity::read(identity)?, trust)?;
    Verified::backup(source.pieces(), trust, &mut |_| Ok(()))
}

/// Deletes all but `count` backups, as a job does.
fn keep(repository: &Repository, trust: &Trust, count: usize) {
    let (mut findings, identity) = (Findings::default(), &Identity::default());
    let opening = Opening {
        repository,
        trust,
        identity,
        recipients: &[],
    };
    loop {
        let seen = Seen::of(repository, repository.list(trust).unwrap(), false);
        let goal = Goal {
            newest: seen.listing.newest().unwrap().name,
            retention: Retention {
                keep: Some(count),
                undo_ms: 0,
                is_uneventful: &|_| false,
            },
            erasure: None,
            grace_ms: None,
            now: Clocks::default(),
        };
        let plan = Plan::of(&seen, &findings, &goal);
        if plan.actions.is_empty() {
            return assert_eq!(plan.undeletable, [""; 0]);
        }
        for action in plan.actions {
            action.run(opening, (&seen, &goal), &mut findings, &mut Done::default());
        }
    }
}

fn files_in(dir: &Path, extension: &str) -> Vec<std::path::PathBuf> {
    let all = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    all.filter(|file| file.extension().unwrap() == extension)
        .collect()
}

#[test]
fn backups_share_personal_data_until_it_is_forgotten() {
    let (dir, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::new(1));
    let (repository, trust) = (
        Repository::open(dir.path().to_str().unwrap()).unwrap(),
        cluster.trust(),
    );
    let size = SEGMENT + 2 * 4_096 + 10;
    cluster.grow(size, "a");
    let row = |record: u64| (Table::PersonalData, record.to_be_bytes().to_vec());
    (cluster.log)
        .extend((0..size).map(|record| (row(record), sha256(&record.to_be_bytes()).to_vec())));
    let first = cluster.store(&repository, 9).unwrap();
    cluster.grow(size + 2, "a");
    let second = cluster.store(&repository, 9).unwrap();
    assert!(
        second.bytes * 1_000 < first.bytes,
        "{} of {}",
        second.bytes,
        first.bytes
    );

    // A damaged part is written again, and serves the older backups too.
    let parts = files_in(dir.path(), "part");
    fs::write(&parts[0], b"").unwrap();
    assert!(read(dir.path(), None, &trust).is_err());
    cluster.store(&repository, 9).unwrap();
    assert!(read(Path::new(&first.place), None, &trust).is_ok());

    let forgotten = cluster.log.remove(&row(SEGMENT + 7)).unwrap();
    let has_it = || {
        let files = ["part", "backup"].map(|extension| files_in(dir.path(), extension));
        let mut all = files.iter().flatten().map(|file| fs::read(file).unwrap());
        all.any(|bytes| bytes.windows(forgotten.len()).any(|some| some == forgotten))
    };
    cluster.store(&repository, 9).unwrap();
    keep(&repository, &trust, 2);
    assert!(has_it(), "an older backup needs it");
    keep(&repository, &trust, 1);
    assert!(!has_it());
    assert_eq!(files_in(dir.path(), "part").len(), parts.len());
    assert_eq!(read(dir.path(), None, &trust).unwrap().state, cluster.state);
}

#[test]
fn a_restore_does_not_choose_between_two_histories() {
    let (dir, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::new(1));
    let (location, trust) = (dir.path().to_str(), cluster.trust());
    let repository = Repository::open(location.unwrap()).unwrap();
    let select = || {
        Selection::find(
            &Wanted {
                location,
                ..Wanted::default()
            },
            trust.clone(),
        )
        .map(drop)
    };
    cluster.store(&repository, 0).unwrap();
    let mut restored = Cluster {
        first_index: 10_000_000_000,
        ..cluster.clone()
    };
    restored.grow(9, "rehearsal");
    restored.store(&repository, 0).unwrap();
    select().expect("it continues the log");
    for size in [7, 12] {
        cluster.grow(size, "production");
        cluster.store(&repository, 0).unwrap();
        assert!(matches!(select(), Err(BackupError::TwoHistories(..))));
        restored.store(&repository, 0).unwrap();
        assert!(matches!(select(), Err(BackupError::TwoHistories(..))));
    }
    let listing = repository.list(&trust).unwrap();
    repository
        .take_over(&listing, ClusterId([1; 16]), true)
        .unwrap();
    cluster.store(&repository, 0).unwrap();
    select().expect("somebody has chosen");
}

#[test]
fn a_foreign_changed_or_cut_backup_is_refused() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::new(1));
    let (path, trust) = (dir.path().join("file"), cluster.trust());
    cluster.save(&path, &[]);
    assert_eq!(read(&path, None, &trust).unwrap().state, cluster.state);
    assert!(matches!(
        read(&path, None, &Cluster::new(2).trust()),
        Err(BackupError::Foreign { .. })
    ));

    let whole = fs::read(&path).unwrap();
    let try_with = |bytes: &[u8]| {
        fs::write(&path, bytes).unwrap();
        read(&path, None, &trust).ok().map(|it| it.state)
    };
    for at in 0..whole.len() {
        assert_eq!(try_with(&whole[..at]), None, "cut at {at}");
        let mut changed = whole.clone();
        changed[at] ^= 1 << (at % 8);
        // A few bits of LZ4 do not change what it decompresses to.
        assert!(
            try_with(&changed).is_none_or(|it| it == cluster.state),
            "changed at {at}"
        );
    }
    assert_eq!(try_with(&[whole.as_slice(), &whole[18..]].concat()), None);
}

#[test]
fn an_encrypted_backup_opens_for_each_recipient_and_for_nobody_else() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::new(1));
    let ([path, identity], people) = (
        ["file", "identity"].map(|it| dir.path().join(it)),
        [(); 3].map(|()| generate_identity()),
    );
    cluster.save(&path, &[people[0].1.clone(), people[1].1.clone()]);
    assert!(read(&path, None, &cluster.trust()).is_err());
    let opens = people.map(|(secret, _)| {
        fs::write(&identity, secret.expose()).unwrap();
        read(&path, Some(&identity), &cluster.trust()).is_ok()
    });
    assert_eq!(opens, [true, true, false]);
}

#[test]
fn backups_share_the_segments_of_their_own_history_and_old_ones_go() {
    let (dir, mut cluster, neighbour) = (
        tempfile::tempdir().unwrap(),
        Cluster::new(1),
        Cluster::new(2),
    );
    let (repository, trust, mut fork) = (
        Repository::open(dir.path().to_str().unwrap()).unwrap(),
        cluster.trust(),
        cluster.clone(),
    );
    neighbour.store(&repository, 9).unwrap();
    let [first, second] = [SEGMENT, SEGMENT + 9].map(|size| {
        cluster.grow(size, "a");
        cluster.store(&repository, 9).unwrap()
    });
    assert!(second.bytes * 100 < first.bytes);
    assert_eq!(read(dir.path(), None, &trust).unwrap().state, cluster.state);

    // The next backup mends a damaged segment, also for the earlier backups.
    let mut files = fs::read_dir(&dir).unwrap().map(|it| it.unwrap().path());
    fs::write(
        files
            .find(|it| it.extension().unwrap() == "segment")
            .unwrap(),
        b"",
    )
    .unwrap();
    assert!(read(dir.path(), None, &trust).is_err());
    cluster.store(&repository, 9).unwrap();

    fork.grow(SEGMENT + 1, "b");
    assert!(matches!(
        fork.store(&repository, 9),
        Err(BackupError::SegmentMissing(0))
    ));
    let third = fork.store(&repository, 0).unwrap();
    keep(&repository, &trust, 3);
    assert_eq!(
        [first, second, third].map(|it| read(Path::new(&it.place), None, &trust).is_ok()),
        [false, true, true]
    );
    assert!(read(dir.path(), None, &neighbour.trust()).is_ok());
}

#[test]
fn a_planted_file_hides_no_later_backups_in_silence() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), Cluster::new(1));
    let repository = Repository::open(dir.path().to_str().unwrap()).unwrap();
    let first = cluster.store(&repository, 0).unwrap().place;
    fs::copy(&first, first.replace("-000000001-", "z-000000001-")).unwrap();
    let second = cluster.store(&repository, 0).unwrap().place;
    let newest = Source::find(
        dir.path().to_str().unwrap(),
        Identity::default(),
        &cluster.trust(),
    );
    assert_eq!(newest.unwrap().place(), second);

    fs::copy(&first, first.replace("-000000001-", "-999999999-")).unwrap();
    let refused = cluster.store(&repository, 0).err().unwrap();
    assert!(refused.to_string().contains("999999999"), "{refused}");
}

#[test]
fn later_records_count_as_far_as_a_checkpoint_signs_them() {
    let (dir, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::new(1));
    let ([backup, records], mut fork) = (
        ["backup", "records"].map(|it| dir.path().join(it)),
        cluster.clone(),
    );
    cluster.save(&backup, &[]);
    cluster.grow(10, "a");
    let mut trust = cluster.trust();
    trust.add_checkpoint(&cluster.sign("")).unwrap();
    cluster.grow(12, "a");
    fork.grow(10, "b");

    let replay = |lines: String| {
        fs::write(&records, lines).unwrap();
        let mut replay = Replay::new(read(&backup, None, &trust)?, trust.clone(), TimeMs(0));
        replay.read(
            Source::find(records.to_str().unwrap(), Identity::default(), &trust)?.pieces(),
            &mut |_| Ok(()),
        )?;
        let report: Report = replay.report();
        Ok::<_, BackupError>((report.missing_records(), report.has_unsigned_records()))
    };
    assert_eq!(
        replay(cluster.lines(2..10) + "{\"leaf").unwrap(),
        (0, false)
    );
    assert_eq!(replay(String::new()).unwrap(), (5, false));
    assert_eq!(replay(cluster.lines([5, 6, 8, 9])).unwrap(), (3, true));
    assert_eq!(replay(cluster.lines(5..12)).unwrap(), (0, true));
    assert!(matches!(
        replay(fork.lines(5..10)),
        Err(BackupError::Contradicts(10))
    ));
}

#[test]
fn an_old_checkpoint_does_not_show_that_nothing_is_missing() {
    const DAY_MS: u64 = 86_400_000;
    let (dir, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::new(1));
    let [backup, later] = ["backup", "later"].map(|it| dir.path().join(it));
    cluster.save(&backup, &[]);
    let of_the_backup = cluster.sign("");
    let has_loss = |checkpoint: &str, records: &Path, now| {
        let mut trust = Cluster::new(1).trust();
        trust.add_checkpoint(checkpoint).unwrap();
        let records = Source::find(records.to_str().unwrap(), Identity::default(), &trust).unwrap();
        let mut replay = Replay::new(read(&backup, None, &trust).unwrap(), trust, TimeMs(now));
        replay.read(records.pieces(), &mut |_| Ok(())).unwrap();
        replay.report().has_loss()
    };
    assert!(has_loss(&of_the_backup, &backup, 0));

    cluster.grow(7, "a");
    cluster.save(&later, &[]);
    assert!(!has_loss(&cluster.sign(""), &later, DAY_MS - 1));
    assert!(has_loss(&cluster.sign(""), &later, DAY_MS));
}

#[test]
fn records_that_were_saved_during_a_backup_count() {
    let (dir, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::new(1));
    let repository = Repository::open(dir.path().to_str().unwrap()).unwrap();
    let first = cluster.store(&repository, 0).unwrap();
    cluster.grow(7, "a");
    let second = cluster.store(&repository, 0).unwrap();
    cluster.grow(9, "a");
    let (mut records, trust) = (repository.writer().unwrap(), cluster.trust());
    let leaves = (5..9_u64).map(|it| cluster.row(Table::Audit, &it.to_be_bytes()));
    let end = BackupPiece {
        checkpoint: cluster.sign(""),
        ..BackupPiece::default()
    };
    for piece in [
        Packer::default().pack((Table::Audit, leaves.collect())),
        end,
    ] {
        records.push(&piece).unwrap();
    }
    repository.put_records(&first.name, 9, records).unwrap();

    let source = Source::find(&second.place, Identity::default(), &trust).unwrap();
    let mut replay = Replay::new(second.verified, trust, TimeMs(0));
    replay.read_stored(&source, &mut |_| Ok(())).unwrap();
    assert_eq!(replay.root(), cluster.state.audit().root());
}

#[test]
fn stored_records_count_only_with_their_signature() {
    let (dir, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::new(1));
    let (repository, trust, mut forger) = (
        Repository::open(dir.path().to_str().unwrap()).unwrap(),
        cluster.trust(),
        cluster.clone(),
    );
    let first = cluster.store(&repository, 0).unwrap();
    forger.grow(7, "forged");
    fs::write(format!("{}-7.records", first.place), forger.lines(5..7)).unwrap();
    cluster.grow(9, "a");
    cluster.store(&repository, 0).unwrap();

    let source = Source::find(&first.place, Identity::default(), &trust).unwrap();
    let mut replay = Replay::new(first.verified, trust, TimeMs(0));
    replay.read_stored(&source, &mut |_| Ok(())).unwrap();
    assert_eq!(replay.root(), cluster.state.audit().root());
    assert_eq!(replay.report().skipped.len(), 1);
}

/// Two custodians have replaced the key of `old` at the end of its log.
fn retired(old: &Cluster) -> Trust {
    let custodians = [1, 2].map(|it| CustodianKey::of(&Share::from_bytes(&[it; 113]).unwrap()));
    let [a, b] = custodians.each_ref().map(|it| hex::encode(it.id()));
    let holders = |it: &Cluster| {
        let key = audit::verifier_key(&it.seed(), "test").unwrap();
        format!("audit-key {key}\nthreshold 2\ncustodian {a}\ncustodian {b}\n")
    };
    let next = holders(&Cluster::new(2));
    let statement = format!("conclave-handover/1\nfrom 0\nto 1\nresult 0\n{next}");
    let [x, y] = custodians.map(|it| it.sign(&statement).lines().nth(1).unwrap().to_owned());
    let (first, log) = (holders(old), old.state.audit());
    let (size, root) = (log.size(), hex::encode(log.root()));
    Trust::new(&format!(
        "conclave-succession/1\n{first}{statement}signature {x}\nsignature {y}\nretired {size} {root}\n"
    ))
    .unwrap()
}

#[test]
fn a_retired_key_signs_no_backup_beyond_its_last_record() {
    let (dir, early) = (tempfile::tempdir().unwrap(), Cluster::new(1));
    let grown = |size, detail| {
        let mut cluster = early.clone();
        cluster.grow(size, detail);
        cluster
    };
    let trust = retired(&grown(20, "a"));
    for (size, detail, is_valid) in [
        (19, "a", true),
        (20, "a", true),
        (20, "b", false),
        (21, "a", false),
    ] {
        let path = dir.path().join(format!("{size}{detail}"));
        grown(size, detail).save(&path, &[]);
        let verified = read(&path, None, &trust);
        assert_eq!(verified.is_ok(), is_valid, "{size}{detail}");
        let replay = verified.map(|it| Replay::new(it, trust.clone(), TimeMs(0)));
        assert!(replay.iter().all(|it| it.report().has_retired_key));
    }
}

/// Backups of 5, 10 and 15 records. Record 7 has deactivated the key `a/b`.
fn three_backups(location: &str) -> (Cluster, [String; 3]) {
    let (repository, mut cluster) = (Repository::open(location).unwrap(), Cluster::new(1));
    let first = cluster.store(&repository, 0).unwrap().place;
    cluster.grow(7, "a");
    let mistake = AuditRecord {
        sequence: 7,
        operation: AuditOperation::DeactivateKey.as_str().to_owned(),
        outcome: AuditOutcome::Allowed.into(),
        key: "a/b".to_owned(),
        key_id: vec![1; 16],
        detail: "ACTIVE -> DEACTIVATED".to_owned(),
        ..AuditRecord::default()
    };
    cluster.state.adopt_leaf(&mistake.to_leaf());
    let [second, third] = [10, 15].map(|size| {
        cluster.grow(size, "a");
        cluster.store(&repository, 0).unwrap().place
    });
    (cluster, [first, second, third])
}

#[test]
fn a_restore_takes_the_newest_backup_before_the_record_to_go_back_to() {
    let dir = tempfile::tempdir().unwrap();
    let location = dir.path().to_str();
    let (cluster, [first, second, third]) = three_backups(location.unwrap());
    let select = |until, undo| {
        let wanted = Wanted {
            location,
            until,
            undo,
            ..Wanted::default()
        };
        let selection = Selection::find(&wanted, cluster.trust());
        selection.map(|selection| (selection.backup.unwrap().place(), selection.until))
    };
    assert_eq!(select(None, None).unwrap(), (third, None));
    assert_eq!(select(Some(10), None).unwrap(), (second, Some(10)));
    // The planner names the key, and gives the first node the record. Both must get the same.
    assert_eq!(select(None, Some("a/b")).unwrap(), (first.clone(), Some(7)));
    assert_eq!(select(Some(7), None).unwrap(), (first, Some(7)));
    let unknown = select(None, Some("a/c"));
    assert!(matches!(unknown, Err(BackupError::NoMistake(_))));
}

#[test]
fn a_restore_reads_the_later_files_and_takes_only_its_own_checkpoints() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, [first, ..]) = three_backups(dir.path().to_str().unwrap());
    let wanted = Wanted {
        location: Some(&first),
        ..Wanted::default()
    };
    let mut selection = Selection::find(&wanted, cluster.trust()).unwrap();
    let foreign = selection.add_checkpoint(&Cluster::new(2).sign(""));
    assert!(matches!(foreign, Err(BackupError::Foreign { .. })));
    selection.add_checkpoint(&cluster.sign("")).unwrap();

    let (backup, sink) = (selection.backup.unwrap(), &mut |_| Ok(()));
    let verified = Verified::backup(backup.pieces(), &selection.trust, sink).unwrap();
    let mut replay = Replay::new(verified, selection.trust, TimeMs(0));
    replay.read_later(Vec::new(), &[backup], sink).unwrap();
    assert_eq!(replay.root(), cluster.state.audit().root());
}

#[test]
fn a_scrub_finds_a_damaged_segment_and_the_next_backup_mends_it() {
    let (dir, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::new(1));
    let (repository, trust) = (
        Repository::open(dir.path().to_str().unwrap()).unwrap(),
        cluster.trust(),
    );
    cluster.grow(SEGMENT + 1, "a");
    let references = cluster.store(&repository, 9).unwrap().verified.references;
    let mut scrub = Scrub::default();
    let mut check = |unread_max| {
        scrub.check(
            (&repository, &repository.list(&trust).unwrap()),
            &references,
            unread_max,
        )
    };
    check(1).unwrap();
    fs::write(&files_in(dir.path(), "segment")[0], b"changed").unwrap();
    assert!(check(0).unwrap_err().to_string().contains(".segment"));
    cluster.store(&repository, 9).unwrap();
    check(1).unwrap();
}

#[test]
fn the_files_of_a_rehearsal_do_not_count_once_the_repository_is_taken_back() {
    let (dir, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::new(1));
    let (location, trust) = (dir.path().to_str(), cluster.trust());
    let (repository, mut rehearsal) = (
        Repository::open(location.unwrap()).unwrap(),
        cluster.clone(),
    );
    let store_as = |cluster: &Cluster, incarnation| {
        let listing = repository.list(&trust).unwrap();
        repository
            .take_over(&listing, ClusterId([incarnation; 16]), false)
            .unwrap();
        cluster.store(&repository, 0).unwrap().place
    };
    let first = store_as(&cluster, 1);
    rehearsal.grow(6, "rehearsal");
    store_as(&rehearsal, 2);
    rehearsal.grow(50, "rehearsal");
    rehearsal.store(&repository, 0).unwrap();
    cluster.grow(9, "a");
    store_as(&cluster, 1);

    let wanted = Wanted {
        location,
        until: Some(8),
        ..Wanted::default()
    };
    let backup = Selection::find(&wanted, trust.clone())
        .unwrap()
        .backup
        .unwrap();
    assert_eq!(backup.place(), first);
    let sink = &mut |_| Ok(());
    let verified = Verified::backup(backup.pieces(), &trust, sink).unwrap();
    let mut replay = Replay::new(verified, trust, TimeMs(0));
    replay.read_stored(&backup, sink).unwrap();
    assert_eq!(
        (replay.root(), replay.report().missing_records()),
        (cluster.state.audit().root(), 0)
    );
}
