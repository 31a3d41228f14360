//! Tests the state machine with power failures.

use super::{Draw, entry, log_id, open};
use crate::fault::Fault;
use crate::limits::SNAPSHOT_RESUMED_WITHIN;
use crate::machine::{STATE, StateMachine};
use crate::slot::StoreSlot;
use crate::types::Payload;
use conclave_core::{
    Actor, Authentication, Body, Change, ClusterId, Command, Later, Level, LogIndex, NodeId,
    PrincipalName, RequestId, State, TimeMs, Write, no_signatures,
};
use conclave_env::Store;
use conclave_mem::MemStorage;
use futures::stream;
use openraft::RaftSnapshotBuilder;
use openraft::storage::{RaftStateMachine, Snapshot};
use std::time::Duration;

fn command(number: u64) -> Vec<u8> {
    let node = NodeId(1);
    let body = match number {
        0 => Body::Form {
            cluster: ClusterId([7; 16]),
            admins: Vec::new(),
        },
        _ => Body::Tick,
    };
    Command {
        node,
        time: TimeMs(1000 + number),
        seed: [0; 32],
        body,
    }
    .encode()
}

fn replayed(upto: Option<u64>) -> State {
    let mut state = State::new();
    for index in 0..upto.map_or(0, |index| index + 1) {
        // Every seventh entry is one of openraft's own.
        if index % 7 != 6 {
            let command = Command::decode(&command(index)).unwrap();
            state.apply(LogIndex(index), command, no_signatures);
        }
    }
    state.take_changes();
    state
}

async fn apply(machine: &mut StateMachine, from: u64, count: u64) {
    let entries = (from..from + count).map(|index| {
        let mut entry = entry(1, index, command(index));
        if index % 7 == 6 {
            entry.payload = Payload::Blank;
        }
        Ok((entry, None))
    });
    machine
        .apply(stream::iter(entries.collect::<Vec<_>>()))
        .await
        .unwrap();
}

/// The rows and the applied index match after any power failure. A snapshot of this node brings back rows that a crash took.
#[tokio::test(start_paused = true)]
async fn state_after_power_failures_is_that_of_its_applied_index() {
    for seed in 0..100 {
        let storage = MemStorage::with_sync_delay(Duration::from_millis(1));
        let mut draw = Draw(seed);
        for life in 0..3 {
            let slot = StoreSlot::open(&storage, STATE, Fault::none()).unwrap();
            let mut machine =
                StateMachine::load(slot.clone(), Level::NEWEST, no_signatures, None).unwrap();
            let (applied, _) = machine.applied_state().await.unwrap();
            let is_equal = machine.with_state(|s| *s == replayed(applied.map(|id| id.index)));
            assert!(
                is_equal,
                "seed {seed}, life {life}: rows are not those of {applied:?}"
            );
            if let Some(snapshot) = machine.get_current_snapshot().await.unwrap() {
                let meta = snapshot.meta;
                machine
                    .install_snapshot(&meta, snapshot.snapshot)
                    .await
                    .unwrap();
                let index = meta.last_log_id.map(|id| id.index);
                assert!(machine.with_state(|state| *state == replayed(index)));
            }
            let mut next = machine
                .applied_state()
                .await
                .unwrap()
                .0
                .map_or(0, |id| id.index + 1);
            for _ in 0..=draw.below(8) {
                let count = 1 + draw.below(20);
                apply(&mut machine, next, count).await;
                next += count;
                match draw.below(4) {
                    0 => slot.sync().await.unwrap(),
                    1 => {
                        let mut builder = machine.get_snapshot_builder().await;
                        // The snapshot must show the state of one moment, although entries are applied while it is taken.
                        let meanwhile = async {
                            for index in next..next + 8 {
                                tokio::time::sleep(Duration::from_millis(5)).await;
                                apply(&mut machine, index, 1).await;
                            }
                        };
                        let (snapshot, ()) = tokio::join!(builder.build_snapshot(), meanwhile);
                        let snapshot = snapshot.unwrap();
                        let of = snapshot.meta.last_log_id.unwrap().index;
                        // Some entries are applied while the database settles, and some while the snapshot is completed.
                        assert!((next..next + 7).contains(&of), "{of} of {next} and 8 more");
                        let (_, mut other) = open(&MemStorage::new());
                        let installed = other.install_snapshot(&snapshot.meta, snapshot.snapshot);
                        installed.await.unwrap();
                        assert!(other.with_state(|state| *state == replayed(Some(of))));
                        next += 8;
                    }
                    _ => {}
                }
            }
            storage.crash(seed ^ life);
        }
    }
}

