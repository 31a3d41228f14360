//! Only a threshold of custodians decides, and nobody can keep them from it.

use super::endings::destroy_by_force;
use super::{WEEK, all_by, ask, period, protected, vote};
use crate::incidents::cluster::{Cluster, DAY, HOUR, create, key_spec, who};
use crate::incidents::logins::{CREDENTIAL, credential};
use crate::incidents::rules::add;
use crate::incidents::succession::requiring_signatures;
use crate::incidents::wrapped_keys::{import, new_key, reusable_job, version};
use conclave_core::limits::{PROPOSALS_PER_PRINCIPAL_MAX, PROTECTED_TICKS_APART_MS};
use conclave_core::protection::{Decision, Selection};
use conclave_core::refusal::ProtectionRefusal;
use conclave_core::{Change, KeyState, Refusal, TimeMs, Written};

fn needs_custodians(answer: &Result<Written, Refusal>) -> bool {
    matches!(
        answer,
        Err(Refusal::Protection(
            ProtectionRefusal::NeedsCustodians { .. }
        ))
    )
}

#[test]
fn no_administrator_and_no_single_custodian_shortens_the_period() {
    let mut cluster = protected();
    cluster.must("eve", ask(period(None, Some(0))));
    let ((id, line), now) = (cluster.newest_request(), cluster.time);
    assert!(cluster.write("eve", vote(id, "eve", &line, now)).is_err());
    // With the authority, an administrator has each custodian's name, but no share.
    assert!(cluster.write("emil", vote(id, "dora", &line, now)).is_err());
    assert!(
        cluster
            .write("emil", vote(id, "emil", "request 1: another", now))
            .is_err()
    );
    assert!(cluster.by_node(1, vote(id, "emil", &line, now)).is_err());
    for _ in 0..2 {
        assert_eq!(cluster.sign_as("dora"), Ok(()));
    }
    assert_eq!(cluster.state.periods().cluster_ms, WEEK);
    assert_eq!(cluster.sign_as("emil"), Ok(()));
    assert_eq!(cluster.state.periods().cluster_ms, 0);

    // The audit log has these signatures.
    cluster.custodians_decide(period(None, Some(WEEK)));
    for name in ["dora", "emil"] {
        cluster.must(name, vote(id, name, &line, now));
    }
    cluster.must("eve", ask(period(None, Some(0))));
    let (again, _) = cluster.newest_request();
    assert!(
        cluster
            .write("dora", vote(again, "dora", &line, now))
            .is_err()
    );
    assert_eq!(cluster.state.periods().cluster_ms, WEEK);
    cluster.check_rows();
}

#[test]
fn neither_rules_nor_a_flood_of_requests_stop_a_recovery() {
    let mut cluster = protected();
    cluster.must("eve", destroy_by_force("a/k", None));
    for name in ["root", "dora", "emil"] {
        cluster.must("eve", add(&format!("deny {name} all on *")));
    }
    cluster.must("dora", ask(all_by("eve")));
    let ((id, line), now) = (cluster.newest_request(), cluster.time);
    for period_ms in 1..100 {
        cluster.must("eve", ask(period(None, Some(period_ms))));
    }
    let open = cluster.state.custodian_requests(TimeMs(now)).count();
    assert_eq!(open, PROPOSALS_PER_PRINCIPAL_MAX + 1);
    for name in ["dora", "emil"] {
        cluster.must(name, vote(id, name, &line, now));
    }
    assert_eq!(cluster.key_state("a/k"), KeyState::Active);
}

#[test]
fn an_api_key_with_the_name_of_a_custodian_is_no_custodian() {
    let mut cluster = protected();
    cluster.must("eve", add(&credential("*").replace("ann", "dora")));
    let asked = cluster.write_by(("dora", CREDENTIAL), ask(period(None, Some(0))));
    assert!(matches!(asked, Err(Refusal::PermissionDenied(_))));
}

#[test]
fn an_existing_cluster_is_protected_by_its_custodians() {
    let on = || period(None, Some(WEEK));
    let unsigned = Cluster::with_custody().write("root", ask(on()));
    assert_eq!(unsigned, Err(ProtectionRefusal::NeedsSignatures.into()));

    let mut cluster = requiring_signatures();
    cluster.must("root", create("a/k", 1, None));
    cluster.must("root", destroy_by_force("a/k", None));
    assert!(cluster.write("ann", ask(on())).is_err());
    assert!(
        cluster
            .write("root", ask(period(None, Some(91 * DAY))))
            .is_err()
    );
    cluster.must("root", ask(on()));
    assert!(!cluster.state.periods().is_on());
    cluster.sign_all();
    cluster.custodians_decide(Decision::Recover(Selection::default()));
    // No ending has kept the state before this destruction, and the key may have been disabled.
    assert_eq!(cluster.key_state("a/k"), KeyState::Disabled);
}

#[test]
fn a_generated_key_takes_only_the_material_that_the_custodians_have_allowed() {
    let mut cluster = protected();
    cluster.must("eve", reusable_job());
    let (allowed, other) = (import(version(2), (7, 7)), import(version(2), (8, 8)));
    let takes = |cluster: &Cluster| {
        (cluster.state).takes_material(&who("eve"), &allowed, TimeMs(cluster.time))
    };
    assert!(!takes(&cluster) && needs_custodians(&cluster.write("eve", allowed.clone())));
    cluster.sign_all();
    assert!(takes(&cluster) && needs_custodians(&cluster.write("eve", other)));
    cluster.must("eve", allowed);
    let again = import(version(3), (7, 7));
    assert!(needs_custodians(&cluster.write("eve", again)));
    // A new key reveals nothing.
    cluster.must("eve", import(new_key(key_spec("a/new", None), 2), (9, 9)));
}

#[test]
fn nobody_dates_an_ending_back() {
    let mut cluster = protected();
    cluster.tick_at(100 * DAY);
    assert!(
        cluster
            .state
            .is_due(TimeMs(100 * DAY + PROTECTED_TICKS_APART_MS))
    );
    // A leader stamps a time that is long past.
    cluster.time = HOUR;
    assert!(needs_custodians(&cluster.write("eve", Change::CorrectTime)));
    cluster.must("eve", destroy_by_force("a/k", None));
    cluster.tick_at(100 * DAY + WEEK - 1);
    assert_eq!(cluster.key_state("a/k"), KeyState::DestroyScheduled);

    // The clocks were really wrong.
    cluster.time = HOUR;
    assert!(needs_custodians(&cluster.write("eve", Change::CorrectTime)));
    cluster.sign_all();
    cluster.must("eve", Change::CorrectTime);
    let dates = cluster.state.endings().iter().map(|ending| ending.final_at);
    assert_eq!(dates.collect::<Vec<_>>(), [TimeMs(HOUR + 90 * DAY)]);
    cluster.check_rows();
}
