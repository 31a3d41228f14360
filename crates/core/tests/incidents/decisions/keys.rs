//! What the lifecycle states of keys and data keys allow.

mod clouds;
mod dates;
mod restore;
mod sharing;

use crate::incidents::cluster::{Cluster, DAY, ENCRYPT, destroy, transition, use_record, who};
use crate::incidents::data_key_lives::registration;
use crate::incidents::restore::DATA_KEY;
use conclave_core::{
    Call, DataKeyFields, DataKeyLife, DataKeyUse, Denial, Direction, Operation, Pairs, Refusal,
    TimeMs, Transition,
};

/// A cluster in which [`DATA_KEY`] has this life.
fn with_life(life: DataKeyLife) -> Cluster {
    let mut cluster = Cluster::with_rules(&["allow ann user on a"]);
    let mut record = registration(&cluster, DATA_KEY, Pairs::default());
    if let Some(DataKeyUse::Register(new)) = record.data_key.as_deref_mut() {
        new.later = DataKeyFields::with(Some(life));
    }
    assert!(cluster.records(record));
    cluster
}

#[test]
fn a_suspended_key_decrypts_but_does_not_encrypt() {
    let mut cluster = Cluster::with_rules(&["allow ann user on a"]);
    cluster.must("root", transition("a/k", Transition::Suspend));
    let decide = |usage| cluster.decide("ann", usage, "a/k");
    assert!(decide((Operation::Decrypt, Direction::Process)).is_ok());
    assert!(matches!(decide(ENCRYPT), Err(Denial::State { .. })));
}

#[test]
fn no_plain_transition_skips_the_waiting_period_of_a_destruction() {
    let mut cluster = Cluster::with_rules(&[]);
    cluster.must("root", destroy("a/k", None, 1));
    for change in [
        transition("a/k", Transition::Destroy),
        transition("a/l", Transition::ScheduleDestruction),
    ] {
        let answer = cluster.write("root", change);
        assert!(matches!(answer, Err(Refusal::Malformed(_))), "{answer:?}");
    }
}

#[test]
fn a_data_key_protects_between_its_dates_and_processes_from_the_first() {
    let mut cluster = with_life(DataKeyLife::new(Some(TimeMs(DAY)), Some(TimeMs(2 * DAY))));
    for (now, protects, processes, holds) in [
        (DAY - 1, false, false, 0..DAY),
        (DAY, true, true, DAY..2 * DAY),
        (2 * DAY, false, true, 2 * DAY..u64::MAX),
    ] {
        cluster.tick_at(now);
        let (state, ann) = (&cluster.state, who("ann"));
        let data_key = (DATA_KEY, state.keys().data_key(DATA_KEY).unwrap());
        for (direction, is_allowed) in [
            (None, true),
            (Some(Direction::Protect), protects),
            (Some(Direction::Process), processes),
        ] {
            let mut record = use_record(state, "");
            let decision = state.decide_life(&Call::of(&ann), data_key, direction, &mut record);
            assert_eq!(decision.is_ok(), is_allowed, "{direction:?} at {now}");
            assert_eq!(record.holds, Some(TimeMs(holds.start)..TimeMs(holds.end)));
        }
    }
}
