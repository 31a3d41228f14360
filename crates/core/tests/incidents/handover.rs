//! A handover needs a quorum, takes effect at one entry, and loses no key.

use crate::incidents::cluster::{CUSTODIANS, Cluster, DAY, PROOF, create, key, who, wrapped};
use crate::incidents::rules::add;
use conclave_core::custody::{Backup, BackupStep, Drawn, HandoverKind, HandoverStep};
use conclave_core::places::{BackupJob, Destination, Look};
use conclave_core::refusal::HandoverRefusal;
use conclave_core::{
    Body, Change, Custodian, Generation, JobId, KekNumber, Later, LogIndex, PlaceId, Refusal,
    Revision, SetId, TimeMs, VersionNumber, Wrapped,
};

pub(crate) const ID: SetId = SetId([9; 16]);
pub(crate) const KEK: KekNumber = KekNumber(7);
pub(crate) const NEW: [&str; 2] = ["dora", "fritz"];

pub(crate) fn confirm_share() -> Change {
    Change::ConfirmShare {
        set: ID,
        proof: PROOF,
    }
}

pub(crate) fn by_node(cluster: &mut Cluster, step: HandoverStep) -> Result<(), &'static str> {
    let answer = cluster.by_node(1, Change::Handover(step));
    answer.map(drop).map_err(|it| it.reason().as_str())
}

fn join(name: &str) -> Change {
    Change::JoinCustody {
        recipient: format!("age1new{name}"),
    }
}

/// A cluster with one key, and a rotation of the root key for which everybody has joined.
pub(crate) fn proposed() -> (Cluster, Box<Drawn>) {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create("a/one", 1, None));
    let step = HandoverStep::Propose {
        id: ID,
        kind: HandoverKind::RotateRoot,
        threshold: 0,
        custodians: NEW.map(who).into(),
    };
    cluster.must("root", Change::Handover(step));
    assert_eq!(
        cluster.write("dora", crate::incidents::cluster::join("dora")),
        Err(HandoverRefusal::SameRecipient.into())
    );
    assert_eq!(
        cluster.write("root", join("root")),
        Err(Refusal::CustodySettled)
    );
    for name in NEW {
        assert!(matches!(
            cluster.write("emil", Change::Handover(HandoverStep::Approve { id: ID })),
            Err(Refusal::NotJoined(_))
        ));
        cluster.must(name, join(name));
    }
    let mut custody = cluster
        .state
        .custody()
        .expect("there was a ceremony")
        .clone();
    custody.later.old_kek = Some(wrapped());
    (
        custody.set,
        custody.generation,
        custody.wrapped.software_kek.kek,
    ) = (ID, Generation(2), KEK);
    custody.custodians = NEW
        .map(|name| Custodian::new(who(name), format!("age1new{name}"), &PROOF))
        .into();
    (
        cluster,
        Box::new(Drawn {
            custody,
            shares: vec![vec![1]; 2],
        }),
    )
}

pub(crate) fn drawn() -> Cluster {
    let (mut cluster, drawn) = proposed();
    for name in CUSTODIANS {
        cluster.must(name, Change::Handover(HandoverStep::Approve { id: ID }));
    }
    assert_eq!(
        by_node(&mut cluster, HandoverStep::Draw { id: ID, drawn }),
        Ok(())
    );
    cluster
}

#[test]
fn only_a_quorum_approves_and_only_what_it_has_seen() {
    let (mut cluster, mut drawn) = proposed();
    let approve = || Change::Handover(HandoverStep::Approve { id: ID });
    for stranger in ["root", "fritz"] {
        assert!(matches!(
            cluster.write(stranger, approve()),
            Err(Refusal::PermissionDenied(_))
        ));
    }
    cluster.must("dora", approve());
    cluster.must("dora", approve());
    assert_eq!(
        by_node(
            &mut cluster,
            HandoverStep::Draw {
                id: ID,
                drawn: drawn.clone()
            }
        ),
        Err("CONFLICT")
    );
    assert_eq!(
        cluster.write("fritz", join("thief")),
        Err(HandoverRefusal::Approved.into())
    );
    cluster.must("emil", approve());
    drawn.custody.custodians[1].recipient = "age1thief".to_owned();
    assert_eq!(
        by_node(&mut cluster, HandoverStep::Draw { id: ID, drawn }),
        Err("MALFORMED")
    );
}

#[test]
fn the_old_kek_stays_until_it_wraps_nothing() {
    let mut cluster = drawn();
    for name in NEW {
        assert_eq!(
            cluster.clone().reloaded().custody().unwrap().generation,
            Generation(1)
        );
        cluster.must(name, confirm_share());
    }
    assert!(!cluster.state.custodians().is_custodian(&who("emil")));
    assert_eq!(
        cluster.state.custodians().wrapping_kek(),
        Some(wrapped().kek)
    );
    by_node(&mut cluster, HandoverStep::NodeRenewed { kek: KEK }).unwrap();
    assert_eq!(
        by_node(&mut cluster, HandoverStep::DropOldKek { kek: KEK }),
        Err("CONFLICT")
    );
    let id = cluster.state.keys().get(&key("a/one")).unwrap().info.id;
    let rewrap = HandoverStep::Rewrap(vec![(
        id,
        VersionNumber(1),
        Wrapped {
            kek: KEK,
            ..wrapped()
        },
    )]);
    by_node(&mut cluster, rewrap.clone()).unwrap();
    assert_eq!(by_node(&mut cluster, rewrap), Err("CONFLICT"));
    assert!(cluster.state.sets_that_open(Revision(1)).is_empty());
    assert_eq!(
        cluster.state.custodians().check_backup(),
        Err(HandoverRefusal::NoBackupNow.into())
    );

    by_node(&mut cluster, HandoverStep::DropOldKek { kek: KEK }).unwrap();
    assert_eq!(cluster.state.custody().unwrap().old_kek(), None);
    cluster.must("root", Change::Backup(BackupStep::Take));
    assert_eq!(
        cluster.write("root", create("a/late", 2, None)),
        Err(Refusal::Conflict)
    );
    assert_eq!(cluster.state.sets_that_open(Revision(1)).len(), 1);
    assert!(
        cluster
            .state
            .sets_that_open(cluster.state.erasures().destroyed())
            .is_empty()
    );
    assert_eq!(cluster.reloaded(), cluster.state);
}

