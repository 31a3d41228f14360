//! Snapshots: checkpoints of the state's database at an exact place in the log.

use super::proof::root_of;
use super::rows::{self, Position};
use super::{Machine, corrupt};
use crate::codec;
use crate::error::RaftError;
use crate::limits::{SNAPSHOT_CHUNK_BYTES, SNAPSHOTS_KEPT};
use crate::slot::{Awaited, StoreSlot};
use crate::standing::Standing;
use crate::types::{LogId, SnapshotMeta, Types, is_possible};
use conclave_core::{Clocks, LogIndex, Revision, State, Table};
use conclave_env::blocking::block_in_place;
use conclave_env::store::Checkpoint;
use conclave_env::task_group::leave;
use conclave_env::{Rows, Store, StoreError};
use openraft::storage::{RaftSnapshotBuilder, Snapshot};
use openraft::type_config::alias::SnapshotOf;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};

/// Prefix of the names of received snapshots.
const RECEIVED: &str = "r-";

fn own_name(log_id: Option<&LogId>) -> String {
    log_id.map_or_else(
        || "empty".to_owned(),
        |id| format!("t{}-i{}", id.committed_leader_id().term, id.index),
    )
}

/// The name of a received snapshot on this node. After a crash, the name shows that the snapshot may not be installed.
pub(crate) fn received_name(log_id: &LogId) -> String {
    format!("{RECEIVED}{}", own_name(Some(log_id)))
}

/// openraft's type for a snapshot. It says where the files are, and does not contain them.
pub(crate) struct SnapshotData {
    pub(crate) checkpoint: Checkpoint,
    /// The database that has the checkpoint.
    pub(crate) source: Arc<StoreSlot>,
    /// The state, if the snapshot was already examined.
    pub(crate) loaded: Option<Box<Loaded>>,
}

/// The state that was read from a checkpoint.
pub(crate) struct Loaded {
    state: State,
    place: Position,
}

impl fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "checkpoint {} of {} files",
            self.checkpoint.name,
            self.checkpoint.files.len()
        )
    }
}

pub(crate) struct Piece {
    pub(crate) file: String,
    pub(crate) offset: u64,
    pub(crate) data: Vec<u8>,
}

impl SnapshotData {
    /// The files in pieces of limited length, in order. Each piece is read when it is needed. The pieces end after an error.
    ///
    /// `held` says how many bytes of each file the receiver already has.
    pub(crate) fn pieces(
        self,
        held: Vec<u64>,
    ) -> impl Iterator<Item = Result<Piece, StoreError>> + Send {
        let Self {
            checkpoint: Checkpoint { name, files, .. },
            source,
            ..
        } = self;
        let held = held.into_iter().chain(std::iter::repeat(0));
        let places = files.into_iter().zip(held).flat_map(|(file, held)| {
            let offsets = (held..file.size).step_by(SNAPSHOT_CHUNK_BYTES);
            offsets.map(move |offset| (file.name.clone(), offset))
        });
        let mut has_failed = false;
        places.map_while(move |(file, offset)| {
            if has_failed {
                return None;
            }
            let read = source
                .with(|store| store.read_checkpoint(&name, &file, offset, SNAPSHOT_CHUNK_BYTES));
            has_failed = read.is_err();
            Some(read.map(|data| Piece { file, offset, data }))
        })
    }
}

/// A snapshot on this node's disk that other nodes may get.
#[derive(Clone)]
pub(super) struct Held {
    pub(super) meta: SnapshotMeta,
    checkpoint: Checkpoint,
}

impl Held {
    pub(super) fn new(meta: SnapshotMeta, checkpoint: Checkpoint) -> Self {
        Self { meta, checkpoint }
    }

    fn of(slot: &StoreSlot, checkpoint: Checkpoint) -> Result<Self, StoreError> {
        let meta = codec::decode(&checkpoint.meta)
            .map_err(|e| slot.corrupt(&format!("meta of checkpoint {}: {e}", checkpoint.name)))?;
        Ok(Self { meta, checkpoint })
    }