/// If a node skipped an entry that other nodes apply, its state would differ from theirs.
#[tokio::test]
async fn an_entry_that_cannot_be_read_stops_the_node_and_changes_nothing() {
    let mut newer = command(4);
    newer[0] += 1;
    for bytes in [newer, vec![1, 0xff], Vec::new()] {
        let (_, mut machine) = open(&MemStorage::new());
        apply(&mut machine, 0, 3).await;
        let good = Ok((entry(1, 3, command(3)), None));
        let bad = Ok((entry(1, 4, bytes), None));
        let error = machine.apply(stream::iter([good, bad])).await.unwrap_err();
        assert!(error.to_string().contains("entry 4"), "{error}");
        assert_eq!(machine.with_state(State::clone), replayed(Some(3)));
        assert_eq!(machine.applied_state().await.unwrap().0, Some(log_id(1, 3)));
    }
}

#[tokio::test]
async fn only_the_newest_two_snapshots_are_kept() {
    let storage = MemStorage::new();
    let (_, mut machine) = open(&storage);
    for index in 0..6 {
        apply(&mut machine, index, 1).await;
        machine
            .get_snapshot_builder()
            .await
            .build_snapshot()
            .await
            .unwrap();
    }
    let kept = machine.slot().with(Store::checkpoints).unwrap();
    assert_eq!(
        kept.into_iter().map(|c| c.name).collect::<Vec<_>>(),
        ["t1-i4", "t1-i5"]
    );
}

/// While a node takes a snapshot, a leader can give it a newer one.
#[tokio::test(start_paused = true)]
async fn a_snapshot_that_was_overtaken_is_not_handed_out() {
    let (_, mut leader) = open(&MemStorage::new());
    apply(&mut leader, 0, 30).await;
    let newer = leader
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();
    let (_, mut machine) = open(&MemStorage::with_sync_delay(Duration::from_micros(100)));
    apply(&mut machine, 0, 3).await;
    let mut builder = machine.get_snapshot_builder().await;
    let overtaking = async {
        // The image is taken, but the snapshot is not complete.
        tokio::time::sleep(Duration::from_millis(3)).await;
        machine
            .install_snapshot(&newer.meta, newer.snapshot)
            .await
            .unwrap();
    };
    let (older, ()) = tokio::join!(builder.build_snapshot(), overtaking);
    assert_eq!(older.unwrap().meta.last_log_id, Some(log_id(1, 2)));
    let current = machine.get_current_snapshot().await.unwrap().unwrap();
    assert_eq!(current.meta.last_log_id, Some(log_id(1, 29)));
    assert!(machine.with_state(|state| *state == replayed(Some(29))));
}

/// If the power fails while a snapshot is taken, nothing is left of it, and the next snapshot works.
#[tokio::test(start_paused = true)]
async fn a_snapshot_that_the_power_failed_under_is_not_there() {
    let storage = MemStorage::with_sync_delay(Duration::from_micros(100));
    let (_, mut machine) = open(&storage);
    apply(&mut machine, 0, 3).await;
    machine.slot().sync().await.unwrap();
    let mut builder = machine.get_snapshot_builder().await;
    let failing = async {
        tokio::time::sleep(Duration::from_millis(3)).await;
        storage.crash(1);
    };
    let (snapshot, ()) = tokio::join!(builder.build_snapshot(), failing);
    assert!(snapshot.is_err());
    let (_, mut machine) = open(&storage);
    assert!(machine.get_current_snapshot().await.unwrap().is_none());
    assert!(machine.with_state(|state| *state == replayed(Some(2))));
    let again = machine.get_snapshot_builder().await.build_snapshot().await;
    assert_eq!(again.unwrap().meta.last_log_id, Some(log_id(1, 2)));
}

/// The snapshot arrived completely, but was not installed before a crash. The node must not begin with it.
#[tokio::test]
async fn a_snapshot_that_was_not_installed_waits_for_a_leader_to_offer_it() {
    let (_, mut leader) = open(&MemStorage::new());
    apply(&mut leader, 0, 30).await;
    let snapshot = leader
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();
    let storage = MemStorage::new();
    {
        let (_, machine) = open(&storage);
        let mut checkpoint = snapshot.snapshot.checkpoint.clone();
        checkpoint.name = crate::machine::received_name(&log_id(1, 29));
        let mut receiver = machine
            .slot()
            .with(|store| store.receive(checkpoint))
            .unwrap();
        let sent = leader.get_current_snapshot().await.unwrap().unwrap();
        for piece in sent.snapshot.pieces(Vec::new()) {
            let piece = piece.unwrap();
            receiver
                .write(&piece.file, piece.offset, &piece.data)
                .unwrap();
        }
        receiver.finish().unwrap();
    }
    storage.crash(1);
    let (_, mut machine) = open(&storage);
    assert!(machine.get_current_snapshot().await.unwrap().is_none());
    assert_eq!(machine.slot().with(Store::checkpoints).unwrap().len(), 1);
    // The leader sends the snapshot again. Now it is installed, and stays.
    machine
        .install_snapshot(&snapshot.meta, snapshot.snapshot)
        .await
        .unwrap();
    drop(machine);
    storage.crash(2);
    let (_, mut machine) = open(&storage);
    assert_eq!(
        machine.applied_state().await.unwrap().0,
        Some(log_id(1, 29))
    );
    assert!(machine.with_state(|state| *state == replayed(Some(29))));
    assert!(machine.get_current_snapshot().await.unwrap().is_some());
}

