//! Each kind of ending: it stops at once, comes back within the period, and is final after it.

use super::{WEEK, all_by, ask, period, protected};
use crate::incidents::cluster::{
    Cluster, DAY, ENCRYPT, HOUR, create, create_as, destroy, key, key_spec, rotate, transition,
    transition_of,
};
use crate::incidents::data_key_lives::{change, is_recorded, registration};
use crate::incidents::restore::{DATA_KEY, deactivate_old_versions};
use conclave_core::limits::TICK_WORK_MAX;
use conclave_core::protection::{Decision, Ending, Selection};
use conclave_core::refusal::ProtectionRefusal;
use conclave_core::{
    AuditOperation, AuditSequence, Change, DataKeyId, ExpectedKey, Goal, KeyState, KeyUpdate,
    Level, LifeStep, Pairs, TimeMs, Transition, WaitingPeriod,
};

pub(super) fn destroy_by_force(name: &str, version: Option<u32>) -> Change {
    let mut change = destroy(name, version, 1);
    if let Change::ScheduleDestruction { unused_for_ms, .. } = &mut change {
        *unused_for_ms = None;
    }
    change
}

/// As Vault's API deletes a key.
fn delete(name: &str) -> Change {
    let mut update = KeyUpdate::new(key(name), ExpectedKey::default());
    let (after, unused_for_ms) = (WaitingPeriod::from_ms(DAY).expect("a day"), None);
    update.goals = [(
        None,
        Goal::Destruction {
            after,
            unused_for_ms,
        },
    )]
    .into();
    update.releases_name = true;
    Change::UpdateKey(update.into())
}

pub(super) fn delete_data_key(cluster: &mut Cluster, id: DataKeyId) {
    let revoke = change(id, Some(LifeStep::Deactivate(None)));
    cluster.must("eve", Change::DataKey(revoke.into()));
    cluster.must("eve", Change::DeleteDataKey { id });
}

pub(super) fn forget() -> Change {
    let records = [AuditSequence(1)].into();
    Change::ForgetPersonalData { records }
}

fn has_forgotten(cluster: &mut Cluster) -> bool {
    let leaves = cluster.leaves();
    (leaves.iter()).any(|record| record.operation == AuditOperation::ForgetPersonalData)
}

fn is_nothing_left(cluster: &mut Cluster, by: &str) -> bool {
    cluster.write("dora", ask(all_by(by))) == Err(ProtectionRefusal::NothingToRecover.into())
}

#[test]
fn a_destruction_waits_for_the_period_however_it_is_asked() {
    for change in [destroy_by_force("a/k", None), delete("a/k")] {
        let mut cluster = protected();
        let start = cluster.time;
        cluster.must("eve", change);
        assert!(cluster.decide("ann", ENCRYPT, "a/k").is_err());
        let state = |cluster: &Cluster| {
            cluster
                .state
                .keys()
                .list("", None)
                .next()
                .map(|key| key.info.state)
        };
        cluster.tick_at(start + WEEK - 1);
        assert_eq!(state(&cluster), Some(KeyState::DestroyScheduled));
        cluster.tick_at(start + WEEK);
        assert_eq!(state(&cluster), Some(KeyState::Destroyed));
        assert!(is_nothing_left(&mut cluster, "eve"));
        cluster.check_rows();
    }
}

#[test]
fn all_that_one_principal_has_ended_comes_back_and_nothing_else() {
    let mut cluster = protected();
    cluster.must("root", create("a/other", 2, None));
    cluster.must("root", transition("a/other", Transition::Deactivate));
    let data_key = cluster.state.keys().data_key(DATA_KEY).cloned();
    delete_data_key(&mut cluster, DATA_KEY);
    cluster.must("eve", transition_of("a/k", Some(1), Transition::Disable));
    cluster.must("eve", transition_of("a/k", Some(1), Transition::Deactivate));
    cluster.must("eve", destroy_by_force("a/k", Some(1)));
    cluster.must("eve", transition("a/k", Transition::MarkCompromised));
    cluster.must("eve", delete("a/k"));
    cluster.must("eve", forget());
    assert!(cluster.state.keys().data_key(DATA_KEY).is_none() && !cluster.has_key("a/k"));
    cluster.check_rows();

    cluster.tick_at(6 * DAY);
    cluster.custodians_decide(all_by("eve"));
    cluster.tick_at(100 * DAY);
    assert!(cluster.decide("ann", ENCRYPT, "a/k").is_ok());
    let back = cluster.state.keys().data_key(DATA_KEY);
    assert_eq!(
        back.map(|back| &back.wrapped),
        data_key.as_ref().map(|old| &old.wrapped)
    );
    assert_eq!(cluster.key_state("a/other"), KeyState::Deactivated);
    cluster.check_rows();
    assert!(!has_forgotten(&mut cluster));
}

