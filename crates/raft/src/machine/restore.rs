//! Reads the data directory of a surviving node. Writes the data directory for the first node of a new incarnation.

use super::export::{Export, pieces_of};
use super::rows::{self, Position};
use super::segments::{begin_at, move_tiles};
use super::{STATE, StateMachine};
use crate::codec;
use crate::error::RaftError;
use crate::fault::Fault;
use crate::identity::{self, Identity};
use crate::log::content::{LogContent, log_entry};
use crate::log::notes::SEATED;
use crate::log::{COMMITTED_ROW, ENTRIES, LOG, META, PURGED_ROW, VOTE_ROW, notes, read_meta};
use crate::slot::{JournalSlot, StoreSlot};
use crate::types::{LogId, RaftMembership, StoredMembership, Vote};
use conclave_core::audit::SEGMENT_LEVEL;
use conclave_core::{Command, Level, LogIndex, RowChange, State, Table, Verify};
use conclave_env::{Batch, Storage};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Exports a node that does not run. The node does not know whether the last entries of its
/// log were committed. Unless `only_committed` is set, they count, because the cluster may have acknowledged them.
pub fn export_survivor(
    storage: &dyn Storage,
    newest: Level,
    verify: Verify,
    only_committed: bool,
) -> Result<Export, RaftError> {
    crate::check_format(storage, newest)?;
    let log = JournalSlot::open(storage, LOG, Fault::none())?;
    log.with(identity::read)?
        .ok_or_else(|| RaftError::NotFormatted {
            location: storage.location(),
        })?;
    let machine = recover(storage, read_meta(&log, PURGED_ROW)?, newest, verify)?;
    let mut applied = machine.0.place.lock().applied;
    let (committed, mut unsure) = (
        read_meta::<Option<LogId>>(&log, COMMITTED_ROW)?.flatten(),
        Vec::new(),
    );
    let mut state = std::mem::take(&mut *machine.0.state.write());
    let (size, mut unwritten) = (state.audit().size(), VecDeque::new());
    while let Some(bytes) =
        log.with(|store| store.read(ENTRIES, &applied.map_or(0, |it| it.index + 1).to_be_bytes()))?
    {
        let entry = log_entry(&bytes).map_err(|error| log.corrupt(&error))?;
        let id = Some(LogId::new(
            Vote::new(entry.leader.0, entry.leader.1.0).leader_id,
            entry.index.0,
        ));
        // A snapshot of a later leader may have overtaken this entry.
        if id < applied || (only_committed && id > committed) {
            break;
        }
        applied = id;
        match entry.content {
            LogContent::Blank => {}
            LogContent::Membership(now) => {
                state.apply_membership(entry.index, entry.leader.1, &now);
            }
            LogContent::Command(it) => drop(state.apply(
                entry.index,
                Command::decode(&it).map_err(|error| log.corrupt(&error))?,
                verify,
            )),
        }
        let changes = state.take_changes();
        let leaves = changes
            .iter()
            .filter(|it| it.table == Table::Audit && id > committed);
        unsure.extend(leaves.filter_map(|it| it.value.clone()));
        let logged = changes
            .into_iter()
            .filter(|it| [Table::Audit, Table::PersonalData, Table::History].contains(&it.table));
        unwritten.extend(logged.filter_map(|it| Some((it.table, vec![(it.key, it.value?)]))));
    }
    // If the archive is lost, too, then this node may have the only copy of some archived segments.
    let archived = state
        .archived()
        .agreed()
        .archived
        .min(size >> SEGMENT_LEVEL);
    let dropped = machine.first_kept_segment(archived);
    let mut export = Export::new(
        machine,
        &state,
        (LogIndex(applied.map_or(0, |it| it.index)), size),
        dropped,
    );
    (export.unwritten, export.unsure) = (unwritten, unsure);
    Ok(export)
}

