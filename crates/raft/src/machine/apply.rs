//! [`StateMachine`]: applies committed entries to the state and its rows, when openraft asks for it.
//!
//! The rows of an entry go into one batch, together with the applied log id and the membership. So the rows and the applied log id still
//! match after a crash. Nothing is synced: after a crash, the log replays the lost entries.

use super::runs::{self, Run};
use super::snapshot::{Held, Loaded, SnapshotBuilder, SnapshotData};
use super::{Machine, StateMachine, rows};
use crate::error::RaftError;
use crate::level::TooOld;
use crate::limits::DIGESTS_KEPT;
use crate::slot::StoreSlot;
use crate::standing::Standing;
use crate::types::{Applied, Entry, LogId, Opaque, Payload, SnapshotMeta, StoredMembership, Types};
use conclave_core::audit::Hash;
use conclave_core::members::Members;
use conclave_core::{
    AuditSequence, Body, Clocks, Command, Level, LogIndex, NodeId, Outcome, State, Table, TimeMs,
    Verify,
};
use conclave_env::blocking::block_in_place;
use conclave_env::task_group::leave;
use conclave_env::{Archive, StoreError};
use futures::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftStateMachine, Snapshot};
use openraft::type_config::alias::SnapshotOf;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::io;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;

fn index_of(log_id: Option<&LogId>) -> LogIndex {
    LogIndex(log_id.map_or(0, |id| id.index))
}

impl StateMachine {
    /// Fails with [`RaftError::TooOld`] if the state has a higher level than `newest`.
    pub(crate) fn load(
        slot: Arc<StoreSlot>,
        newest: Level,
        verify: Verify,
        archive: Option<Arc<dyn Archive>>,
    ) -> Result<Self, RaftError> {
        let state = rows::load_state(&*slot, newest)?;
        let place = rows::load_place(&*slot)?;
        let held = Held::find(&slot, place.applied.as_ref())?;
        let applied = watch::Sender::new(index_of(place.applied.as_ref()));
        let machine = Machine {
            newest,
            verify,
            slot,
            members: watch::Sender::new(Arc::new(state.members().clone())),
            is_protected: state.periods().is_on().into(),
            level: state.level().number().into(),
            open_tile: Mutex::default(),
            cleared_tiles: AtomicU64::default(),
            unindexed: Mutex::default(),
            state: RwLock::new(state),
            place: Mutex::new(place),
            held: Mutex::new(held),
            sending: Mutex::default(),
            sent_to: Mutex::default(),
            kept: AtomicU64::default(),
            applied,
            digests: watch::Sender::default(),
            standing: watch::Sender::default(),
            clean: Mutex::default(),
            taking: tokio::sync::Mutex::default(),
            keyring_index: RwLock::default(),
            arriving: tokio::sync::Mutex::default(),
            received: Mutex::default(),
            last_tile: Mutex::default(),
            last_roots: Mutex::default(),
            archive,
            checked: AtomicU64::default(),
            followed: AtomicU64::default(),
            damaged_segment: watch::Sender::default(),
        };
        Ok(Self(Arc::new(machine)))
    }

    /// Refuses a state that ends before the log begins, because the entries in between are missing.
    pub(crate) fn check_reaches(&self, purged: Option<LogId>) -> Result<(), StoreError> {
        let applied = self.0.place.lock().applied;
        let held = self.0.held.lock();
        // openraft begins with the snapshot if the snapshot is ahead of the state.
        let reached = applied.max(held.as_ref().and_then(|held| held.meta.last_log_id));
        if reached >= purged {
            return Ok(());
        }
        let (end, start) = (index_of(reached.as_ref()), index_of(purged.as_ref()));
        let detail = format!("it ends at entry {end}, and the log begins only after entry {start}");
        Err(self.0.slot.corrupt(&detail))
    }

    pub(crate) fn with_state<R>(&self, look: impl FnOnce(&State) -> R) -> R {
        look(&self.0.state.read())
    }

    /// Does not wait for the state's lock.
    pub(crate) fn is_protected(&self) -> bool {
        self.0.is_protected.load(Ordering::Relaxed)
    }

    /// Does not wait for the state's lock.
    pub(crate) fn level(&self) -> Level {
        Level::new(self.0.level.load(Ordering::Relaxed)).expect("it is the number of a level")
    }

    /// Whether a command with this time could make an ending final while its period still runs by the clock `own`.
    pub(crate) fn ends_early(&self, body: &Body, time: TimeMs, own: TimeMs) -> bool {
        matches!(body, Body::Tick) && self.with_state(|state| state.is_tick_early(time, own))
    }

    pub(crate) fn applied(&self) -> watch::Receiver<LogIndex> {
        self.0.applied.subscribe()
    }

    pub(crate) fn members(&self) -> watch::Receiver<Arc<Members>> {
        self.0.members.subscribe()
    }

    pub(crate) fn digests(&self) -> watch::Receiver<BTreeMap<LogIndex, Hash>> {
        self.0.digests.subscribe()
    }

    pub(crate) fn standing(&self) -> &watch::Sender<Standing> {
        &self.0.standing
    }

    pub(crate) fn slot(&self) -> &Arc<StoreSlot> {
        &self.0.slot
    }

    /// Lock for receiving a snapshot: only one transfer at a time.
    pub(crate) fn arriving(&self) -> &tokio::sync::Mutex<()> {
        &self.0.arriving
    }

    /// Notes that all received parts now belong to a snapshot that ends at `last`.
    pub(crate) fn receives(&self, last: LogIndex) {
        *self.0.received.lock() = Some(last);
    }