#[test]
fn after_the_period_all_is_final() {
    let mut cluster = protected();
    let start = cluster.time;
    delete_data_key(&mut cluster, DATA_KEY);
    cluster.must("eve", transition("a/k", Transition::Deactivate));
    cluster.must("eve", forget());
    cluster.tick_at(start + WEEK - 1);
    assert!(!has_forgotten(&mut cluster) && !cluster.state.is_due(TimeMs(cluster.time)));
    assert!(cluster.state.is_due(TimeMs(start + WEEK)));
    cluster.tick_at(start + WEEK);
    assert!(has_forgotten(&mut cluster) && is_nothing_left(&mut cluster, "eve"));
    assert_eq!(cluster.state.endings().iter().count(), 0);
}

#[test]
fn a_policy_counts_for_its_author_and_does_not_strike_again() {
    let mut cluster = protected();
    cluster.must("eve", deactivate_old_versions(true));
    cluster.must("root", rotate("a/k", 1, 2));
    cluster.rewrap_to(2);
    cluster.tick_at(HOUR);
    assert_eq!(cluster.version_state(1), KeyState::Deactivated);
    cluster.custodians_decide(all_by("eve"));
    cluster.tick_at(2 * HOUR);
    assert_eq!(cluster.version_state(1), KeyState::Active);
}

#[test]
fn an_older_policy_counts_for_whoever_rotates() {
    let mut cluster = protected();
    cluster.must("root", deactivate_old_versions(true));
    cluster.tick_at(2 * WEEK);
    cluster.must("eve", rotate("a/k", 1, 2));
    cluster.rewrap_to(2);
    cluster.tick_at(2 * WEEK + HOUR);
    assert_eq!(cluster.version_state(1), KeyState::Deactivated);
    cluster.custodians_decide(all_by("eve"));
    assert_eq!(cluster.version_state(1), KeyState::Active);
}

#[test]
fn a_data_key_comes_back_with_the_version_that_its_deletion_has_left_idle() {
    let mut cluster = protected();
    cluster.must("root", deactivate_old_versions(true));
    delete_data_key(&mut cluster, DATA_KEY);
    cluster.must("root", rotate("a/k", 1, 2));
    cluster.tick_at(HOUR);
    assert_eq!(cluster.version_state(1), KeyState::Deactivated);
    cluster.custodians_decide(Decision::Recover(Selection {
        data_keys: [DATA_KEY].into(),
        ..Selection::default()
    }));
    cluster.rewrap_to(2);
    cluster.tick_at(2 * HOUR);
    assert_eq!(cluster.version_state(1), KeyState::Active);
}

#[test]
fn an_older_policy_does_not_end_a_recovered_version() {
    let mut cluster = protected();
    cluster.must("root", deactivate_old_versions(true));
    cluster.must("root", rotate("a/k", 1, 2));
    cluster.rewrap_to(2);
    cluster.must("eve", destroy_by_force("a/k", Some(1)));
    cluster.custodians_decide(all_by("eve"));
    cluster.tick_at(HOUR);
    assert_eq!(cluster.version_state(1), KeyState::Active);
}

