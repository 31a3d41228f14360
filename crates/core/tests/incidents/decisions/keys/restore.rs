//! What a restore does with the later records (docs/operate/restore-report.md).

use super::with_life;
use crate::incidents::cluster::{
    Cluster, DAY, ENCRYPT, create, destroy, rotate, transition, transition_of, use_record,
};
use crate::incidents::data_key_lives::{change, registration};
use crate::incidents::erasure::erased;
use crate::incidents::restore::{DATA_KEY, deactivate_old_versions, replay};
use conclave_core::KeyState::{
    Active, Deactivated, DestroyScheduled, Destroyed, Disabled, PreActive,
};
use conclave_core::Transition::{CancelDestruction, Deactivate, MarkCompromised};
use conclave_core::audit::Replayed::{Done, LeftOut, Lost, Needless};
use conclave_core::{
    AuditOperation, AuditSequence, Change, DataKeyId, DataKeyLife, Level, LifeStep, Operation,
    Pairs, Table, TimeMs, UseRecord,
};

fn with_key() -> Cluster {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create("a/k", 1, None));
    cluster
}

#[test]
fn a_lost_rewrap_saves_only_the_versions_that_wrap_data_keys_again() {
    let mut old = Cluster::with_data_key(Level::NEWEST);
    old.must("root", rotate("a/k", 1, 2));
    let mut new = old.backup();
    old.rewrap_to(2);
    for version in [1, 2] {
        old.must("root", transition_of("a/k", Some(version), Deactivate));
    }
    new.restore(&mut old, None);
    let states = [1, 2].map(|version| new.version_state(version));
    assert_eq!(states, [Disabled, Deactivated]);
}

#[test]
fn the_policy_deactivates_again_if_the_backup_has_the_rewrap() {
    let mut old = Cluster::with_data_key(Level::NEWEST);
    old.must("root", deactivate_old_versions(true));
    old.must("root", rotate("a/k", 1, 2));
    old.rewrap_to(2);
    let mut new = old.backup();
    old.tick_at(2_000);
    assert_eq!(new.restore(&mut old, None), [Done]);
    assert_eq!(new.version_state(1), Deactivated);
}

#[test]
fn a_key_is_only_disabled_if_its_data_was_reencrypted_to_another_key_that_is_lost() {
    let backup = Cluster::with_rules(&["allow ann user on a"]).backup();
    for (operation, destination, restored) in [
        (Operation::ReEncrypt, Some("a/lost"), Disabled),
        (Operation::ReEncrypt, Some("a/l"), Deactivated),
        (Operation::ReEncrypt, Some("a/k"), Deactivated),
        (Operation::Encrypt, None, Deactivated),
    ] {
        let (mut old, mut new) = (backup.clone(), backup.clone());
        old.must("root", create("a/lost", 9, None));
        old.must("root", rotate("a/k", 1, 2));
        let used = |name| old.decide("ann", ENCRYPT, name).unwrap();
        let record = UseRecord {
            operation,
            key: Some(used("a/k")),
            destination: destination.map(used),
            ..use_record(&old.state, "")
        };
        assert!(old.records(record));
        old.must("root", transition("a/k", Deactivate));
        new.restore(&mut old, None);
        assert_eq!(new.key_state("a/k"), restored, "{destination:?}");
    }
}

#[test]
fn a_generated_data_key_is_lost_only_if_it_was_registered() {
    let mut old = Cluster::with_data_key(Level::NEWEST);
    let mut new = old.backup();
    let mut record = registration(&old, DataKeyId([2; 16]), Pairs::default());
    assert!(old.records(record.clone()));
    record.data_key = None;
    assert!(old.records(record));
    assert_eq!(new.restore(&mut old, None), [Lost, Needless]);
}

#[test]
fn a_data_key_is_activated_again_at_its_date() {
    let mut old = with_life(DataKeyLife::new(None, None));
    let mut new = old.backup();
    let activation = change(DATA_KEY, Some(LifeStep::Activate(Some(TimeMs(DAY)))));
    old.must("root", Change::DataKey(Box::new(activation)));
    assert_eq!(new.restore(&mut old, None), [Done]);
    let life = new.state.keys().data_key(DATA_KEY).unwrap().life().unwrap();
    let states = [DAY - 1, DAY].map(|time| life.state(TimeMs(time)));
    assert_eq!(states, [PreActive, Active]);
}

#[test]
fn a_version_is_destroyed_again_unless_it_was_usable_and_its_replacement_is_lost() {
    for (is_usable, is_lost, restored) in [
        (true, false, Destroyed),
        (false, true, Destroyed),
        (true, true, DestroyScheduled),
    ] {
        let mut old = with_key();
        if !is_usable {
            old.must("root", transition_of("a/k", Some(1), Deactivate));
        }
        let mut new = old.backup();
        if is_lost {
            old.must("root", rotate("a/k", 1, 2));
        }
        old.must("root", destroy("a/k", Some(1), 1));
        old.tick_at(2 * DAY);
        new.restore(&mut old, None);
        assert_eq!(new.version_state(1), restored, "{is_usable}, {is_lost}");
    }
}

#[test]
fn a_second_restore_can_tell_that_it_ends_what_the_first_has_brought_back() {
    for version in [None, Some(1)] {
        let mut old = with_key();
        // Undoing the second mistake leads to DEACTIVATED, which brings nothing back.
        for (mistake, comes_back) in [
            (transition_of("a/k", version, Deactivate), true),
            (destroy("a/k", version, 1), false),
        ] {
            let (mut new, until) = (old.backup(), old.state.audit().size());
            old.must("root", mistake);
            new.restore(&mut old, Some(until));
            let record = new.leaves().pop().unwrap();
            assert!(record.operation == AuditOperation::ReinstateKey);
            assert_eq!(old.state.keys().has_ended_again(&record), comes_back);
            assert!(!new.state.keys().has_ended_again(&record));
        }
    }
}

#[test]
fn until_reports_no_loss_for_the_cancellation_of_a_destruction_that_it_left_out() {
    let mut old = with_key();
    let (mut new, until) = (old.backup(), old.state.audit().size());
    old.must("root", destroy("a/k", None, 1));
    old.must("root", transition("a/k", CancelDestruction));
    old.must("root", transition("a/k", MarkCompromised));
    assert_eq!(new.restore(&mut old, Some(until)), [LeftOut, LeftOut, Done]);
}

#[test]
fn the_level_is_raised_again_also_after_until() {
    let mut old = Cluster::at(Level::SECOND);
    let (mut new, until) = (old.backup(), old.state.audit().size());
    old.must("root", Change::RaiseLevel { to: Level::THIRD });
    assert_eq!(new.restore(&mut old, Some(until)), [Done]);
    assert_eq!(new.state.level(), Level::THIRD);
}

#[test]
fn personal_data_is_forgotten_again_and_the_history_keeps_who_has_erased_it() {
    let mut new = with_key();
    let (mut old, sequence) = (new.clone(), new.state.audit().size() - 1);
    let personal = (Table::PersonalData, sequence.to_be_bytes().to_vec());
    let before = old.rows();
    let records = [AuditSequence(sequence)].into();
    old.must("root", Change::ForgetPersonalData { records });
    let through = old.index;
    erased(&mut old, 1, through).unwrap();
    for record in old.clone().leaves() {
        replay(&mut new.state, &record);
    }

    let (restored, later) = (new.rows(), old.rows());
    assert_ne!(restored[&personal], before[&personal]);
    let erasure = later.keys().find(|(table, _)| *table == Table::History);
    for name in [&personal, erasure.unwrap()] {
        assert_eq!(restored[name], later[name]);
    }
}
