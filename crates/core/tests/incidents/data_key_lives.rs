//! No race, clock or restore gives a name to two data keys, or brings a revoked data key back.

use crate::incidents::cluster::{Cluster, DAY, batch, create, grant, ring, use_record, who};
use crate::incidents::restore::replay;
use conclave_core::audit::Replayed;
use conclave_core::{
    Call, Change, DataKeyChange, DataKeyFields, DataKeyId, DataKeyLife, DataKeyRefusal, DataKeyUse,
    Direction, KeyId, KeyState, Later, Level, LifeStep, NewDataKey, Operation, Outcome, Pairs,
    Refusal, Revision, State, TimeMs, UseRecord, Verdict,
};

const NAME: &str = "unique:disk";
pub(crate) const ONE: DataKeyId = DataKeyId([1; 16]);
const TWO: DataKeyId = DataKeyId([2; 16]);

fn named() -> Pairs {
    Pairs::new([(NAME.to_owned(), String::new())].into()).expect("within the limits")
}

/// The record of a registration, as a node decides it now. The data key is active for a day.
pub(crate) fn registration(cluster: &Cluster, id: DataKeyId, labels: Pairs) -> UseRecord {
    let generate = (Operation::GenerateDataKey, Direction::Protect);
    let later = DataKeyFields::with(Some(DataKeyLife::new(Some(TimeMs(0)), Some(TimeMs(DAY)))));
    let wrapped = vec![1; 134].into();
    UseRecord {
        operation: generate.0,
        key: Some(cluster.decide("ann", generate, "a/k").expect("ann may")),
        data_key: Some(Box::new(DataKeyUse::Register(NewDataKey {
            id,
            wrapped,
            labels,
            later,
        }))),
        ..use_record(&cluster.state, "")
    }
}

/// The record of a use that protects new data, as a node decides it now.
fn protection(cluster: &Cluster, id: DataKeyId) -> UseRecord {
    let (open, data_key) = (
        (Operation::DecryptDataKey, Direction::Process),
        cluster
            .state
            .keys()
            .data_key(id)
            .expect("it was registered"),
    );
    let mut record = UseRecord {
        operation: open.0,
        key: Some(cluster.decide("ann", open, "a/k").expect("ann may")),
        data_key: Some(Box::new(DataKeyUse::Of {
            id,
            revision: data_key.revision,
        })),
        ..use_record(&cluster.state, "")
    };
    let protect = Some(Direction::Protect);
    cluster
        .state
        .decide_life(&Call::of(&who("ann")), (id, data_key), protect, &mut record)
        .expect("it is active");
    record
}

pub(crate) fn is_recorded(cluster: &mut Cluster, record: UseRecord) -> bool {
    cluster.apply(batch(1, cluster.index, vec![record])) != Outcome::Verdicts(vec![Verdict::Retry])
}

pub(crate) fn change(id: DataKeyId, step: Option<LifeStep>) -> DataKeyChange {
    let (set, remove) = Default::default();
    DataKeyChange {
        id,
        expected: None,
        set,
        remove,
        take_from: None,
        step,
        later: Later(()),
    }
}

fn write(cluster: &mut Cluster, change: DataKeyChange) -> Result<(), Refusal> {
    cluster
        .write("root", Change::DataKey(Box::new(change)))
        .map(drop)
}

fn take_name(from: Option<DataKeyId>) -> DataKeyChange {
    DataKeyChange {
        set: named(),
        take_from: from,
        ..change(TWO, None)
    }
}

fn holder(state: &State) -> Option<DataKeyId> {
    state.keys().data_key_labelled(KeyId([9; 16]), NAME)
}

fn state_at(state: &State, time: u64) -> KeyState {
    state
        .keys()
        .data_key(ONE)
        .expect("it was registered")
        .life()
        .expect("it has a life")
        .state(TimeMs(time))
}

/// [`ONE`] has the name.
pub(crate) fn cluster() -> Cluster {
    let mut cluster = Cluster::with_custody();
    cluster.must("root", create("a/k", 9, None));
    cluster.must("root", Change::add_rule(grant("ann", &ring("a"), "user")));
    let [first, rival, second] = [(ONE, named()), (TWO, named()), (TWO, Pairs::default())]
        .map(|(id, it)| registration(&cluster, id, it));
    assert!(is_recorded(&mut cluster, first));
    assert!(
        !is_recorded(&mut cluster, rival),
        "both nodes have found the name free"
    );
    assert!(is_recorded(&mut cluster, second));
    cluster
}

