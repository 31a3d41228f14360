//! Attacks by the bridge, by one administrator, and by a node that is cut off.

use super::{KEY, TARGET, add_target, exportable, place, step};
use crate::incidents::approvals::{COUNTS, DONE};
use crate::incidents::cluster::{Cluster, destroy, key, rotate, transition, who};
use crate::incidents::restore::{reincarnate, replay};
use crate::incidents::rules::remove;
use conclave_core::audit::Replayed;
use conclave_core::clouds::{
    Cloud, CloudStep, CloudTarget, CopyReport, ObservedKey, RemoteState, Trust, Wanted,
};
use conclave_core::refusal::ApprovalRefusal;
use conclave_core::{
    Call, Change, Later, Level, Refusal, Revision, RowsDigest, Table, Transition, VersionNumber,
};

#[test]
fn the_bridge_gets_only_versions_that_a_target_waits_for() {
    let mut cluster = Cluster::with_target();
    cluster.must("root", exportable("a/other", 10));
    cluster.must("root", rotate(KEY, 9, 2));
    assert!(cluster.fetchable().is_empty());
    assert_eq!(
        cluster.refuses("bridge", cluster.order(KEY, Wanted::Enabled)),
        "PERMISSION_DENIED"
    );
    cluster.must("root", cluster.order(KEY, Wanted::Enabled));
    assert_eq!(cluster.fetchable(), [2]);
    assert!(
        cluster.fetch("bridge", "a/other", 1).is_none() && cluster.fetch("root", KEY, 2).is_none()
    );
    assert!(
        cluster
            .state
            .decide_export(&Call::of(&who("bridge")), &key(KEY), None)
            .is_err()
    );
    cluster.must("root", transition(KEY, Transition::Suspend));
    assert!(cluster.fetchable().is_empty());
    assert_eq!(
        cluster.refuses("root", cluster.report(Vec::new(), Vec::new())),
        "PERMISSION_DENIED"
    );
}

#[test]
fn a_stolen_bridge_gets_no_delivered_version_without_an_order() {
    let mut cluster = Cluster::with_copy();
    cluster.see(&[]);
    assert_eq!(cluster.fetchable(), [2]);
    let late = cluster.order(KEY, Wanted::Enabled);
    let mut mended = cluster.clone();
    mended.must("root", late.clone());
    assert_eq!(mended.fetchable(), [1, 2]);
    mended.see(&[1]);
    assert_eq!(
        mended.fetchable(),
        [1, 2],
        "what has not left cannot arrive"
    );
    mended.deliver(&[1, 2]);
    assert!(mended.fetchable().is_empty());
    cluster = Cluster::with_copy();
    cluster.must("root", late);
    assert_eq!(cluster.fetchable(), [2], "the cloud has version 1");
    cluster.deliver(&[1, 7]);
    assert_eq!(cluster.copy().delivered, VersionNumber(1));
}

#[test]
fn a_change_of_the_target_ends_the_right_to_fetch_a_version_again() {
    let mut cluster = Cluster::with_copy();
    let mut back = CopyReport {
        key: key(KEY),
        seen: cluster.copy().seen.clone(),
        arrived: [].into(),
        done: Revision(0),
        later: Later(()),
    };
    back.seen.versions[0].state = RemoteState::Gone;
    cluster.must("bridge", cluster.report(vec![back.clone()], Vec::new()));
    cluster.must("root", cluster.order(KEY, Wanted::Enabled));
    back.seen.versions[0].state = RemoteState::Enabled;
    cluster.must("bridge", cluster.report(vec![back], Vec::new()));
    assert_eq!(cluster.fetchable(), [1, 2]);
    let roots = Trust::Roots(vec![vec![1], vec![2]]);
    cluster.must("root", add_target(place(roots, false)));
    cluster.must("root", cluster.order(KEY, Wanted::Enabled));
    assert_eq!(cluster.fetchable(), [2]);
}

/// A node that is cut off still has the old state.
#[test]
fn the_log_takes_no_export_after_the_copy_or_the_target_has_changed() {
    let base = Cluster::with_copy();
    let record = base.fetch("bridge", KEY, 2).unwrap();
    let mut same = base.clone();
    assert!(same.records(record.clone()));
    assert_eq!(same.leaves().pop().unwrap().detail, "for target a/google");
    same.deliver(&[1, 2]);
    assert!(!same.records(record.clone()));
    for change in [
        base.order(KEY, Wanted::Disabled),
        add_target(place(Trust::Roots(vec![vec![1], vec![2]]), false)),
        step(CloudStep::RemoveTarget {
            target: key(TARGET),
            force: true,
        }),
        remove("allow bridge bridge on a"),
    ] {
        let mut cluster = base.clone();
        cluster.must("root", change);
        assert!(!cluster.records(record.clone()) && cluster.fetchable().is_empty());
    }
}