    fn all(slot: &StoreSlot) -> Result<Vec<Self>, StoreError> {
        let checkpoints = slot.with(Store::checkpoints)?;
        checkpoints
            .into_iter()
            .map(|checkpoint| Self::of(slot, checkpoint))
            .collect()
    }

    /// When a node starts, finds its newest snapshot. `applied` is the last applied entry.
    ///
    /// A received snapshot that is ahead of `applied` was never installed, and the log may contradict it. It waits until a
    /// leader offers it again. A snapshot of this node itself can be ahead if a crash took rows that were not synced.
    /// openraft then begins with this snapshot.
    pub(super) fn find(
        slot: &StoreSlot,
        applied: Option<&LogId>,
    ) -> Result<Option<Self>, StoreError> {
        let is_usable = |held: &Self| {
            !held.checkpoint.name.starts_with(RECEIVED) || held.meta.last_log_id.as_ref() <= applied
        };
        let usable = Self::all(slot)?.into_iter().filter(is_usable);
        Ok(usable.max_by_key(|held| held.meta.last_log_id))
    }

    pub(super) fn data(&self, slot: &Arc<StoreSlot>) -> SnapshotData {
        SnapshotData {
            checkpoint: self.checkpoint.clone(),
            source: Arc::clone(slot),
            loaded: None,
        }
    }
}

impl Machine {
    /// Begins a snapshot of the current state, unless there is one already. `None` if the files still contain destroyed
    /// material.
    fn begin_snapshot(&self) -> Option<(SnapshotMeta, Taking)> {
        let state = self.state.read();
        if state.erasures().destroyed() > *self.clean.lock() {
            return None;
        }
        // Locked until the image is taken. Nothing is applied meanwhile, so the log id matches the rows exactly.
        let place = self.place.lock();
        let meta = SnapshotMeta {
            last_log_id: place.applied,
            last_membership: place.membership.clone(),
        };
        let held = self.held.lock();
        let taking = if let Some(existing) = held.as_ref()
            && existing.meta.last_log_id == place.applied
        {
            Taking::There(existing.checkpoint.clone())
        } else {
            let name = own_name(place.applied.as_ref());
            Taking::UnderWay(self.slot.checkpoint(&name, &codec::encode(&meta)))
        };
        Some((meta, taking))
    }

    /// Erases destroyed material and forgotten personal data from the files of the state. The caller holds `taking`.
    async fn erase_destroyed(&self) -> Result<(), StoreError> {
        let (destroyed, forgotten) = {
            let state = self.state.read();
            (state.erasures().destroyed(), state.erasures().forgotten())
        };
        if destroyed <= *self.clean.lock() {
            return Ok(());
        }
        for table in Table::OF_KEYS {
            self.slot.erase(table.name()).await?;
        }
        if forgotten > self.place.lock().forgotten {
            for table in Table::OF_PEOPLE {
                self.slot.erase(table.name()).await?;
            }
            // The next batch of rows saves this.
            self.place.lock().forgotten = forgotten;
        }
        *self.clean.lock() = destroyed;
        Ok(())
    }

    /// See [`StateMachine::erase`](super::StateMachine::erase).
    pub(super) async fn erase(&self, through: LogIndex) -> Result<(), StoreError> {
        // Once this lock is held, an earlier snapshot is complete, and is removed too.
        let _alone = self.taking.lock().await;
        self.erase_destroyed().await?;
        self.give_up_sending(through);
        for held in Held::all(&self.slot)? {
            let applied = held.meta.last_log_id.map_or(0, |id| id.index);
            if applied < through.0 {
                self.slot
                    .with(|store| store.remove_checkpoint(&held.checkpoint.name))?;
            }
        }
        if !self.receives_behind(through) {
            self.slot.with(Store::forget_received)?;
        }
        // Files are removed in the background. `settle` waits for this.
        self.slot.settle().await
    }

