//! What the nodes must still erase from their disks: destroyed key material, old shares and forgotten personal data. Also the ids that
//! must never get other material.

mod spent;

pub use spent::{RecoveryFields, Spent, SpentIds};

use crate::audit::Note;
use crate::codec::Later;
use crate::entry::Entry;
use crate::ids::{NodeId, Revision, TimeMs};
use crate::limits::FORGETTING_ROUNDS_APART_MS;
use crate::refusal::Refusal;
use crate::rows::{CorruptRow, RowSink, Rows, StoredRow, Table};
use std::collections::BTreeMap;

/// Why key material may be erased. In every other case it stays, even if nobody can use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The waiting period of an acknowledged destruction is over.
    Destruction,
    /// The lender has taken the material back, or its date has come.
    LoanEnd,
    /// In a region: home has destroyed it.
    DestructionAtHome,
    /// In a region: the home that gave the keyring has taken it away, or a new home has shown that it has all of it.
    Unshare,
    /// In a region: an administrator leaves a home that has just answered, and so has the keyring.
    Leaving,
    /// In a region: the custodians have decided so.
    Vote,
    /// A restore repeats one of these from its audit record.
    Replay,
}

impl Cause {
    /// For the audit log.
    pub(crate) fn words(self) -> &'static str {
        match self {
            Self::Destruction | Self::DestructionAtHome => "destroyed",
            Self::LoanEnd => "the loan has ended",
            Self::Unshare => "home has the keys, and does not share them",
            Self::Leaving => "the region leaves a home that has the keys",
            Self::Vote => "the custodians have decided so",
            Self::Replay => "erased before the restore",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Erasures {
    /// The revision at which keys were last destroyed, or a round of forgetting began. Nodes erase up to here.
    pub(crate) destroyed: Revision,
    /// The revision at which personal data was last forgotten.
    pub(crate) forgotten: Revision,
    /// When the last round of forgetting began.
    pub(crate) forgetting: Option<TimeMs>,
    /// Each node has erased everything that was destroyed or forgotten up to this revision.
    erased: BTreeMap<NodeId, Revision>,
    pub spent: SpentIds,
}

impl Erasures {
    /// The node must still erase material that was destroyed up to this revision. `None` if the node has erased
    /// everything.
    pub fn due(&self, node: NodeId) -> Option<Revision> {
        (self.destroyed > self.erased_by(node)).then_some(self.destroyed)
    }

    pub(crate) fn erased_by(&self, node: NodeId) -> Revision {
        self.erased.get(&node).copied().unwrap_or_default()
    }

    /// The revision of the last destruction. 0 if there was none.
    pub fn destroyed(&self) -> Revision {
        self.destroyed
    }

    /// The revision at which personal data was last forgotten. 0 if this never happened.
    pub fn forgotten(&self) -> Revision {
        self.forgotten
    }

    pub fn has_erased(&self, node: NodeId, destroyed: Revision) -> bool {
        self.erased
            .get(&node)
            .is_some_and(|through| *through >= destroyed)
    }

    pub(crate) fn note_erased(
        &mut self,
        rows: &mut Rows,
        node: NodeId,
        through: Revision,
    ) -> Result<(), Refusal> {
        if self.has_erased(node, through) || through == Revision(0) || through > self.destroyed {
            return Err(Refusal::Conflict);
        }
        self.erased.insert(node, through);
        rows.save(Table::Erased, node.0.to_be_bytes(), &(through, Later(())));
        Ok(())
    }

    /// Makes the nodes erase the key material that this entry has removed.
    pub(crate) fn begin(&mut self, entry: Entry, cause: Cause) {
        match cause {
            // Only in the next round. Otherwise one tenant could make the nodes erase all the time.
            Cause::LoanEnd => self.forget(entry, &mut Note::default()),
            Cause::Destruction
            | Cause::DestructionAtHome
            | Cause::Unshare
            | Cause::Leaving
            | Cause::Vote
            | Cause::Replay => {
                self.destroyed = self.destroyed.max(entry.revision);
            }
        }
    }

    /// The nodes erase what this entry has removed in the next round, or with the next destroyed key.
    pub(crate) fn forget(&mut self, entry: Entry, note: &mut Note) {
        self.forgotten = entry.revision;
        self.begin_forgetting(entry);
        note.destruction_revision = entry.revision.0;
    }

    /// A round is also due if the clock was set back. Otherwise, a clock that was once ahead would delay the next round.
    pub(crate) fn is_forgetting_due(&self, clock: TimeMs) -> bool {
        let is_far = |began: TimeMs| began.0.abs_diff(clock.0) >= FORGETTING_ROUNDS_APART_MS;
        self.forgotten > self.destroyed && self.forgetting.is_none_or(is_far)
    }

    /// Makes the nodes erase forgotten personal data, if a round is due.
    pub(crate) fn begin_forgetting(&mut self, entry: Entry) {
        if self.is_forgetting_due(entry.clock) {
            (self.destroyed, self.forgetting) = (entry.revision, Some(entry.clock));
        }
    }

    pub(crate) fn load_row(&mut self, row: StoredRow<'_>) -> Result<(), CorruptRow> {
        if SpentIds::is_row(row.key) {
            return self.spent.load_row(row);
        }
        let [node] = row.numbers()?;
        self.erased.insert(NodeId(node), row.only_field()?);
        Ok(())
    }

    pub(crate) fn each_row(&self, sink: &mut RowSink<'_>) {
        for (node, through) in &self.erased {
            sink.add(Table::Erased, &node.0.to_be_bytes(), &(through, Later(())));
        }
        self.spent.each_row(sink);
    }

    pub(crate) fn check_rows(&self) -> Result<(), CorruptRow> {
        if self
            .erased
            .values()
            .any(|through| *through > self.destroyed)
        {
            return Err(CorruptRow::new(
                Table::Erased,
                &[],
                "more is erased than was destroyed",
            ));
        }
        Ok(())
    }
}
