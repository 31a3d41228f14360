//! The job that re-wraps registered data keys. The replicated state shows which data keys are still under an older
//! version, so any node can go on where another one stopped.

use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{
    REWRAP_GRACE, REWRAP_PATIENCE, REWRAP_REST_MIN, REWRAP_UNIT_BYTES, REWRAPS_FAILED_MAX,
    REWRAPS_PER_TURN_MAX, TICK_INTERVAL,
};
use crate::stopping::pause;
use crate::uses::{Chosen, rewrap};
use conclave_core::{Change, DataKey, DataKeyId, DueRewrap, Refusal, Rewrapped};
use conclave_keystore::KeystoreError;
use conclave_raft::{Replica, Role};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Re-wraps data keys, no faster than the configuration allows. Normally the leader does this. If it does not (it may
/// be sealed), another node does it after a while. If two nodes re-wrap the same data keys, only the first result
/// counts.
pub(crate) async fn rewrap_data_keys(
    context: Arc<NodeContext>,
    mut stopping: watch::Receiver<bool>,
) {
    let mut job = Job {
        left: 0,
        since: Instant::now(),
        failed: BTreeSet::new(),
    };
    let mut rest = TICK_INTERVAL;
    while pause(&mut stopping, rest).await {
        rest = job.turn(&context).await;
    }
}

struct Job {
    /// How many data keys were due when this number last changed.
    left: u64,
    since: Instant,
    /// Data keys that do not open. They stay as they are.
    failed: BTreeSet<DataKeyId>,
}

/// Data keys of one version, taken out of the state.
struct Batch {
    from: Chosen,
    to: Chosen,
    data_keys: Vec<(DataKeyId, DataKey)>,
}

impl Batch {
    fn of(due: DueRewrap<'_>, failed: &BTreeSet<DataKeyId>, max: usize) -> Option<Self> {
        let to = due.key.info.primary;
        let data_keys = due.data_keys.into_iter();
        let data_keys = data_keys.filter(|(id, _)| !failed.contains(id));
        let mut taken = 0;
        let data_keys = data_keys.take_while(|(_, it)| {
            let has_room = taken < max;
            taken += weight(it);
            has_room
        });
        let deadline = Instant::now() + REWRAP_PATIENCE;
        Some(Self {
            from: Chosen::of_version(due.key, due.from, deadline)?,
            to: Chosen::of_version(due.key, to, deadline)?,
            data_keys: data_keys.map(|(id, it)| (id, it.clone())).collect(),
        })
    }
}

/// A long data key counts as several, because it takes their room in the log.
fn weight(data_key: &DataKey) -> usize {
    data_key.wrapped.len().div_ceil(REWRAP_UNIT_BYTES)
}

impl Job {
    /// Does a part of the work, and returns how long to rest.
    async fn turn(&mut self, context: &NodeContext) -> Duration {
        let (Ok(replica), Ok(_)) = (context.replica.get(), context.unsealed()) else {
            return TICK_INTERVAL;
        };
        let left = replica.with_state(|state| state.keys().all_rewraps_left());
        if left != self.left {
            (self.left, self.since) = (left, Instant::now());
        }
        if left == 0 {
            self.failed.clear();
            return TICK_INTERVAL;
        }
        let waits = self.since.elapsed() < REWRAP_GRACE;
        if replica.status().role != Role::Leader && waits {
            return TICK_INTERVAL;
        }
        let rate = context.settings().keys.rewraps_per_second();
        let Some(batch) = self.next(&replica, rate) else {
            return TICK_INTERVAL;
        };
        let count: usize = batch.data_keys.iter().map(|(_, it)| weight(it)).sum();
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let (key, from) = (batch.from.name.clone(), batch.from.number);
        if let Err(error) = self.rewrap(context, batch).await {
            tracing::warn!(
                %key,
                %from,
                %error,
                "data keys could not be re-wrapped: the node will try again"
            );
            return TICK_INTERVAL;
        }
        // A turn without work takes no time.
        (Duration::from_secs(1) * count / rate).max(REWRAP_REST_MIN)
    }

    fn next(&self, replica: &Replica, rate: u32) -> Option<Batch> {
        // At most a second's work at a time.
        let max = usize::try_from(rate).unwrap_or(REWRAPS_PER_TURN_MAX);
        let max = max.min(REWRAPS_PER_TURN_MAX);
        replica.with_state(|state| {
            let due = state.keys().due_rewraps(max + self.failed.len());
            let mut batches = due.filter_map(|due| Batch::of(due, &self.failed, max));
            // Skips a version if all its data keys have failed.
            batches.find(|batch| !batch.data_keys.is_empty())
        })
    }

    async fn rewrap(&mut self, context: &NodeContext, batch: Batch) -> Result<(), ServiceError> {
        let unsealed = context.unsealed()?;
        let versions = (&batch.from, &batch.to);
        let mut items = Vec::with_capacity(batch.data_keys.len());
        for (id, data_key) in &batch.data_keys {
            match rewrap(&unsealed, data_key, versions).await {
                Ok(wrapped) => items.push(Rewrapped {
                    id: *id,
                    from: batch.from.number,
                    wrapped,
                }),
                Err(error @ KeystoreError::Tampered { .. }) => self.pass_over(*id, &error),
                Err(error) => return Err(error.into()),
            }
        }
        if items.is_empty() {
            return Ok(());
        }
        let change = Change::RewrapDataKeys {
            name: batch.to.name,
            id: batch.to.id,
            to: batch.to.number,
            items,
        };
        let deadline = Instant::now() + REWRAP_PATIENCE;
        match context.write_as_node(change, deadline).await {
            // Another node was faster, or the key changed.
            Ok(_) | Err(ServiceError::Refused(Refusal::Conflict)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn pass_over(&mut self, id: DataKeyId, error: &KeystoreError) {
        tracing::error!(data_key = %id, %error, "a registered data key cannot be re-wrapped");
        if self.failed.len() < REWRAPS_FAILED_MAX {
            self.failed.insert(id);
        }
    }
}
