//! Commit-gated use of one key (docs/adr/0002). The log is taken as given: it is Raft's job.

use super::{Spec, failing};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct GatedUse {
    /// By the revision of each committed change of the key or its rules: whether the key may be used afterwards.
    pub changes: BTreeMap<u64, bool>,
    /// The newest revision that an administrator was told of.
    pub acknowledged: u64,
    pub uses: BTreeMap<usize, Use>,
    has_served_wrongly: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Use {
    /// The revision that was acknowledged when the use began.
    floor: u64,
    is_recorded: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    Change {
        revision: u64,
        allows: bool,
    },
    Acknowledge {
        revision: u64,
    },
    Begin {
        id: usize,
    },
    /// The log accepts a use. Its node has decided on the state at `revision`, which can be any earlier one.
    Record {
        id: usize,
        revision: u64,
    },
    /// The caller gets the result.
    Release {
        id: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    AcknowledgeAfterCommit,
    ObeyTheState,
    CompareRevisions,
    ReleaseAfterRecord,
}

impl Spec for GatedUse {
    type Event = Event;
    type Rule = Rule;

    const PROMISE: &'static str = "no use succeeds that begins after an acknowledged revocation";

    fn broken_by(&self, event: &Event) -> Vec<Rule> {
        match *event {
            Event::Change { .. } | Event::Begin { .. } => Vec::new(),
            Event::Acknowledge { revision } => failing([(
                Rule::AcknowledgeAfterCommit,
                self.changes.contains_key(&revision),
            )]),
            Event::Record { revision, .. } => failing([
                (
                    Rule::CompareRevisions,
                    self.changes.keys().next_back() == Some(&revision),
                ),
                (
                    Rule::ObeyTheState,
                    self.changes.get(&revision) == Some(&true),
                ),
            ]),
            Event::Release { id } => failing([(
                Rule::ReleaseAfterRecord,
                self.uses.get(&id).is_some_and(|it| it.is_recorded),
            )]),
        }
    }

    fn apply(&mut self, event: &Event) {
        match *event {
            Event::Change { revision, allows } => _ = self.changes.insert(revision, allows),
            Event::Acknowledge { revision } => self.acknowledged = self.acknowledged.max(revision),
            Event::Begin { id } => self.uses.entry(id).or_default().floor = self.acknowledged,
            Event::Record { id, .. } => self.uses.entry(id).or_default().is_recorded = true,
            Event::Release { id } => {
                let floor = self.uses.remove(&id).unwrap_or_default().floor;
                self.has_served_wrongly |= !self.changes.range(floor..).any(|(_, allows)| *allows);
            }
        }
    }

    fn keeps_promise(&self) -> bool {
        !self.has_served_wrongly
    }
}