#[test]
fn the_shares_of_an_abandoned_handover_must_be_destroyed_too() {
    let mut cluster = drawn();
    let discard = || Change::Handover(HandoverStep::Discard { set: ID });
    assert_eq!(
        cluster.write("dora", discard()),
        Err(HandoverRefusal::NoOldShare(ID).into())
    );
    cluster.must("root", Change::Handover(HandoverStep::Abandon { id: ID }));
    assert_eq!(
        cluster.write("dora", confirm_share()),
        Err(Refusal::StaleSet)
    );
    cluster.must("fritz", discard());
    assert!(matches!(
        cluster.write("fritz", discard()),
        Err(Refusal::PermissionDenied(_))
    ));
    assert!(cluster.state.custodians().succession().old_sets[0].is_abandoned);
    assert_eq!(
        cluster.state.custodians().succession().old_sets[0].discarded,
        [(who("dora"), false), (who("fritz"), true)].into()
    );
}

#[test]
fn a_custodian_counts_for_a_year_unless_lost() {
    let mut cluster = Cluster::with_custody();
    let counts = |it: &Cluster, days: u64| {
        it.state
            .custodians()
            .succession()
            .can_count_on(&who("dora"), TimeMs(it.state.time().0 + days * DAY))
    };
    assert!(counts(&cluster, 364) && !counts(&cluster, 366));
    cluster.must(
        "root",
        Change::Handover(HandoverStep::DeclareLost {
            custodian: who("dora"),
        }),
    );
    assert!(!counts(&cluster, 0));
    cluster.confirm(cluster.state.custody().unwrap().set);
    assert!(counts(&cluster, 0));
}

#[test]
fn old_shares_stay_for_a_planned_repository_until_an_administrator_gives_it_up() {
    let mut cluster = drawn();
    let (old, repository) = (cluster.state.custody().unwrap().set, Some(PlaceId([7; 16])));
    let backup = |set| Backup {
        set,
        ..Backup::default()
    };
    let look = Look {
        newest: Some(backup(old)),
        ..Look::default()
    };
    let job = Box::new(BackupJob {
        repository,
        lease_ms: 1_000,
        later: Later(Some(look)),
        ..BackupJob::default()
    });
    cluster.apply(Body::BackupJob {
        id: JobId([1; 16]),
        job,
    });
    for name in NEW {
        cluster.must(name, confirm_share());
    }
    cluster.must("root", Change::Backup(BackupStep::Confirm(backup(ID))));
    assert_eq!(cluster.reloaded(), cluster.state);
    let discard = || Change::Handover(HandoverStep::Discard { set: old });
    assert_eq!(
        cluster.write("emil", discard()),
        Err(HandoverRefusal::BackupNeedsSet.into())
    );

    let give_up = Change::Backup(BackupStep::GiveUp(Box::new(Destination {
        name: "s3://backups".to_owned(),
        repository,
        has_older_backups: true,
        later: Later::default(),
    })));
    assert!(cluster.write("emil", give_up.clone()).is_err());
    cluster.must("root", give_up);
    cluster.must("emil", discard());
}

#[test]
fn old_shares_stay_until_a_backup_opens_without_them() {
    let mut cluster = drawn();
    let old = cluster.state.custody().unwrap().set;
    let confirm = |index, set| {
        Change::Backup(BackupStep::Confirm(Backup {
            index: LogIndex(index),
            set,
            ..Backup::default()
        }))
    };
    let discard = || Change::Handover(HandoverStep::Discard { set: old });
    cluster.must("root", confirm(5, old));
    assert_eq!(
        cluster.write("root", Change::Backup(BackupStep::Take)),
        Err(HandoverRefusal::NoBackupNow.into())
    );
    for name in NEW {
        cluster.must(name, confirm_share());
    }
    assert_eq!(
        cluster.write("emil", discard()),
        Err(HandoverRefusal::BackupNeedsSet.into())
    );

    cluster.must("root", confirm(50, ID));
    cluster.must("root", confirm(5, old));
    cluster.must("emil", discard());
}

#[test]
fn going_back_revives_no_abandoned_handover() {
    let mut old = drawn();
    let (mut new, mistake) = (old.backup(), old.state.audit().size());
    old.must("root", add("allow bea user on a"));
    old.must("root", Change::Handover(HandoverStep::Abandon { id: ID }));
    new.restore(&mut old, Some(mistake));
    assert_eq!(new.write("dora", confirm_share()), Err(Refusal::StaleSet));
}