#[test]
fn approvers_sign_the_place_and_not_only_its_name() {
    let mut cluster = Cluster::guarded();
    cluster.must("lead", exportable(KEY, 9));
    cluster.pass(add_target(place(
        Trust::Roots(vec![vec![1], vec![2]]),
        true,
    )));
    let swap = cluster.propose(add_target(place(Trust::Bridge(who("bridge")), true)));
    let push = cluster.propose(cluster.order(KEY, Wanted::Enabled));
    let statement = cluster.leaves().pop().unwrap().statement;
    assert!(
        statement
            .contains("Google key ring k of project p in r, has the prefix '', trusts the roots"),
        "{statement}"
    );
    assert_eq!(
        ["ciso", "dpo"].map(|it| cluster.sign(swap, it, it)),
        [COUNTS, DONE]
    );
    assert_eq!(cluster.sign(push, "ciso", "ciso"), COUNTS);
    assert_eq!(
        cluster.sign(push, "dpo", "dpo").unwrap_err().reason(),
        "TARGET_STATE"
    );

    cluster.pass(cluster.order(KEY, Wanted::Enabled));
    let retire = cluster.write("lead", cluster.order(KEY, Wanted::Disabled));
    assert!(matches!(
        retire,
        Err(Refusal::Approval(ApprovalRefusal::Needed { .. }))
    ));
    assert_eq!(
        cluster.refuses("lead", cluster.order(KEY, Wanted::Deleted)),
        "APPROVAL_RULE_MISSING"
    );
}

#[test]
fn orders_that_cannot_work_are_refused() {
    let mut cluster = Cluster::with_copy();
    let long = format!("a/{0}/{0}", "x".repeat(40));
    for (id, name) in (20..).zip(["a/o.t", "a/o_t", "b/out", &long]) {
        cluster.must("root", exportable(name, id));
    }
    cluster.must("root", cluster.order("a/o.t", Wanted::Enabled));
    for (name, reason) in [
        ("a/k", "KEY_NOT_EXPORTABLE"),
        ("a/none", "KEY_NOT_FOUND"),
        ("a/o_t", "KEY_DOES_NOT_FIT"),
        ("b/out", "KEY_DOES_NOT_FIT"),
        (&long, "KEY_DOES_NOT_FIT"),
    ] {
        assert_eq!(
            cluster.refuses("root", cluster.order(name, Wanted::Enabled)),
            reason,
            "{name}"
        );
    }
    assert_eq!(
        cluster.refuses("root", cluster.order("a/o_t", Wanted::Deleted)),
        "COPY_NOT_FOUND"
    );
    let moved = CloudTarget {
        prefix: "x".to_owned(),
        ..place(Trust::Bridge(who("bridge")), false)
    };
    assert_eq!(cluster.refuses("root", add_target(moved)), "TARGET_STATE");
    for (target, reason) in [
        (place(Trust::Nobody, false), "TARGET_STATE"),
        (
            place(Trust::Bridge(who("bridge")), true),
            "APPROVAL_RULE_MISSING",
        ),
    ] {
        cluster.must("root", add_target(target));
        assert_eq!(
            cluster.refuses("root", cluster.order(KEY, Wanted::Enabled)),
            reason
        );
    }
    for vault in [
        "evil.example",
        "evil.example/.vault.azure.net",
        "a.b.vault.azure.net",
        ".vault.azure.net",
    ] {
        let target = CloudTarget {
            cloud: Cloud::Azure {
                vault: vault.to_owned(),
            },
            ..place(Trust::Bridge(who("bridge")), false)
        };
        assert!(target.check().is_err(), "{vault}");
    }
    assert_eq!(
        Cluster::at(Level::FIRST).refuses(
            "root",
            add_target(place(Trust::Bridge(who("bridge")), false))
        ),
        "ABOVE_LEVEL"
    );
}

#[test]
fn the_original_outlives_its_copies() {
    let mut cluster = Cluster::with_copy();
    let mut careful = destroy(KEY, None, 1);
    if let Change::ScheduleDestruction { unused_for_ms, .. } = &mut careful {
        *unused_for_ms = Some(1);
    }
    let forget = step(CloudStep::RemoveTarget {
        target: key(TARGET),
        force: false,
    });
    for wanted in [Wanted::Disabled, Wanted::Deleted] {
        cluster.must("root", cluster.order(KEY, wanted));
        assert_eq!(
            [careful.clone(), forget.clone()].map(|it| cluster.refuses("root", it)),
            ["COPIES_LEFT"; 2]
        );
    }
    cluster.deliver(&[1]);
    assert_eq!(
        cluster.differences(),
        ["STATE"],
        "the bridge's own words do not fit"
    );
    assert_eq!(cluster.refuses("root", careful.clone()), "COPIES_LEFT");
    let gone = CopyReport {
        key: key(KEY),
        seen: ObservedKey::default(),
        arrived: [].into(),
        done: Revision(0),
        later: Later(()),
    };
    cluster.must("bridge", cluster.report(vec![gone], Vec::new()));
    cluster.time += 1;
    cluster.must("root", careful);
    cluster.must("root", forget);
}

