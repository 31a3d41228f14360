//! What the cluster keeps about custodians and backups.

mod handover;

use crate::incidents::cluster::{Cluster, HOUR, Rows, join, who};
use crate::incidents::handover::proposed;
use conclave_core::custody::{Backup, BackupStep};
use conclave_core::limits::{CUSTODIAN_CHAIN_BYTES_MAX, JOINED_MAX};
use conclave_core::{Body, Change, CorruptRow, Level, LogIndex, Refusal, State, Table, TimeMs};

fn load(rows: Rows) -> Result<State, CorruptRow> {
    State::load(
        rows.into_iter()
            .map(|((table, key), row)| (table, key, row)),
    )
}

fn confirm_backup(index: u64, time: u64) -> Change {
    Change::Backup(BackupStep::Confirm(Backup {
        index: LogIndex(index),
        time: TimeMs(time),
        ..Backup::default()
    }))
}

fn backup_time(cluster: &Cluster) -> u64 {
    let backup = cluster.state.custodians().succession().backup;
    backup.expect("a backup was confirmed").time.0
}

#[test]
fn joining_again_is_a_change_only_with_another_recipient() {
    let state = Cluster::with_joined().state;
    let (custodians, dora, emil) = (state.custodians(), who("dora"), who("emil"));
    let joined: Vec<_> = custodians.joined().collect();
    assert_eq!(joined, [(&dora, "age1dora"), (&emil, "age1emil")]);
    assert_eq!(custodians.check_join(&dora, "age1dora"), Ok(false));
    assert_eq!(custodians.check_join(&dora, "age1other"), Ok(true));
}

#[test]
fn a_full_list_takes_a_new_recipient_but_no_new_principal() {
    let mut cluster = Cluster::with_joined();
    let mut rows = cluster.rows();
    let row = rows[&(Table::Custody, b"/dora".to_vec())].clone();
    for n in 3..JOINED_MAX {
        rows.insert((Table::Custody, format!("/p{n}").into()), row.clone());
    }
    cluster.state = load(rows).unwrap();

    cluster.must("last", join("last"));
    let answer = cluster.write("late", join("late"));
    assert!(matches!(answer, Err(Refusal::LimitReached { .. })));
    cluster.must("dora", join("other"));
}

#[test]
fn short_certificates_of_present_and_future_custodians_are_kept_from_level_3() {
    let [second, third] =
        [Level::SECOND, Level::THIRD].map(|level| Cluster::at(level).joined().initialised());
    let handing_over = proposed().0;
    // A certificate counts one more byte, so that a chain of empty ones is bounded, too.
    let longest = CUSTODIAN_CHAIN_BYTES_MAX - 1;
    for (cluster, name, bytes, is_kept) in [
        (&second, "dora", 1, false),
        (&third, "dora", longest, true),
        (&third, "dora", longest + 1, false),
        (&handing_over, "emil", 1, true),
        (&handing_over, "fritz", 1, true),
        (&handing_over, "root", 1, false),
    ] {
        let (mut cluster, custodian, chain) = (cluster.clone(), who(name), vec![vec![7; bytes]]);
        cluster.apply(Body::CustodianCertificate { custodian, chain });
        let kept = &cluster.state.custodians().succession().later.certificates;
        assert_eq!(kept.contains_key(&who(name)), is_kept, "{name}, {bytes}");
    }
}

#[test]
fn the_last_confirmed_backup_counts_unless_it_has_less_of_the_log() {
    let mut cluster = Cluster::with_custody();
    for (index, time, newest) in [(5, 100, 100), (4, 200, 100), (5, 300, 300)] {
        cluster.must("root", confirm_backup(index, time));
        assert_eq!(backup_time(&cluster), newest);
    }
}

#[test]
fn a_correction_of_time_leaves_no_backup_in_the_future_from_level_3() {
    for (level, taken, corrected) in [
        (Level::SECOND, HOUR, HOUR),
        (Level::THIRD, HOUR, 2_000),
        (Level::THIRD, 1_000, 1_000),
    ] {
        let mut cluster = Cluster::at(level).joined().initialised();
        cluster.time = HOUR;
        cluster.must("root", confirm_backup(5, taken));
        cluster.time = 2_000;
        cluster.must("root", Change::CorrectTime);
        assert_eq!(backup_time(&cluster), corrected);
    }
}
