//! Remembers recent use batches. A node that lost an answer proposes its batch again, and the batch must count only
//! once.

use super::State;
use crate::batch::BatchId;
use crate::codec::Later;
use crate::ids::NodeId;
use crate::limits::{BATCHES_PER_NODE_MAX, RETIRED_INCARNATIONS_MAX};
use crate::uses::Verdict;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AppliedBatch {
    pub(super) digest: [u8; 16],
    pub(super) verdicts: Vec<Verdict>,
    later: Later<()>,
}

/// The processes of a node. Only batches of the current process count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Incarnations {
    pub(super) current: u64,
    /// The oldest first.
    pub(super) retired: Vec<u64>,
    later: Later<()>,
}

/// The latest batches of a node's current process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct BatchMemory {
    pub(super) incarnations: Incarnations,
    pub(super) applied: BTreeMap<BatchId, AppliedBatch>,
}

pub(super) enum Recall<'a> {
    New,
    Known(&'a [Verdict]),
    /// The batch is from a process that has ended, may have been applied and forgotten, or has the id of another batch.
    Refused,
}

impl BatchMemory {
    pub(super) fn recall(&self, id: BatchId, digest: [u8; 16]) -> Recall<'_> {
        if id.incarnation != self.incarnations.current {
            let ended = self.incarnations.retired.contains(&id.incarnation);
            return if ended { Recall::Refused } else { Recall::New };
        }
        match self.applied.get(&id) {
            Some(it) if it.digest == digest => return Recall::Known(&it.verdicts),
            Some(_) => return Recall::Refused,
            None => {}
        }
        // Forgotten batches always have lower numbers than the remembered ones.
        let full = self.applied.len() >= BATCHES_PER_NODE_MAX;
        let oldest = self.applied.first_key_value().map(|(oldest, _)| *oldest);
        if full && oldest.is_some_and(|oldest| id < oldest) {
            Recall::Refused
        } else {
            Recall::New
        }
    }

    /// A node has one process at a time. A batch of a new process ends the earlier process.
    fn change_incarnation(&mut self, next: u64) -> Vec<BatchId> {
        let Incarnations {
            current, retired, ..
        } = &mut self.incarnations;
        retired.push(std::mem::replace(current, next));
        if retired.len() > RETIRED_INCARNATIONS_MAX {
            retired.remove(0);
        }
        std::mem::take(&mut self.applied).into_keys().collect()
    }
}

impl State {
    /// For a removed node, whose batches no longer count.
    pub(super) fn forget_batches(&mut self, node: NodeId) {
        for id in self
            .batches
            .remove(&node)
            .unwrap_or_default()
            .applied
            .into_keys()
        {
            self.remove_batch(node, id);
        }
        self.remove_incarnations(node);
    }

    pub(super) fn remember_batch(
        &mut self,
        node: NodeId,
        id: BatchId,
        digest: [u8; 16],
        verdicts: &[Verdict],
    ) {
        let known = self.batches.contains_key(&node);
        let memory = self.batches.entry(node).or_default();
        let mut forgotten = Vec::new();
        let new_process = !known || memory.incarnations.current != id.incarnation;
        if !known {
            memory.incarnations.current = id.incarnation;
        } else if new_process {
            forgotten = memory.change_incarnation(id.incarnation);
        }
        let verdicts = verdicts.to_vec();
        let batch = AppliedBatch {
            digest,
            verdicts,
            later: Later::default(),
        };
        memory.applied.insert(id, batch.clone());
        if memory.applied.len() > BATCHES_PER_NODE_MAX {
            forgotten.extend(memory.applied.pop_first().map(|(oldest, _)| oldest));
        }
        let incarnations = new_process.then(|| memory.incarnations.clone());
        if let Some(incarnations) = incarnations {
            self.save_incarnations(node, &incarnations);
        }
        self.save_batch(node, id, &batch);
        for id in forgotten {
            self.remove_batch(node, id);
        }
    }
}