#[test]
fn a_name_or_a_label_that_has_gone_to_another_stays_there() {
    let (mut cluster, [old, new]) = (protected(), [2, 3].map(|id| DataKeyId([id; 16])));
    let label = Pairs::new([("unique:disk".to_owned(), String::new())].into()).expect("a label");
    for id in [old, new] {
        let record = registration(&cluster, id, label.clone());
        assert!(is_recorded(&mut cluster, record));
        if id == old {
            delete_data_key(&mut cluster, old);
        }
    }
    cluster.must("eve", delete("a/k"));
    cluster.must("root", create("a/k", 2, None));
    cluster.custodians_decide(all_by("eve"));
    let released = format!("a/released/{}", "01".repeat(16));
    assert_eq!(
        [&released, "a/k"].map(|name| cluster.key_state(name)),
        [KeyState::Active; 2]
    );
    let labels = |id| {
        cluster
            .state
            .keys()
            .data_key(id)
            .map(|key| key.labels.clone())
    };
    assert_eq!(
        [labels(old), labels(new)],
        [Some(Pairs::default()), Some(label)]
    );
    cluster.check_rows();
}

#[test]
fn a_large_recovery_outlasts_the_date() {
    let mut cluster = protected();
    let start = cluster.time;
    for number in 0..=2 * TICK_WORK_MAX as u128 {
        let name = format!("b/{number:032x}");
        cluster.must(
            "root",
            create_as(key_spec(&name, None), number.to_be_bytes()),
        );
        cluster.must("eve", destroy_by_force(&name, None));
    }
    assert!(cluster.state.endings().iter().all(Ending::is_erasure));
    assert_eq!(cluster.state.endings().newest().map(|it| it.len()), [0, 0]);
    let by_time = Selection {
        since: Some(TimeMs(start)),
        ..Selection::default()
    };
    assert_eq!(cluster.state.recoverable(&by_time, None).count(), 0);
    cluster.time = start + WEEK - 1;
    cluster.custodians_decide(Decision::Recover(Selection::default()));
    cluster.check_rows();
    // What ends after the decision is not part of it.
    cluster.must("eve", transition("a/k", Transition::Deactivate));
    for later in [0, 1] {
        cluster.tick_at(start + WEEK + later);
    }
    let mut people = cluster.state.keys().list("b/", None);
    assert!(people.all(|key| key.info.state == KeyState::Active));
    assert_eq!(cluster.key_state("a/k"), KeyState::Deactivated);
}

#[test]
fn a_restore_has_the_same_period_endings_and_recoveries() {
    let mut old = protected();
    let mut new = old.backup();
    old.custodians_decide(period(Some("a"), Some(2 * WEEK)));
    delete_data_key(&mut old, DATA_KEY);
    old.must("eve", delete("a/k"));
    old.must("eve", forget());
    let (mut unrecovered, mut before) = (new.clone(), old.clone());
    old.custodians_decide(all_by("eve"));

    unrecovered.restore(&mut before, None);
    assert_eq!(unrecovered.state.periods(), before.state.periods());
    let dates = |cluster: &Cluster| {
        let endings = cluster.state.endings().iter();
        endings
            .map(|ending| (ending.id, ending.final_at))
            .collect::<Vec<_>>()
    };
    assert_eq!(dates(&unrecovered), dates(&before));
    unrecovered.custodians_decide(all_by("eve"));
    new.restore(&mut old, None);
    for mut cluster in [new, unrecovered] {
        cluster.tick_at(100 * DAY);
        assert!(cluster.decide("ann", ENCRYPT, "a/k").is_ok());
        assert!(cluster.state.keys().data_key(DATA_KEY).is_some());
        assert!(!has_forgotten(&mut cluster));
    }
}

#[test]
fn nothing_changes_without_a_period() {
    let mut old = Cluster::at(Level::FOURTH).joined();
    assert!(old.write("root", ask(period(None, Some(WEEK)))).is_err());

    let mut cluster = protected();
    cluster.custodians_decide(period(Some("a"), Some(0)));
    let start = cluster.time;
    delete_data_key(&mut cluster, DATA_KEY);
    cluster.must("eve", destroy_by_force("a/k", None));
    assert!(is_nothing_left(&mut cluster, "eve"));
    cluster.tick_at(start + DAY);
    assert_eq!(cluster.key_state("a/k"), KeyState::Destroyed);
}