    /// Whether all received parts belong to a snapshot that ends at `through` or later. Then they contain no material that was
    /// destroyed up to `through`.
    pub(super) fn receives_behind(&self, through: LogIndex) -> bool {
        self.received.lock().is_some_and(|last| last >= through)
    }

    async fn take_snapshot(
        self: &Arc<Self>,
    ) -> Result<SnapshotOf<Types, SnapshotData>, StoreError> {
        let _alone = self.taking.lock().await;
        self.move_leaves().await?;
        let (meta, taking) = loop {
            // A snapshot must not contain material that was destroyed before it, because the receiver may have erased this
            // material.
            self.erase_destroyed().await?;
            // Moves rows into table files first, so that less is copied while applying is blocked.
            self.slot.settle().await?;
            if let Some(begun) = self.begin_snapshot() {
                break begun;
            }
        };
        let checkpoint = match taking {
            Taking::There(checkpoint) => checkpoint,
            Taking::UnderWay(taken) => taken.await.unwrap_or_else(|_| Err(self.slot.closed()))?,
        };
        self.finish_snapshot(meta, checkpoint)
    }

    /// Makes a complete snapshot available, and removes old ones.
    fn finish_snapshot(
        self: &Arc<Self>,
        meta: SnapshotMeta,
        checkpoint: Checkpoint,
    ) -> Result<SnapshotOf<Types, SnapshotData>, StoreError> {
        let built = Held { meta, checkpoint };
        let snapshot = Snapshot {
            meta: built.meta.clone(),
            snapshot: built.data(&self.slot),
        };
        let applied = self.place.lock().applied;
        *self.held.lock() = Some(built);
        self.prune(applied.as_ref())?;
        Ok(snapshot)
    }