/// After a power failure, the rows may end before the log begins. Then the node's snapshot replaces them, as at a start.
fn recover(
    storage: &dyn Storage,
    purged: Option<LogId>,
    newest: Level,
    verify: Verify,
) -> Result<StateMachine, RaftError> {
    let slot = StoreSlot::open(storage, STATE, Fault::none())?;
    let machine = StateMachine::load(Arc::clone(&slot), newest, verify, None)?;
    machine.check_reaches(purged)?;
    let is_behind = machine.0.place.lock().applied < purged;
    let Some(held) = machine.0.held.lock().clone().filter(|_| is_behind) else {
        return Ok(machine);
    };
    slot.with(|store| store.install(&held.data(&slot).checkpoint.name))?;
    StateMachine::load(slot, newest, verify, None)
}

/// An empty data directory that is being filled. No node starts on it before [`Restoring::finish`].
pub struct Restoring<'a> {
    storage: &'a dyn Storage,
    slot: Arc<StoreSlot>,
    records: u64,
}

impl<'a> Restoring<'a> {
    pub fn begin(storage: &'a dyn Storage) -> Result<Self, RaftError> {
        if let Some(Identity { cluster, node }) = identity::identity(storage)? {
            return Err(RaftError::AlreadyFormatted {
                location: storage.location(),
                node,
                cluster,
            });
        }
        Ok(Self {
            storage,
            slot: StoreSlot::open(storage, STATE, Fault::none())?,
            records: 0,
        })
    }

    /// Writes only the audit log and its indexes. The other rows may have material that a later record destroys.
    pub fn write(&mut self, mut changes: Vec<RowChange>) -> Result<(), RaftError> {
        changes.retain(|it| Table::ON_DISK_ONLY.contains(&it.table));
        let leaves = || changes.iter().filter(|it| it.table == Table::Audit);
        if let Some(first) = leaves().next().filter(|_| self.records == 0) {
            // The records before the first leaf are in the archive.
            self.records = first
                .key
                .as_slice()
                .try_into()
                .map_or(0, u64::from_be_bytes);
            begin_at(&self.slot, self.records)?;
        }
        self.records += leaves().count() as u64;
        self.put(changes, &Position::default())?;
        Ok(move_tiles(
            &self.slot,
            self.records >> SEGMENT_LEVEL << SEGMENT_LEVEL,
        )?)
    }

    /// Makes this the directory of `node`, a member of `state`. The log begins after `index`, as if the node had installed a
    /// snapshot. The changes of `state` must be written already.
    pub async fn finish(
        self,
        state: &State,
        index: LogIndex,
        Identity { cluster, node }: Identity,
    ) -> Result<(), RaftError> {
        let seats = state.members().seats().iter();
        let members: BTreeMap<_, _> = seats
            .filter(|(_, seat)| seat.has_joined())
            .map(|(id, seat)| (id.0, seat.member.clone()))
            .collect();
        // All members must have the same id for this entry.
        let first = members.keys().next().expect("the state has a member");
        let vote = Vote::new(1, *first);
        let last = LogId::new(vote.leader_id, index.0);
        let members = RaftMembership::from(members);
        let place = Position {
            applied: Some(last),
            membership: StoredMembership::new(Some(last), members),
            ..Position::default()
        };
        for (table, rows) in pieces_of(state) {
            self.put(
                rows.into_iter()
                    .map(|(key, value)| RowChange {
                        table,
                        key,
                        value: Some(value),
                    })
                    .collect(),
                &place,
            )?;
        }
        self.slot.sync().await?;

        let mut batch = Batch::new();
        batch.put(META, VOTE_ROW, codec::encode(&vote));
        batch.put(META, PURGED_ROW, codec::encode(&last));
        batch.put(META, notes::row(SEATED), codec::encode(&""));
        let log = JournalSlot::open(self.storage, LOG, Fault::none())?;
        log.with(|store| store.write(batch))?;
        log.sync().await?;
        log.close();
        identity::format(self.storage, cluster, node).await
    }

    fn put(&self, changes: Vec<RowChange>, place: &Position) -> Result<(), RaftError> {
        let batch = rows::batch(&*self.slot, rows::in_runs(changes), place)?;
        Ok(self.slot.with(|store| store.write(batch))?)
    }
}