#[test]
fn a_unique_label_is_on_one_data_key_and_moves_in_one_step() {
    let mut cluster = cluster();
    let taken = DataKeyRefusal::LabelTaken(NAME.to_owned());
    assert_eq!(write(&mut cluster, take_name(None)), Err(taken.into()));
    let stale = DataKeyChange {
        expected: Some(Revision(1)),
        ..take_name(Some(ONE))
    };
    assert_eq!(
        write(&mut cluster, stale),
        Err(DataKeyRefusal::Changed(TWO).into())
    );
    assert_eq!(holder(&cluster.state), Some(ONE));
    write(&mut cluster, take_name(Some(ONE))).unwrap();
    assert!(
        cluster
            .state
            .keys()
            .data_key(ONE)
            .unwrap()
            .labels
            .is_empty()
    );
    let late = DataKeyChange {
        id: ONE,
        ..take_name(Some(DataKeyId([3; 16])))
    };
    assert!(write(&mut cluster, late).is_err());
    assert_eq!(holder(&cluster.state), Some(TWO));
    assert_eq!(cluster.reloaded(), cluster.state);

    let delete = Change::DeleteDataKey { id: TWO };
    assert_eq!(
        cluster.write("root", delete.clone()),
        Err(DataKeyRefusal::Active(TWO).into())
    );
    cluster.tick_at(DAY);
    cluster.must("root", delete);
    assert_eq!(holder(&cluster.state), None);
}

#[test]
fn a_use_that_was_decided_before_a_step_or_a_date_is_decided_again() {
    let mut cluster = cluster();
    let [early, revoked, expired] = [ONE, ONE, TWO].map(|it| protection(&cluster, it));
    assert!(is_recorded(&mut cluster, early));
    write(&mut cluster, change(ONE, Some(LifeStep::Deactivate(None)))).unwrap();
    assert!(!is_recorded(&mut cluster, revoked));
    cluster.time = DAY;
    assert!(!is_recorded(&mut cluster, expired));
}

#[test]
fn no_step_and_no_clock_leads_back() {
    let mut cluster = cluster();
    write(&mut cluster, change(ONE, Some(LifeStep::Deactivate(None)))).unwrap();
    assert_eq!(state_at(&cluster.state, 0), KeyState::Deactivated);
    for step in [
        LifeStep::Activate(None),
        LifeStep::Deactivate(Some(TimeMs(9 * DAY))),
    ] {
        let refused = DataKeyRefusal::WrongState(ONE, KeyState::Deactivated);
        assert_eq!(
            write(&mut cluster, change(ONE, Some(step))),
            Err(refused.into())
        );
    }
    let by_user = cluster.write("ann", Change::DataKey(Box::new(change(TWO, None))));
    assert!(matches!(by_user, Err(Refusal::PermissionDenied(_))));
}

#[test]
fn a_restore_revokes_and_renames_again() {
    let mut old = cluster();
    old.leaves();
    let mut new = old.state.clone();
    old.time = 5_000;
    write(&mut old, take_name(Some(ONE))).unwrap();
    write(
        &mut old,
        change(TWO, Some(LifeStep::Deactivate(Some(TimeMs(7_000))))),
    )
    .unwrap();
    write(&mut old, change(ONE, Some(LifeStep::MarkCompromised))).unwrap();
    for record in old.leaves() {
        assert_eq!(replay(&mut new, &record), Replayed::Done);
    }
    assert_eq!(
        (holder(&new), state_at(&new, 0)),
        (Some(TWO), KeyState::Compromised)
    );
    for id in [ONE, TWO] {
        assert_eq!(
            new.keys().data_key(id).unwrap().life(),
            old.state.keys().data_key(id).unwrap().life()
        );
    }
}

#[test]
fn a_node_of_the_first_level_meets_no_life_and_no_rule_about_it() {
    let cluster = cluster();
    let command = conclave_core::Command {
        node: conclave_core::NodeId(1),
        time: TimeMs(0),
        seed: [0; 32],
        body: batch(1, 1, vec![registration(&cluster, ONE, named())]),
    };
    let rule = Change::add_rule(grant("ann", &ring("a"), "change-data-key"));
    let removal = Change::remove_rule(grant("ann", &ring("a"), "change-data-key"));
    let levels = [
        removal.since(),
        command.since(),
        rule.since(),
        Change::DataKey(Box::new(take_name(None))).since(),
    ];
    assert_eq!(levels, [Level::SECOND; 4]);
}

#[test]
fn the_id_of_a_data_key_that_a_restore_has_lost_gets_no_other_material() {
    let mut cluster = Cluster::with_rules(&["allow ann user on a"]);
    let register =
        |it: &mut Cluster, id| it.records(registration(it, DataKeyId([id; 16]), Pairs::default()));
    let mut restored = cluster.backup();
    assert!(register(&mut cluster, 1));
    restored.restore(&mut cluster, None);
    assert_eq!([1, 2].map(|id| register(&mut restored, id)), [false, true]);
}