    /// Replaces the state with that of a snapshot. Readers see the old state until the new one is ready.
    pub(super) async fn install(
        &self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> Result<(), StoreError> {
        let _alone = self.taking.lock().await;
        block_in_place(|| self.install_now(meta, data)).inspect_err(|error| self.slot.note(error))
    }

    fn install_now(&self, meta: &SnapshotMeta, mut data: SnapshotData) -> Result<(), StoreError> {
        let loaded = data.loaded.take();
        let checkpoint = if Arc::ptr_eq(&data.source, &self.slot) {
            data.checkpoint
        } else {
            self.copy(meta, data)?
        };
        let Loaded { state, place } = match loaded {
            Some(loaded) => *loaded,
            None => self.load(&checkpoint.name, meta.last_log_id)?.0,
        };
        *self.open_tile.lock() = None;
        self.slot.with(|store| store.install(&checkpoint.name))?;
        {
            let mut current = self.state.write();
            *self.place.lock() = place;
            *current = state;
            self.publish(&current);
            // These digests are of the earlier state.
            self.digests.send_modify(BTreeMap::clear);
            self.standing.send_modify(Standing::begin_anew);
            *self.clean.lock() = Revision(0);
            *self.held.lock() = Some(Held::new(meta.clone(), checkpoint));
            let index = LogIndex(meta.last_log_id.map_or(0, |id| id.index));
            self.applied.send_replace(index);
        }
        self.prune(meta.last_log_id.as_ref())
    }

    /// Reads a checkpoint, which must end with `last`.
    fn load(&self, name: &str, last: Option<LogId>) -> Result<(Loaded, Box<dyn Rows>), StoreError> {
        let rows = self
            .slot
            .with_foreign(|store| store.open_checkpoint(name))?;
        let place = rows::load_place(&*rows)?;
        if place.applied != last {
            let found = own_name(place.applied.as_ref());
            return Err(corrupt(&format!("checkpoint {name} holds rows of {found}")));
        }
        let state = rows::load_state(&*rows, self.newest).map_err(|error| match error {
            RaftError::Storage(error) => error,
            // The snapshot may be forged, so it does not stop this node.
            error @ (RaftError::TooOld(_)
            | RaftError::CorruptState(_)
            | RaftError::OtherFormat { .. }
            | RaftError::NotFormatted { .. }
            | RaftError::AlreadyFormatted { .. }
            | RaftError::Foreign { .. }
            | RaftError::Config { .. }
            | RaftError::Stopped { .. }) => corrupt(&format!("checkpoint {name}: {error}")),
        })?;
        Ok((Loaded { state, place }, rows))
    }

    /// See [`StateMachine::examine`](super::StateMachine::examine).
    pub(super) fn examine(
        &self,
        name: &str,
        meta: &SnapshotMeta,
        clocks: Clocks,
    ) -> Result<Loaded, StoreError> {
        let (loaded, rows) = self.load(name, meta.last_log_id)?;
        // Only a later entry can have changed the members.
        let known = self.place.lock().membership.clone();
        let members = &loaded.place.membership;
        let are_ours = known == *members
            || (known.log_id() < members.log_id() && is_possible(members.membership()));
        if !are_ours || *members != meta.last_membership {
            return Err(corrupt(&format!("checkpoint {name} names other members")));
        }
        let undone = {
            let ours = self.state.read();
            let applied = Revision(self.applied.borrow().0);
            ours.undone_by(&loaded.state, applied)
                .or_else(|| ours.skips_period(&loaded.state, (applied, clocks), self.verify))
        };
        if let Some(why) = undone {
            return Err(corrupt(&format!(
                "checkpoint {name} undoes what this node has applied: {why}"
            )));
        }
        let (ours, theirs) = (self.state.read().audit().clone(), loaded.state.audit());
        if ours.is_extended_by(theirs, |subtree| root_of(self, &*rows, subtree))? {
            self.check_replaced(&*rows, &loaded.state)?;
            return Ok(loaded);
        }
        Err(corrupt(&format!(
            "the audit log of checkpoint {name}, {} records, does not begin with the {} records of this node",
            theirs.size(),
            ours.size()
        )))
    }

    /// Copies a checkpoint of another database into this one.
    fn copy(&self, meta: &SnapshotMeta, data: SnapshotData) -> Result<Checkpoint, StoreError> {
        let name = meta
            .last_log_id
            .as_ref()
            .map_or_else(|| own_name(None), received_name);
        let checkpoint = Checkpoint {
            name,
            ..data.checkpoint.clone()
        };
        let mut receiver = self.slot.with(|store| store.receive(checkpoint.clone()))?;
        for piece in data.pieces(receiver.held()) {
            let Piece { file, offset, data } = piece?;
            receiver.write(&file, offset, &data)?;
        }
        receiver.finish()?;
        Ok(checkpoint)
    }

    /// Removes all snapshots except the newest ones and the one that is being sent. A snapshot that is ahead of the state
    /// is about to be installed, and stays.
    fn prune(&self, applied: Option<&LogId>) -> Result<(), StoreError> {
        let sent = self.sending().map(|held| held.checkpoint.name);
        let mut old = Held::all(&self.slot)?;
        old.retain(|held| {
            held.meta.last_log_id.as_ref() <= applied
                && Some(&held.checkpoint.name) != sent.as_ref()
        });
        old.sort_by_key(|held| std::cmp::Reverse(held.meta.last_log_id));
        for held in old.into_iter().skip(SNAPSHOTS_KEPT) {
            self.slot
                .with(|store| store.remove_checkpoint(&held.checkpoint.name))?;
        }
        // A node that has caught up in another way no longer needs the received parts.
        match self.arriving.try_lock() {
            Ok(_nothing_arrives) => self.slot.with(Store::forget_received),
            Err(_) => Ok(()),
        }
    }
}

enum Taking {
    There(Checkpoint),
    UnderWay(Awaited<Checkpoint>),
}

pub(crate) struct SnapshotBuilder(pub(super) Arc<Machine>);

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, SnapshotData>> {
        leave().await;
        let taken = self.0.take_snapshot().await;
        taken
            .inspect_err(|error| self.0.slot.note(error))
            .map_err(io::Error::other)
    }
}
