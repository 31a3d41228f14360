//! Tests how a follower receives snapshots. The test plays the leader.

mod rollback;

use super::*;
use crate::machine::{Piece, StateMachine};
use crate::slot::StoreSlot;
use crate::types::{Entry, Opaque, Payload, Proposal};
use crate::{Replica, ReplicaConfig};
use async_trait::async_trait;
use conclave_core::members::Member;
use conclave_core::{
    Body, ClusterId, Command, Level, LogIndex, PrincipalName, Revision, TimeMs, no_signatures,
};
use conclave_env::{Audience, Env, Expect, Incoming, Io, Network, Storage, Store};
use conclave_mem::{MemClock, MemEntropy, MemStorage};
use conclave_storage::RocksStorage;
use futures::stream;
use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use openraft::vote::RaftLeaderId;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CLUSTER: ClusterId = ClusterId([3; 16]);

struct Nobody;

#[async_trait]
impl Network for Nobody {
    async fn connect(&self, _: &str, _: Expect) -> io::Result<Io> {
        Err(io::ErrorKind::ConnectionRefused.into())
    }

    async fn listen(&self, _: &str, _: Audience) -> io::Result<Incoming> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

fn log_id(index: u64) -> LogId {
    type Leader = openraft::type_config::alias::LeaderIdOf<Types>;
    LogId::new(Leader::new(1, 3).to_committed(), index)
}

/// Only entry 0 leaves a record in the audit log. The record has the time `begin`.
fn entries_since(begin: TimeMs, from: u64, to: u64) -> Vec<Entry> {
    let entry = |index| {
        let admins = vec![PrincipalName::new("admin").unwrap()];
        let body = match index {
            0 => Body::Form {
                cluster: CLUSTER,
                admins,
            },
            _ => Body::Tick,
        };
        entry(index, TimeMs(begin.0 + index), body)
    };
    (from..=to).map(entry).collect()
}

fn entry(index: u64, time: TimeMs, body: Body) -> Entry {
    let command = Command {
        node: NodeId(1),
        time,
        seed: [0; 32],
        body,
    };
    Entry {
        log_id: log_id(index),
        payload: Payload::Normal(Proposal(Opaque::from(command.encode()))),
    }
}

fn entries(from: u64, to: u64) -> Vec<Entry> {
    entries_since(TimeMs(0), from, to)
}

/// Node 2 of three. The test plays node 3, its leader.
async fn follower() -> PeerApi {
    follower_on(Arc::new(MemStorage::new())).await.1
}

async fn follower_on(storage: Arc<dyn Storage>) -> (Replica, PeerApi) {
    crate::format(&*storage, CLUSTER, NodeId(2)).await.unwrap();
    let env = Env {
        commit_path: conclave_env::TaskGroup::default(),
        archive: None,
        clock: Arc::new(MemClock::default()),
        entropy: Arc::new(MemEntropy::new(1)),
        network: Arc::new(Nobody),
        storage,
        hsm: Arc::new(conclave_mem::seeded_hsm(1)).into(),
    };
    let config = ReplicaConfig {
        verify: no_signatures,
        cluster: CLUSTER,
        node: NodeId(2),
        members: (1..=3).map(|id| (NodeId(id), Member::default())).collect(),
        initialize: false,
        joins: false,
        may_be_alone: false,
        heartbeat_ms: 1000,
        election_timeout_min_ms: 20_000,
        election_timeout_max_ms: 30_000,
        snapshot_every_entries: 1000,
        keep_log_bytes: 1 << 20,
        level: Level::NEWEST,
        seed: 1,
    };
    let replica = Replica::start(&env, config).await.unwrap();
    let api = PeerApi(Arc::clone(replica.core()));
    (replica, api)
}

async fn append(api: &PeerApi, from: u64, to: u64, committed: Option<u64>) {
    append_entries(api, entries(from, to), committed).await;
}

async fn append_entries(api: &PeerApi, entries: Vec<Entry>, committed: Option<u64>) {
    let request = AppendEntriesRequest {
        vote: Vote::new_committed(1, 3),
        prev_log_id: entries[0].log_id.index.checked_sub(1).map(log_id),
        entries,
        leader_commit: committed.map(log_id),
    };
    let answer = api.0.raft.append_entries(request).await.unwrap();
    assert!(answer.is_ok(), "{answer:?}");
}

/// The leader's snapshot at `index`, and the messages that carry it.
async fn sent(index: u64) -> (Offer, Vec<SnapshotChunk>) {
    sent_of(entries(0, index)).await
}

/// The same for a snapshot that is taken after these entries.
async fn sent_of(entries: Vec<Entry>) -> (Offer, Vec<SnapshotChunk>) {
    let index = entries.last().unwrap().log_id.index;
    let storage = MemStorage::new();
    let fault = crate::fault::Fault::none();
    let slot = StoreSlot::open(&storage, crate::machine::STATE, fault).unwrap();
    let mut machine = StateMachine::load(slot, Level::NEWEST, no_signatures, None).unwrap();
    let applied = entries.into_iter().map(|entry| Ok((entry, None)));
    machine
        .apply(stream::iter(applied.collect::<Vec<_>>()))
        .await
        .unwrap();
    let built = machine
        .get_snapshot_builder()
        .await
        .build_snapshot()
        .await
        .unwrap();
    let name = received_name(&log_id(index));
    let checkpoint = Checkpoint {
        name,
        ..built.snapshot.checkpoint.clone()
    };
    let chunks = built.snapshot.pieces(Vec::new()).map(|piece| {
        let Piece { file, offset, data } = piece.unwrap();
        SnapshotChunk {
            file,
            offset,
            data: data.into(),
            ..SnapshotChunk::default()
        }
    });
    let offer = Offer {
        sender_address: String::new(),
        frame: Frame::default(),
        vote: Vote::new_committed(1, 3),
        meta: built.meta,
        last: log_id(index),
        checkpoint,
    };
    (offer, chunks.collect())
}

/// Reports to a leader that does not listen.
fn untold() -> News {
    News(mpsc::channel(1).0)
}

/// A snapshot at `index` that the follower has already received.
async fn offer(api: &PeerApi, index: u64) -> Offer {
    let (offer, chunks) = sent(index).await;
    let mut chunks = stream::iter(chunks.into_iter().map(Ok));
    api.store(&offer, &mut chunks, &untold()).await.unwrap();
    offer
}

async fn applied(api: &PeerApi, index: u64) {
    let deadline = Instant::now() + Duration::from_secs(10);
    api.0.wait_applied(LogIndex(index), deadline).await.unwrap();
}

#[tokio::test]
async fn a_snapshot_of_entries_that_are_here_is_not_installed() {
    let api = follower().await;
    append(&api, 0, 18, Some(8)).await;
    applied(&api, 8).await;
    let offer = offer(&api, 16).await;
    let answer = api.install(&offer).await.unwrap();
    assert_eq!(answer.vote, offer.vote);
    // The snapshot proves that its entries are committed, and the log goes on after it.
    applied(&api, 16).await;
    append(&api, 19, 20, Some(20)).await;
    applied(&api, 20).await;
    assert_eq!(api.0.fault.get(), None);
    assert_eq!(
        api.0.machine.with_state(conclave_core::State::time),
        TimeMs(20)
    );
}

#[tokio::test]
async fn a_snapshot_ahead_of_the_log_is_installed() {
    for (last, committed) in [(3, 3), (10, 5), (10, 10)] {
        let api = follower().await;
        append(&api, 0, last, Some(committed)).await;
        let offer = offer(&api, 16).await;
        api.install(&offer).await.unwrap();
        applied(&api, 16).await;
        append(&api, 17, 30, Some(30)).await;
        applied(&api, 30).await;
        assert_eq!(
            api.0.machine.with_state(conclave_core::State::time),
            TimeMs(30)
        );
        assert_eq!(api.0.fault.get(), None);
    }
}

#[tokio::test]
async fn an_older_leaders_snapshot_is_refused_by_its_vote() {
    let api = follower().await;
    append(&api, 0, 3, Some(3)).await;
    let mut offer = offer(&api, 16).await;
    let newer = Vote::new_committed(2, 3);
    let heartbeat = AppendEntriesRequest {
        vote: newer,
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    api.0.raft.append_entries(heartbeat).await.unwrap().unwrap();
    offer.vote = Vote::new_committed(1, 3);
    assert_eq!(api.install(&offer).await.unwrap().vote, newer);
    assert_eq!(*api.0.machine.applied().borrow(), LogIndex(3));
}

/// The names of the complete checkpoints, and the number of incomplete ones.
fn on_disk(directory: &Path) -> (Vec<String>, usize) {
    let entries = std::fs::read_dir(directory.join("state/checkpoints")).unwrap();
    let names = entries.map(|it| it.unwrap().file_name().into_string().unwrap());
    let (unfinished, names): (Vec<_>, Vec<_>) = names.partition(|name| name.starts_with('.'));
    (names, unfinished.len())
}

/// A snapshot of 16 contains material that was destroyed at 25. It must not come to a disk that the material was erased from.
#[tokio::test]
async fn a_snapshot_of_before_an_erasure_does_not_arrive_after_it() {
    let directory = tempfile::tempdir().unwrap();
    let storage = Arc::new(RocksStorage::new(directory.path()));
    let (replica, api) = follower_on(storage).await;
    append(&api, 0, 8, Some(8)).await;
    applied(&api, 8).await;
    let (offer, mut chunks) = sent(16).await;
    let (sender, mut arriving) = futures::channel::mpsc::unbounded();
    let last = chunks.pop().unwrap();
    for chunk in chunks {
        sender.unbounded_send(Ok(chunk)).unwrap();
    }
    let taking = {
        let api = api.clone();
        tokio::spawn(async move { api.take(&offer, &mut arriving, &untold()).await })
    };
    while on_disk(directory.path()).1 == 0 {
        sleep(Duration::from_millis(10)).await;
    }
    // Another leader has sent these entries, while the sender of the snapshot is slow.
    append(&api, 9, 40, Some(40)).await;
    applied(&api, 40).await;
    replica.erase(Revision(25)).await.unwrap();
    let (names, unfinished) = on_disk(directory.path());
    assert_eq!(unfinished, 0, "what had arrived is gone, beside {names:?}");
    // The sender may not have noticed that the transfer has ended.
    let _ = sender.unbounded_send(Ok(last));
    drop(sender);
    let taken = taking.await.unwrap();
    let (names, unfinished) = on_disk(directory.path());
    assert_eq!(
        (names, unfinished),
        (vec!["t1-i40".to_owned()], 0),
        "{taken:?}"
    );
    assert_eq!(taken.unwrap_err().code(), tonic::Code::Aborted);
    assert_eq!(api.0.fault.get(), None);
    replica.shutdown(Duration::from_secs(1)).await;
}

/// The follower did not need the snapshot when it had arrived, so nothing would ever use it.
#[tokio::test]
async fn a_snapshot_that_is_not_installed_does_not_stay() {
    let api = follower().await;
    append(&api, 0, 18, Some(8)).await;
    applied(&api, 8).await;
    let (offer, chunks) = sent(16).await;
    let mut chunks = stream::iter(chunks.into_iter().map(Ok));
    api.take(&offer, &mut chunks, &untold()).await.unwrap();
    applied(&api, 16).await;
    let left = api.0.machine.slot().with(Store::checkpoints).unwrap();
    assert_eq!(left, []);
}

/// Otherwise, a member could replace everybody's history with its own.
#[tokio::test]
async fn a_snapshot_that_tells_another_history_is_refused() {
    let api = follower().await;
    append(&api, 0, 5, Some(5)).await;
    applied(&api, 5).await;
    let (forged, chunks) = sent_of(entries_since(TimeMs(7), 0, 16)).await;
    let mut chunks = stream::iter(chunks.into_iter().map(Ok));
    let refused = api.take(&forged, &mut chunks, &untold()).await.unwrap_err();
    assert!(refused.message().contains("does not begin"), "{refused}");
    assert_eq!(api.0.fault.get(), None, "a peer's lie stops nobody");
    assert_eq!(api.0.machine.slot().with(Store::checkpoints).unwrap(), []);
    assert_eq!(*api.0.machine.applied().borrow(), LogIndex(5));
    let offer = offer(&api, 16).await;
    api.install(&offer).await.unwrap();
    applied(&api, 16).await;
}

/// An erasure does not wait for a slow transfer that brings back no destroyed material.
#[tokio::test]
async fn an_erasure_goes_on_while_a_later_snapshot_arrives() {
    let (replica, api) = follower_on(Arc::new(MemStorage::new())).await;
    append(&api, 0, 8, Some(8)).await;
    applied(&api, 8).await;
    let (offer, chunks) = sent(16).await;
    let (sender, mut arriving) = futures::channel::mpsc::unbounded();
    let (news, mut replies) = mpsc::channel(1);
    let taking = {
        let api = api.clone();
        tokio::spawn(async move { api.take(&offer, &mut arriving, &News(news)).await })
    };
    assert!(matches!(replies.recv().await, Some(Reply::Held(_))));
    replica.erase(Revision(5)).await.unwrap();
    for chunk in chunks {
        sender.unbounded_send(Ok(chunk)).unwrap();
    }
    drop(sender);
    taking.await.unwrap().unwrap();
    applied(&api, 16).await;
}

/// The only member of a cluster decides alone. So a forged snapshot could give one node all power.
#[tokio::test]
async fn a_snapshot_that_names_other_members_is_refused() {
    let with_members = |ids: &[u64], to| {
        let nodes = ids.iter().map(|id| (*id, Member::default()));
        let voters = vec![ids.iter().copied().collect()];
        let members = openraft::Membership::new(voters, nodes.collect::<BTreeMap<_, _>>());
        let mut entries = entries(0, to);
        entries[1].payload = Payload::Membership(members.unwrap());
        entries
    };
    let api = follower().await;
    let request = AppendEntriesRequest {
        vote: Vote::new_committed(1, 3),
        prev_log_id: None,
        entries: with_members(&[1, 2, 3], 5),
        leader_commit: Some(log_id(5)),
    };
    api.0.raft.append_entries(request).await.unwrap().unwrap();
    applied(&api, 5).await;
    let (forged, chunks) = sent_of(with_members(&[3], 16)).await;
    let mut chunks = stream::iter(chunks.into_iter().map(Ok));
    let refused = api.take(&forged, &mut chunks, &untold()).await.unwrap_err();
    assert!(refused.message().contains("other members"), "{refused}");
    let (honest, chunks) = sent_of(with_members(&[1, 2, 3], 16)).await;
    let mut chunks = stream::iter(chunks.into_iter().map(Ok));
    api.take(&honest, &mut chunks, &untold()).await.unwrap();
    applied(&api, 16).await;
}

/// If the node stored the name and metadata as a leader sends them, it might not be able to start again.
#[tokio::test]
async fn nothing_but_files_is_stored_as_a_leader_sends_it() {
    let (offer, _) = sent(16).await;
    let checkpoint = Checkpoint {
        name: "../log".to_owned(),
        meta: vec![0xff; 8],
        ..offer.checkpoint.clone()
    };
    let frame = Frame {
        format: 1,
        kind: Kind::InstallSnapshot.into(),
        payload: crate::codec::encode_payload(&(offer.vote, &offer.meta, checkpoint)).into(),
        ..Frame::default()
    };
    let opened = PeerApi::open(frame, String::new()).unwrap();
    assert_eq!(opened.checkpoint, offer.checkpoint);
}
