//! Attacks on roles and grants.

use crate::incidents::cluster::{
    Cluster, PROOF, create, custody, destroy, grant, key, permits, ring, rotate, set_rotation,
    transition, who, write_of,
};
use crate::incidents::rules::{add, remove};
use conclave_core::{
    AttemptId, Body, Call, Change, ClusterId, Command, Custody, CustodyEvent, Labels, LogIndex,
    NodeId, Outcome, Permission, Refusal, RequestId, Scope, SetId, State, TimeMs, Transition,
    Written, no_signatures,
};
use proptest::prelude::*;
use std::collections::BTreeSet;

const ROLES: [&str; 4] = ["admin", "operator", "user", "use-compromised"];

/// Everything that a principal may do, as (act, scope).
fn powers(state: &State, name: &str) -> BTreeSet<(Permission, Scope)> {
    let scopes = [Scope::All, ring("a"), ring("b")];
    let pairs = Permission::ALL
        .iter()
        .flat_map(|act| scopes.iter().map(move |at| (*act, at.clone())));
    pairs
        .filter(|(act, at)| permits(state, name, *act, at))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// A principal who is admin nowhere gains nothing by any writes, neither for himself nor for an accomplice. The admin of one
    /// keyring gains nothing on another keyring or on the cluster.
    #[test]
    fn grant_path_to_root(
        begin in prop::collection::vec((0_usize..2, 0_usize..3, 1_usize..3), 0..4),
        admin_of_a in any::<bool>(),
        writes in prop::collection::vec(
            (0_usize..2, 0_usize..3, 0_usize..3, 0_usize..3, 0_u8..8), 1..40),
    ) {
        let names = ["mallory", "accomplice", "root"];
        let scopes = [Scope::All, ring("a"), ring("b")];
        let mut cluster = Cluster::with_custody();
        for (name, at, role) in begin {
            cluster.must("root", Change::add_rule(grant(names[name], &scopes[at], ROLES[role])));
        }
        if admin_of_a {
            cluster.must("root", add("allow mallory admin on a"));
        }
        let before: Vec<_> = names.iter().map(|name| powers(&cluster.state, name)).collect();
        let custody_before = cluster.state.custody().cloned();
        for (by, to, at, role, kind) in writes {
            let grant = grant(names[to], &scopes[at], ROLES[role]);
            let change = match kind {
                0..=3 => Change::add_rule(grant),
                4 => Change::remove_rule(grant),
                5 => create(["a/k", "b/k", "c/k"][at], kind, None),
                6 => Change::InitCustody(Box::new(Custody { set: SetId([3; 16]), ..custody() })),
                _ => transition(["a/k", "b/k", "c/k"][at], Transition::Suspend),
            };
            let _ = cluster.write(names[by], change);
        }
        for (name, before) in names.iter().zip(before) {
            let after = powers(&cluster.state, name);
            let gained: Vec<_> = after.difference(&before).collect();
            let inside = |(_, at): &&(Permission, Scope)| admin_of_a && *at == ring("a");
            prop_assert!(gained.iter().all(inside), "{name} gained {gained:?}");
            // Root loses nothing, because only an admin can revoke its grant.
            prop_assert!(*name != "root" || before.is_subset(&after));
        }
        prop_assert!(admin_of_a || cluster.state.keys().get(&key("a/k")).is_none());
        prop_assert!(cluster.state.keys().get(&key("b/k")).is_none());
        prop_assert_eq!(cluster.state.custody(), custody_before.as_ref());
    }
}

#[test]
fn wrong_permission_checked() {
    // What each role allows where it is held. On the cluster itself, only roles on '*' count.
    let expected = |role: &str, act: Permission| match act {
        Permission::Encrypt
        | Permission::Decrypt
        | Permission::Sign
        | Permission::Verify
        | Permission::Mac
        | Permission::Agree
        | Permission::Random => role == "user",
        Permission::UseCompromised => role == "use-compromised",
        Permission::ReadKey => role != "use-compromised",
        // None of these roles has them.
        Permission::Unseal
        | Permission::Approve
        | Permission::LogIn
        | Permission::RefreshIssuer
        | Permission::Bridge
        | Permission::Forward => false,
        Permission::CreateKey
        | Permission::ExportKey
        | Permission::DestroyKey
        | Permission::DeleteDataKey
        | Permission::ImportKey
        | Permission::ManageAccess
        | Permission::InitCustody
        | Permission::CorrectTime
        | Permission::RaiseLevel
        | Permission::ForgetPersonalData
        | Permission::ManageMembers
        | Permission::ChangeCustody
        | Permission::ManageAliases => role == "admin",
        Permission::RotateKey
        | Permission::ChangeState
        | Permission::Deactivate
        | Permission::Compromise
        | Permission::TransferLeader
        | Permission::TakeBackup
        | Permission::Seal
        | Permission::ReadAudit
        | Permission::ChangeDataKey
        | Permission::LabelKey => matches!(role, "admin" | "operator"),
    };
    for role in ROLES {
        for held in [Scope::All, ring("a")] {
            let mut cluster = Cluster::new();
            cluster.must("root", Change::add_rule(grant("ann", &held, role)));
            for &act in Permission::ALL {
                for at in [Scope::All, ring("a"), ring("b")] {
                    let covered = held == Scope::All || held == at;
                    let may = permits(&cluster.state, "ann", act, &at);
                    let what = format!("{role} on {held}: {act:?} on {at}");
                    assert_eq!(may, covered && expected(role, act), "{what}");
                    assert!(!permits(&cluster.state, "bob", act, &at));
                }
            }
        }
    }
}

