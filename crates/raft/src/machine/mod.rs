//! The replicated state and its snapshots, kept in a [`Store`](conclave_env::Store).

mod apply;
mod archive;
mod export;
pub(crate) mod format;
mod history;
mod keyrings;
mod open_tile;
mod proof;
mod restore;
mod rows;
mod runs;
mod segments;
mod sending;
mod snapshot;
mod tombstones;

use crate::slot::StoreSlot;
use crate::standing::Standing;
use crate::types::Types;
use conclave_core::audit::{Hash, Subtree};
use conclave_core::members::Members;
use conclave_core::{Level, LogIndex, NodeId, Revision, State, Table, Verify};
use conclave_env::{Archive, Database, StoreError};
use open_tile::OpenTile;
use parking_lot::{Mutex, RwLock};
use rows::Position;
use sending::Sending;
use snapshot::Held;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use tokio::sync::watch;

pub use export::Export;
pub use keyrings::KeyringLeaves;
pub use restore::{Restoring, export_survivor};
pub(crate) use rows::check_level;
pub use runs::{Run, decode_run, encode_run};
pub(crate) use segments::Tile;
#[cfg(test)]
pub(crate) use snapshot::Piece;
pub(crate) use snapshot::{Loaded, SnapshotData, received_name};

pub(crate) type Raft = openraft::Raft<Types, StateMachine>;

/// The replicated state of this node. Clones share it.
#[derive(Clone)]
pub(crate) struct StateMachine(Arc<Machine>);

/// The part that the clones share. Take locks in the order of the fields.
struct Machine {
    /// The highest level that this node supports.
    newest: Level,
    verify: Verify,
    slot: Arc<StoreSlot>,
    /// Held while an entry is applied. `None` until it is read from the rows, and while a snapshot arrives.
    open_tile: Mutex<Option<OpenTile>>,
    state: RwLock<State>,
    /// Whether the state has a protection period.
    is_protected: AtomicBool,
    /// The number of the state's level.
    level: AtomicU32,
    /// How many tiles had moved when the files of [`Table::Audit`] were last rewritten.
    cleared_tiles: AtomicU64,
    /// The keyrings in the newest tiles, until the index has them.
    unindexed: Mutex<BTreeMap<u64, BTreeSet<String>>>,
    place: Mutex<Position>,
    /// The newest snapshot that other nodes may get.
    held: Mutex<Option<Held>>,
    sending: Mutex<Option<Sending>>,
    /// Followers that got a snapshot and may still need the log after it.
    sent_to: Mutex<BTreeSet<NodeId>>,
    /// Entries before this one are kept for no follower.
    kept: AtomicU64,
    applied: watch::Sender<LogIndex>,
    /// A copy from the state, so that messages of other nodes do not wait while entries are applied.
    members: watch::Sender<Arc<Members>>,
    /// Digests of the state at the last places where nodes compared their states.
    digests: watch::Sender<BTreeMap<LogIndex, Hash>>,
    /// Whether the state that was loaded last is the same as the cluster's.
    standing: watch::Sender<Standing>,
    /// The files of the state contain nothing that was destroyed or forgotten up to here. This is not stored, so a node erases
    /// again after a start.
    clean: Mutex<Revision>,
    /// Held while a snapshot is taken or installed.
    taking: tokio::sync::Mutex<()>,
    /// Held while the index of keyrings is read or extended.
    keyring_index: RwLock<()>,
    /// Held while an arriving snapshot is on the disk but not installed.
    arriving: tokio::sync::Mutex<()>,
    /// The last entry of the snapshot that has partly arrived. `None` if this is unknown, because the parts arrived before a
    /// restart.
    received: Mutex<Option<LogIndex>>,
    /// Pages and proofs read the same tile many times.
    last_tile: Last<(Subtree, Hash), Run>,
    /// The roots of an archived segment's tiles, by the root of the segment.
    last_roots: Last<Hash, Vec<Hash>>,
    archive: Option<Arc<dyn Archive>>,
    /// The segment after the last one that this node has found in the archive since it started.
    checked: AtomicU64,
    /// How many segments were archived when this node last dropped its copies. 0 after a start.
    followed: AtomicU64,
    damaged_segment: watch::Sender<u64>,
}

type Last<K, V> = Mutex<Option<(K, Arc<V>)>>;

pub(crate) const STATE: Database = Database {
    name: "state",
    tables: Table::NAMES,
};

fn corrupt(detail: &impl ToString) -> StoreError {
    StoreError::Corrupt {
        path: STATE.name.to_owned(),
        detail: detail.to_string(),
    }
}
