//! Gives callers the same answers for a tombstone as for a destroyed key in memory (docs/adr/0078).

use super::NodeContext;
use crate::callers::Caller;
use crate::error::ServiceError;
use conclave_core::keys::tombstones;
use conclave_core::{Change, Denial, Feature, Key, KeyState, State, UseRecord};
use conclave_raft::Replica;

impl NodeContext {
    /// The tombstone of the destroyed key that a change names, for `apply`. Empty if there is none.
    pub(super) async fn tombstone_for(
        &self,
        caller: &Caller,
        change: &Change,
    ) -> Result<Vec<u8>, ServiceError> {
        let Some(replica) = self.replica.any() else {
            return Ok(Vec::new());
        };
        for name in change.key_names() {
            // If this node lags, the others may have destroyed and evicted the key already.
            let may_be_gone = |state: &State| {
                let key = state.keys().get(name);
                state.has(Feature::Tombstones)
                    && key.is_some_and(|key| key.info.state == KeyState::DestroyScheduled)
            };
            if replica.with_state(may_be_gone) {
                Box::pin(self.catch_up(&replica, caller.deadline)).await?;
            }
            // A key in memory may be evicted before `apply` sees the change.
            let held = replica.with_state(|state| {
                let key = state.keys().get(name)?;
                let may_go = state.has(Feature::Tombstones) && tombstones::fits(key);
                Some(may_go.then(|| tombstones::encode(key)))
            });
            if let Some(Some(tombstone)) = held {
                return Ok(tombstone);
            }
            if held.is_none() && replica.tombstone_like(name)?.is_some() {
                // The name may have been released through another node.
                Box::pin(self.catch_up(&replica, caller.deadline)).await?;
                let key = replica.tombstone_like(name)?;
                return Ok(key.as_ref().map_or_default(tombstones::encode));
            }
        }
        Ok(Vec::new())
    }
}

/// The error of a use, or else that of its key's tombstone. The record then names this key.
pub(crate) fn refusal_of_use(
    replica: &Replica,
    caller: &Caller,
    record: &mut UseRecord,
    error: ServiceError,
) -> ServiceError {
    let key = match tombstone_of(replica, record, &error) {
        Ok(Some(key)) => key,
        Ok(None) => return error,
        Err(fault) => return fault,
    };
    replica.with_state(|state| {
        if record.key.is_none() {
            record.key = Some(state.refused_key(&key.info.name, None));
        }
        state.refuse_use_of(&key, caller.call(state), record).into()
    })
}

fn tombstone_of(
    replica: &Replica,
    record: &UseRecord,
    error: &ServiceError,
) -> Result<Option<Key>, ServiceError> {
    if let ServiceError::UnknownKeyId(id) = error {
        return Ok(replica.tombstone(*id)?);
    }
    // Without the key, a rule on its labels has not matched.
    let ServiceError::Denied(Denial::KeyNotFound(_) | Denial::Permission { .. }) = error else {
        return Ok(None);
    };
    let last = record.destination.as_ref().or(record.key.as_ref());
    let Some(missing) = last.filter(|it| it.id.is_none()) else {
        return Ok(None);
    };
    let key = replica.tombstone_like(&missing.name)?;
    Ok(key.filter(|it| it.info.name == missing.name))
}