fn label(name: &str) -> Change {
    let pair = ("team".to_owned(), "v".repeat(400));
    Change::SetLabels {
        name: key(name),
        set: Labels::new([pair].into()).expect("within the limits"),
        remove: BTreeSet::new(),
    }
}

/// Changes of keys and access, with the act and the scope that each of them needs.
fn guarded_changes() -> Vec<(Permission, Scope, Change)> {
    vec![
        (Permission::CreateKey, ring("a"), create("a/new", 9, None)),
        (Permission::CreateKey, ring("b"), create("b/new", 9, None)),
        (Permission::RotateKey, ring("a"), rotate("a/active", 0, 2)),
        (Permission::RotateKey, ring("b"), rotate("b/active", 2, 2)),
        (
            Permission::ChangeState,
            ring("a"),
            transition("a/waiting", Transition::Activate),
        ),
        (
            Permission::ChangeState,
            ring("a"),
            transition("a/active", Transition::Suspend),
        ),
        (
            Permission::ChangeState,
            ring("b"),
            transition("b/active", Transition::MarkCompromised),
        ),
        (
            Permission::RotateKey,
            ring("a"),
            set_rotation("a/active", 1),
        ),
        (
            Permission::ChangeState,
            ring("b"),
            transition("b/active", Transition::Deactivate),
        ),
        (
            Permission::DestroyKey,
            ring("a"),
            destroy("a/waiting", None, 30),
        ),
        (
            Permission::DestroyKey,
            ring("b"),
            destroy("b/active", Some(1), 1),
        ),
        (Permission::LabelKey, ring("b"), label("b/active")),
        (
            Permission::ManageAccess,
            ring("a"),
            add("allow x user on a"),
        ),
        (
            Permission::ManageAccess,
            ring("b"),
            remove("allow x user on b"),
        ),
        (
            Permission::ManageAccess,
            Scope::All,
            add("allow x user on *"),
        ),
        (
            Permission::ManageAccess,
            Scope::All,
            remove("allow x user on *"),
        ),
    ]
}

/// The same for changes of the custody. All of them need the whole cluster as their scope.
fn guarded_custody_changes() -> Vec<(Permission, Scope, Change)> {
    let event = Change::Custody;
    let (set, attempt) = (SetId([2; 16]), AttemptId([9; 16]));
    let reason = "r".to_owned();
    vec![
        (
            Permission::InitCustody,
            Scope::All,
            Change::InitCustody(Box::new(custody())),
        ),
        (
            Permission::Seal,
            Scope::All,
            event(CustodyEvent::Sealed {
                reason: reason.clone(),
            }),
        ),
        (
            Permission::Unseal,
            Scope::All,
            event(CustodyEvent::Unsealed { set, attempt }),
        ),
        (
            Permission::Seal,
            Scope::All,
            event(CustodyEvent::Cancelled { attempt }),
        ),
        (
            Permission::Unseal,
            Scope::All,
            event(CustodyEvent::ShareAccepted { set, attempt }),
        ),
        (
            Permission::Unseal,
            Scope::All,
            event(CustodyEvent::ShareRefused {
                custodian: Some(who("dora")),
                reason,
            }),
        ),
        (
            Permission::Unseal,
            Scope::All,
            Change::ConfirmShare { set, proof: PROOF },
        ),
    ]
}

/// The same matrix through `apply`: each change is checked against its own act and scope.
#[test]
fn wrong_permission_checked_by_writes() {
    let mut base = Cluster::with_custody();
    for (n, name) in (0..).zip(["a/active", "a/waiting", "b/active"]) {
        base.must("root", create(name, n, (n == 1).then_some(u64::MAX)));
    }
    let mut changes = guarded_changes();
    changes.extend(guarded_custody_changes());
    for role in ROLES {
        for held in [Scope::All, ring("a")] {
            let mut cluster = base.clone();
            cluster.must("root", Change::add_rule(grant("ann", &held, role)));
            for (act, at, change) in &changes {
                let mut cluster = cluster.clone();
                let permits = permits(&cluster.state, "ann", *act, at);
                let before = cluster.state.audit().size();
                let answer = cluster.write("ann", change.clone());
                let denied = matches!(answer, Err(Refusal::PermissionDenied(_)));
                assert_eq!(denied, !permits, "{role} on {held}: {change:?}");
                assert_eq!(
                    cluster.state.audit().size(),
                    before + 1,
                    "refusals are recorded too"
                );
                // A node itself may only report that it was sealed, and rotate keys that are due.
                let may = matches!(change, Change::Custody(CustodyEvent::Sealed { .. }));
                let early = matches!(change, Change::RotateKey { .. });
                let answer = cluster.by_node(1, change.clone());
                let denied = matches!(answer, Err(Refusal::PermissionDenied(_)));
                let conflict = answer == Err(Refusal::Conflict);
                assert_eq!((denied, conflict), (!may && !early, early));
            }
        }
    }
}