    /// Whether all received parts belong to a snapshot that ends at `through` or later.
    pub(crate) fn receives_behind(&self, through: LogIndex) -> bool {
        self.0.receives_behind(through)
    }

    /// Reads a checkpoint that has arrived with `meta`, before it replaces the current state. Fails with [`StoreError::Corrupt`] if
    /// the checkpoint does not match `meta`, or has another history than this node.
    pub(crate) fn examine(
        &self,
        name: &str,
        meta: &SnapshotMeta,
        clocks: Clocks,
    ) -> Result<Loaded, StoreError> {
        self.0.examine(name, meta, clocks)
    }

    /// Says so if this version is too old for a checkpoint.
    pub(crate) fn too_old_for(&self, name: &str) -> Option<TooOld> {
        let rows = self
            .0
            .slot
            .with_foreign(|store| store.open_checkpoint(name));
        match rows::check_level(&*rows.ok()?, self.0.newest) {
            Err(RaftError::TooOld(why)) => Some(why),
            Ok(()) | Err(_) => None,
        }
    }

    /// Erases destroyed material from the files of the state and from the snapshots. There must be a snapshot that has
    /// applied `through`.
    pub(crate) async fn erase(&self, through: LogIndex) -> Result<(), StoreError> {
        let erased = self.0.erase(through).await;
        erased.inspect_err(|error| self.0.slot.note(error))
    }

    pub(crate) fn personal_data(
        &self,
        start: AuditSequence,
        limit: usize,
    ) -> Result<Run, StoreError> {
        runs::read(&*self.0.slot, Table::PersonalData, start, limit)
    }
}

impl Machine {
    /// If this fails, nothing of the entry is on the disk. A node that cannot read an entry must stop: if it skipped the entry, its state
    /// would differ from that of the other nodes.
    fn apply(&self, Entry { log_id, payload }: Entry) -> io::Result<Option<Outcome>> {
        let index = LogIndex(log_id.index);
        let mut open_tile = self.lock_open_tile().map_err(io::Error::other)?;
        let prepared = if let Payload::Normal(proposal) = &payload {
            let unreadable = |error| io::Error::other(format!("entry {index} of the log: {error}"));
            let command = Command::decode(&proposal.0.0).map_err(unreadable)?;
            Some(self.state.read().prepare(command))
        } else {
            None
        };
        // Readers see the state and its rows change together.
        let (mut state, mut place) = (self.state.write(), self.place.lock());
        let mut next = place.clone();
        next.applied = Some(log_id);
        if let Payload::Membership(membership) = payload {
            let now = crate::types::membership(&membership);
            state.apply_membership(index, NodeId(log_id.leader_id.node_id), &now);
            next.membership = StoredMembership::new(Some(log_id), membership);
        }
        let outcome = prepared.map(|it| state.apply_prepared(index, it, self.verify));
        if let Err(why) = TooOld::check(state.level(), self.newest) {
            // Nobody uses this state any more, because the replica stops.
            return Err(io::Error::other(self.slot.stop(why)));
        }
        let mut changes = state.take_rows();
        // Without an open tile, all leaves become rows.
        let for_tile = (open_tile.as_mut()).map(|tile| (tile, take(&mut changes.leaves)));
        let batch = rows::batch(&*self.slot, changes, &next);
        let written = self.slot.with(|store| {
            let mut batch = batch?;
            let tiles = for_tile.map(|(tile, leaves)| tile.add(&leaves.into_bytes(), &mut batch));
            store.write(batch).map(|()| tiles.unwrap_or_default())
        });
        let tiles = written.map_err(io::Error::other)?;
        *place = next;
        self.publish(&state);
        self.applied.send_replace(index);
        drop((state, place, open_tile));

        for tile in &tiles {
            self.note_keyrings(tile);
        }
        if let Some(Outcome::Compared(at)) = outcome {
            self.take_digest(at);
        }
        Ok(outcome)
    }

    pub(super) fn publish(&self, state: &State) {
        (self.is_protected).store(state.periods().is_on(), Ordering::Relaxed);
        (self.level).store(state.level().number(), Ordering::Relaxed);
        if **self.members.borrow() != *state.members() {
            self.members.send_replace(Arc::new(state.members().clone()));
        }
    }

    /// Nothing is applied meanwhile, so this is the digest of the state at `at`. Readers are not blocked.
    fn take_digest(&self, at: LogIndex) {
        let digest = block_in_place(|| self.state.read().digest());
        self.digests.send_modify(|digests| {
            digests.insert(at, digest);
            if digests.len() > DIGESTS_KEPT {
                digests.pop_first();
            }
        });
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let place = self.0.place.lock();
        Ok((place.applied, place.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        // Raft must go on while this waits for readers of the state, or for the disk.
        leave().await;
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let outcome = self.0.apply(entry)?;
            if let Some(responder) = responder {
                let bytes = outcome.map_or_else(Vec::new, |outcome| outcome.encode());
                responder.send(Applied(Opaque::from(bytes)));
            }
        }
        Ok(())
    }

    /// No lock here: the builder blocks writers itself while it takes the image.
    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder(Arc::clone(&self.0))
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> io::Result<()> {
        leave().await;
        let installed = self.0.install(meta, snapshot).await;
        installed.map_err(io::Error::other)
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<Types, SnapshotData>>> {
        // openraft sends this snapshot to followers, and asks again after each failure.
        let held = self.0.sending().or_else(|| self.0.held.lock().clone());
        Ok(held.map(|held| Snapshot {
            meta: held.meta.clone(),
            snapshot: held.data(&self.0.slot),
        }))
    }
}