#[test]
fn a_restore_opens_nothing_that_was_closed() {
    let mut old = Cluster::with_copy();
    old.must("root", rotate(KEY, 9, 3));
    old.must("root", old.order(KEY, Wanted::Enabled));
    old.leaves();
    let mut new = old.clone();
    old.deliver(&[1, 2]);
    for record in old.leaves() {
        assert_ne!(replay(&mut new.state, &record), Replayed::ToRepeat);
    }
    assert_eq!(new.fetchable(), [3]);
    old.must("root", old.order(KEY, Wanted::Disabled));
    let record = old.leaves().remove(0);
    assert_eq!(replay(&mut new.state, &record), Replayed::ToRepeat);
    reincarnate(&mut new.state);
    assert!(new.fetchable().is_empty() && new.copy().order.is_none());
    assert!(new.differences().contains(&"ORDER_LOST"));
}

#[test]
fn drift_is_recorded_once_and_a_restart_knows_everything() {
    let mut cluster = Cluster::with_copy();
    let other = |id: &str, state| ObservedKey {
        id: id.to_owned(),
        state,
        ..ObservedKey::default()
    };
    cluster.must(
        "root",
        step(CloudStep::AddTarget(
            key("a/google-2"),
            place(Trust::Nobody, true),
        )),
    );
    cluster.must(
        "bridge",
        cluster.report(
            Vec::new(),
            ["b", "a b", "c"]
                .map(|it| other(it, RemoteState::Enabled))
                .into(),
        ),
    );
    cluster.must(
        "bridge",
        cluster.report(Vec::new(), vec![other("c", RemoteState::Gone)]),
    );
    assert_eq!(
        cluster.refuses(
            "bridge",
            cluster.report(Vec::new(), vec![other("\u{1b}[2J", RemoteState::Enabled)])
        ),
        "MALFORMED"
    );
    cluster.see(&[]);
    cluster.see(&[]);
    let drifts: Vec<_> = cluster
        .clone()
        .leaves()
        .into_iter()
        .filter(|it| it.operation == "CloudDrift")
        .map(|it| it.detail)
        .collect();
    assert_eq!(
        drifts,
        ["a/google: version 1 is gone, but its wanted state is enabled"]
    );

    let mut removed = cluster.clone();
    removed.must(
        "root",
        step(CloudStep::RemoveTarget {
            target: key(TARGET),
            force: true,
        }),
    );
    for it in [cluster, removed] {
        let mut saved = it.clone();
        assert!(saved.reloaded() == saved.state);
        let mut digest = RowsDigest::default();
        for ((table, name), value) in it
            .clone()
            .rows()
            .iter()
            .filter(|((table, _), _)| !Table::ON_DISK_ONLY.contains(table))
        {
            digest.add(*table, name, value);
        }
        assert_eq!(digest.finish(), it.state.digest());
    }
}

#[test]
fn a_version_that_never_left_is_foreign() {
    let mut cluster = Cluster::with_copy();
    cluster.see(&[1, 2]);
    assert_eq!(
        (cluster.fetchable(), cluster.differences()),
        (vec![2], vec!["WAITING", "FOREIGN_VERSION"])
    );
    cluster.deliver(&[1, 2, 2]);
    assert_eq!(
        (cluster.fetchable(), cluster.differences()),
        (vec![], vec!["FOREIGN_VERSION"])
    );
}

#[test]
fn an_approval_does_not_come_back_with_its_target() {
    let mut cluster = Cluster::with_copy();
    let late = cluster.report(Vec::new(), Vec::new());
    cluster.must(
        "root",
        add_target(place(Trust::Bridge(who("bridge")), false)),
    );
    assert_eq!(cluster.fetchable(), [2], "nothing has changed");
    for trust in [Trust::Nobody, Trust::Bridge(who("bridge"))] {
        cluster.must("root", add_target(place(trust, false)));
    }
    assert_eq!(
        (cluster.fetchable(), cluster.differences()),
        (vec![], vec!["NOT_APPROVED"])
    );
    assert_eq!(cluster.refuses("bridge", late), "TARGET_STATE");
}

/// Otherwise one tenant could keep `apply` busy.
#[test]
fn the_work_for_a_report_is_bounded() {
    let mut cluster = Cluster::with_copy();
    for version in 3..200 {
        cluster.must("root", rotate(KEY, 9, version));
    }
    assert!(
        cluster.fetch("bridge", KEY, 128).is_some() && cluster.fetch("bridge", KEY, 129).is_none()
    );
    let one = CopyReport {
        key: key(KEY),
        seen: ObservedKey::default(),
        arrived: [].into(),
        done: Revision(0),
        later: Later(()),
    };
    assert_eq!(
        cluster.refuses("bridge", cluster.report(vec![one; 2], Vec::new())),
        "MALFORMED"
    );
}