/// Without any grant, a custodian may unseal and seal, and nothing else.
#[test]
fn stranger_in_a_ceremony() {
    let mut cluster = Cluster::with_joined();
    let attempt = AttemptId([9; 16]);
    let cancel = || Change::Custody(CustodyEvent::Cancelled { attempt });
    assert!(matches!(
        cluster.write("dora", cancel()),
        Err(Refusal::PermissionDenied(_))
    ));
    cluster.must("root", Change::InitCustody(Box::new(custody())));
    assert_eq!(cluster.write("dora", cancel()), Ok(Written::Done));
    for other in ["dora.", "dor", "fay", "user"] {
        assert!(matches!(
            cluster.write(other, cancel()),
            Err(Refusal::PermissionDenied(_))
        ));
    }
    for change in [
        create("a/k", 1, None),
        Change::InitCustody(Box::new(custody())),
    ] {
        assert!(matches!(
            cluster.write("dora", change),
            Err(Refusal::PermissionDenied(_))
        ));
    }
}

/// A cluster always has an admin.
#[test]
fn administration_without_an_admin() {
    let mut state = State::new();
    let form = |admins| Body::Form {
        cluster: ClusterId([1; 16]),
        admins,
    };
    let (node, time) = (NodeId(1), TimeMs(1));
    state.apply(
        LogIndex(1),
        Command {
            node,
            time,
            seed: [0; 32],
            body: form(Vec::new()),
        },
        no_signatures,
    );
    assert_eq!(state.cluster(), None);
    let mut cluster = Cluster::new();
    cluster.apply(form(vec![who("mallory")]));
    assert!(
        powers(&cluster.state, "mallory").is_empty(),
        "only the first Form counts"
    );
    let last = || remove("allow root admin on *");
    cluster.must("root", add("allow ann admin on a"));
    cluster.must("root", add("allow ann operator on *"));
    assert_eq!(cluster.write("root", last()), Err(Refusal::LastAdmin));
    cluster.must("root", add("allow ann admin on *"));
    cluster.must("root", last());
    assert_eq!(cluster.state.access().rules().count(), 3);
}

/// A node that refuses writes has them recorded together. The log judges the first of them as if it had come alone. If that write
/// is allowed by now, it is neither done nor recorded.
#[test]
fn log_filled_by_refused_writes() {
    let mut base = Cluster::with_custody();
    for (n, name) in (0..).zip(["a/active", "a/waiting", "b/active"]) {
        base.must("root", create(name, n, (n == 1).then_some(u64::MAX)));
    }
    base.must("root", add("allow ann admin on a"));
    base.leaves();
    let mut changes = guarded_changes();
    changes.extend(guarded_custody_changes());
    for (act, at, change) in changes {
        let mut cluster = base.clone();
        let permits = permits(&cluster.state, "ann", act, &at);
        let request = RequestId([8; 16]);
        let checked = cluster
            .state
            .check_write(&Call::of(&who("ann")), request, &change);
        assert_eq!(checked.is_ok(), permits, "{change:?}");
        let first = write_of(request.0, "ann", change);
        let outcome = cluster.apply(Body::Refused { first, count: 70 });
        let leaves = cluster.leaves();
        if permits {
            assert_eq!(outcome, Outcome::Written(Err(Refusal::Conflict)));
            assert!(leaves.is_empty());
            continue;
        }
        let denied = matches!(outcome, Outcome::Written(Err(Refusal::PermissionDenied(_))));
        assert!(denied, "{outcome:?}");
        let [leaf] = &leaves[..] else {
            panic!("{} records", leaves.len())
        };
        assert_eq!(
            (leaf.count, leaf.reason.as_str()),
            (70, "PERMISSION_DENIED")
        );
        assert!(
            leaf.detail
                .ends_with("the first of 70 refused for this reason")
        );
        assert!(leaf.detail.len() < 128, "{}", leaf.detail);
    }
}

/// A repeated request gets its first answer, even if the principal has lost the role since. A new request is refused.
#[test]
fn a_repeated_write_is_answered_before_it_is_judged() {
    let mut cluster = Cluster::with_custody();
    let admin = grant("ann", &ring("a"), "admin");
    cluster.must("root", Change::add_rule(admin.clone()));
    let change = create("a/new", 1, None);
    let done = cluster.ask(77, "ann", change.clone()).expect("she may");
    cluster.must("root", Change::remove_rule(admin));
    let mut id = [0; 16];
    id[..8].copy_from_slice(&77_u64.to_be_bytes());
    let check = |id, change| {
        cluster
            .state
            .check_write(&Call::of(&who("ann")), RequestId(id), &change)
    };
    assert_eq!(check(id, change.clone()), Ok(Some(done)));
    assert!(check([9; 16], change).is_err());
    assert!(check(id, create("a/other", 2, None)).is_err());
}
