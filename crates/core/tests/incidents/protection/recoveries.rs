//! A recovery meets the date of an ending, later endings, a reused name, and a restore.

use super::endings::{delete_data_key, destroy_by_force, forget};
use super::{WEEK, all_by, ask, period, protected};
use crate::incidents::cluster::{
    CUSTODIANS, DAY, HOUR, create, key, rotate, transition, transition_of,
};
use crate::incidents::data_key_lives::{change, is_recorded, registration};
use crate::incidents::restore::{DATA_KEY, deactivate_old_versions};
use conclave_core::erasure::Spent;
use conclave_core::{
    Change, DataKeyFields, DataKeyId, DataKeyLife, DataKeyUse, KeyId, KeyState, LifeStep, Pairs,
    TimeMs, Transition,
};

#[test]
fn an_ending_after_the_first_signature_stays_unless_it_is_in_the_way() {
    let mut cluster = protected();
    cluster.must("root", create("a/leaked", 2, None));
    cluster.must("eve", transition("a/k", Transition::Deactivate));
    cluster.must("dora", ask(all_by("eve")));
    assert_eq!(cluster.sign_as(CUSTODIANS[0]), Ok(()));
    cluster.must("eve", transition("a/leaked", Transition::MarkCompromised));
    cluster.must("eve", destroy_by_force("a/k", None));
    cluster.check_rows();
    cluster.sign_all();

    let states = ["a/k", "a/leaked"].map(|name| cluster.key_state(name));
    assert_eq!(states, [KeyState::Active, KeyState::Compromised]);
}

#[test]
fn of_two_keys_that_have_released_one_name_the_later_gets_it() {
    for ids in [[2, 3], [3, 2]] {
        let mut cluster = protected();
        for id in ids {
            cluster.must("root", create("a/reused", id, None));
            cluster.must("eve", destroy_by_force("a/reused", None));
            cluster.must(
                "eve",
                Change::ReleaseName {
                    name: key("a/reused"),
                },
            );
        }
        cluster.custodians_decide(all_by("eve"));

        let holder = cluster.state.keys().get(&key("a/reused"));
        assert_eq!(holder.map(|key| key.info.id), Some(KeyId([ids[1]; 16])));
    }
}

#[test]
fn the_nodes_erase_again_when_a_data_key_outlasts_a_forgetting() {
    let mut cluster = protected();
    cluster.custodians_decide(period(Some("a"), Some(2 * WEEK)));
    let start = cluster.time;
    delete_data_key(&mut cluster, DATA_KEY);
    cluster.must("eve", forget());
    cluster.tick_at(start + WEEK + DAY);
    let first_round = cluster.state.erasures().destroyed();

    cluster.tick_at(start + 2 * WEEK + DAY);
    assert!(cluster.state.erasures().destroyed() > first_round);
}

#[test]
fn a_recovery_counts_the_endings_for_which_it_comes_too_late() {
    let mut cluster = protected();
    let start = cluster.time;
    cluster.must("eve", destroy_by_force("a/k", Some(1)));
    cluster.must("root", forget());
    cluster.tick_at(start + WEEK - HOUR);
    cluster.must("eve", transition("a/k", Transition::Deactivate));
    cluster.must("dora", ask(all_by("eve")));
    cluster.tick_at(start + WEEK + HOUR);
    cluster.check_rows();
    cluster.sign_all();

    let mut requests = cluster.state.custodian_requests(TimeMs(cluster.time));
    assert_eq!(requests.next_back().map(|(_, it)| it.missed), Some(1));
    assert_eq!(cluster.key_state("a/k"), KeyState::Active);
}

#[test]
fn a_restore_that_has_lost_a_recovered_data_key_does_not_take_it_for_deleted() {
    let (mut old, id) = (protected(), DataKeyId([9; 16]));
    let mut cluster = old.backup();
    let record = registration(&old, id, Pairs::default());
    assert!(is_recorded(&mut old, record));
    delete_data_key(&mut old, id);
    old.custodians_decide(all_by("eve"));
    cluster.restore(&mut old, None);
    assert_eq!(cluster.state.erasures().spent.get(id), Some(Spent::Lost));
}

#[test]
fn a_recovery_after_a_restore_makes_no_withheld_deactivation() {
    for is_recovered_before in [false, true] {
        let mut old = protected();
        let mut cluster = old.backup();
        old.must("root", rotate("a/k", 1, 2));
        old.must(
            "root",
            transition_of("a/k", Some(1), Transition::Deactivate),
        );
        old.must("eve", destroy_by_force("a/k", Some(1)));
        if is_recovered_before {
            old.custodians_decide(all_by("eve"));
        }
        cluster.restore(&mut old, None);
        if !is_recovered_before {
            cluster.custodians_decide(all_by("eve"));
        }
        assert_eq!(cluster.version_state(1), KeyState::Disabled);
    }
}

#[test]
fn no_policy_deactivates_again_what_a_restore_has_brought_back() {
    for is_recovered in [false, true] {
        let mut old = protected();
        old.must("eve", deactivate_old_versions(true));
        old.must("root", rotate("a/k", 1, 2));
        old.rewrap_to(2);
        let (mut cluster, mistake) = (old.backup(), old.state.audit().size());
        old.tick_at(HOUR);
        assert_eq!(old.version_state(1), KeyState::Deactivated);
        let mut until = mistake;
        if is_recovered {
            until = old.state.audit().size();
            old.custodians_decide(all_by("eve"));
        }
        cluster.restore(&mut old, Some(until));
        cluster.tick_at(2 * HOUR);
        assert_eq!(cluster.version_state(1), KeyState::Active);
    }
}

#[test]
fn a_data_key_returns_to_a_state_that_no_date_explains() {
    let id = DataKeyId([2; 16]);
    for (reached, step) in [
        (KeyState::Active, None),
        (KeyState::Active, Some(LifeStep::Deactivate(None))),
        (KeyState::Active, Some(LifeStep::MarkCompromised)),
        (KeyState::Deactivated, Some(LifeStep::MarkCompromised)),
    ] {
        let mut cluster = protected();
        let mut record = registration(&cluster, id, Pairs::default());
        if let Some(DataKeyUse::Register(new)) = record.data_key.as_deref_mut() {
            new.later = DataKeyFields::with(Some(DataKeyLife {
                reached,
                ..DataKeyLife::new(None, None)
            }));
        }
        assert!(is_recorded(&mut cluster, record));
        if step.is_some() {
            cluster.must("eve", Change::DataKey(change(id, step).into()));
        } else {
            delete_data_key(&mut cluster, id);
        }
        cluster.custodians_decide(all_by("eve"));

        let life = cluster.state.keys().data_key(id).and_then(|it| it.life());
        assert_eq!(life.map(|life| life.reached), Some(reached), "{step:?}");
    }
}