/// An erasure must also remove an older snapshot that is still being taken, because it contains destroyed material.
#[tokio::test(start_paused = true)]
async fn a_snapshot_under_way_does_not_outlive_an_erasure() {
    let storage = MemStorage::with_sync_delay(Duration::from_millis(5));
    let (_log, mut machine) = open(&storage);
    apply(&mut machine, 0, 10).await;
    let mut builder = machine.get_snapshot_builder().await;
    let building = tokio::spawn(async move { builder.build_snapshot().await.map(drop) });
    // The snapshot has begun, and takes a while.
    tokio::time::sleep(Duration::from_millis(120)).await;
    apply(&mut machine, 10, 20).await;
    machine.erase(LogIndex(25)).await.unwrap();
    drop(building.await.unwrap());
    let left = machine.slot().with(Store::checkpoints).unwrap();
    assert_eq!(left, []);
}

/// One follower cannot use the snapshot that another one takes. A follower that already has the snapshot is not offered it again.
#[tokio::test(start_paused = true)]
async fn a_snapshot_is_sent_as_long_as_one_follower_takes_it() {
    let (_, mut machine) = open(&MemStorage::new());
    apply(&mut machine, 0, 3).await;
    let built = machine.get_snapshot_builder().await.build_snapshot().await;
    let Snapshot { meta, snapshot } = built.unwrap();
    let (last, [taker, other]) = (meta.last_log_id, [2, 3].map(NodeId));
    for follower in [taker, other] {
        machine.begin_sending(follower, &meta, &snapshot.checkpoint);
    }
    machine.stop_sending(other, last);
    assert_eq!(machine.sending(), Some(LogIndex(2)));
    tokio::time::sleep(SNAPSHOT_RESUMED_WITHIN / 2).await;
    machine.keep_sending(taker, last);
    tokio::time::sleep(SNAPSHOT_RESUMED_WITHIN / 2).await;
    assert_eq!(machine.sending(), Some(LogIndex(2)));
    machine.has_sent(taker, last);
    assert_eq!(machine.sending(), None);
}

/// However long a transfer takes, its snapshot is not deleted when newer ones exist.
#[tokio::test]
async fn a_snapshot_that_is_sent_is_kept_beside_newer_ones() {
    let (_, mut machine) = open(&MemStorage::new());
    apply(&mut machine, 0, 3).await;
    let built = machine.get_snapshot_builder().await.build_snapshot().await;
    let Snapshot { meta, snapshot } = built.unwrap();
    machine.begin_sending(NodeId(2), &meta, &snapshot.checkpoint);
    for next in 3..7 {
        apply(&mut machine, next, 1).await;
        let built = machine.get_snapshot_builder().await.build_snapshot().await;
        built.unwrap();
    }
    let kept = machine.slot().with(Store::checkpoints).unwrap();
    let names: Vec<_> = kept.into_iter().map(|it| it.name).collect();
    assert_eq!(names, ["t1-i2", "t1-i5", "t1-i6"]);
}

/// Somebody may start an old version on a disk whose log already has the raise.
#[tokio::test]
async fn a_raise_above_the_own_level_is_not_applied() {
    let storage = MemStorage::new();
    let slot = StoreSlot::open(&storage, STATE, Fault::none()).unwrap();
    let mut machine = StateMachine::load(slot, Level::FIRST, no_signatures, None).unwrap();
    let admin = PrincipalName::new("admin").unwrap();
    let form = Body::Form {
        cluster: ClusterId([7; 16]),
        admins: vec![admin.clone()],
    };
    let raise = Body::Write(Write {
        request: RequestId([1; 16]),
        attempt: 0,
        actor: Actor::Principal(admin, Authentication::Certificate([1; 32])),
        source: String::new(),
        change: Change::RaiseLevel {
            to: Level::FIRST.next(),
        },
        later: Later::default(),
    });
    let command = |index, body| {
        Ok((
            entry(1, index, Command::new(NodeId(1), body).encode()),
            None,
        ))
    };
    machine
        .apply(stream::iter([command(0, form)]))
        .await
        .unwrap();
    let of_next_level = Ok((entry(1, 2, vec![0xff; 8]), None));
    let refused = machine
        .apply(stream::iter([command(1, raise), of_next_level]))
        .await;
    let why = refused.unwrap_err().to_string();
    assert!(why.contains("the cluster is at level 2"), "{why}");
    assert_eq!(machine.applied_state().await.unwrap().0, Some(log_id(1, 0)));
    drop(machine);
    let slot = StoreSlot::open(&storage, STATE, Fault::none()).unwrap();
    let newer = StateMachine::load(slot, Level::FIRST.next(), no_signatures, None).unwrap();
    assert_eq!(newer.with_state(State::level), Level::FIRST);
}
