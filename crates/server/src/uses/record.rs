//! Commits the records of a use: one for the items that succeeded, and one for those that were refused.

use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::DECISIONS_MAX;
use crate::pipeline::{Judged, Refused};
use conclave_core::{KeyName, UseRecord, UseRefusal, UsedKey, Verdict};
use conclave_raft::Replica;

/// How many items the audit log records as done, and how many as refused.
pub(super) struct Tally {
    done: usize,
    /// Without invalid input, which is not recorded.
    refused: usize,
    /// Why the first of them was refused; `None` if there is nothing to record.
    refusal: Option<UseRefusal>,
}

impl Tally {
    pub(super) fn of<T>(results: &[Result<T, ServiceError>]) -> Self {
        let errors = results.iter().filter_map(|it| it.as_ref().err());
        let mut refusals = errors.filter_map(ServiceError::use_refusal);
        Self {
            done: results.iter().filter(|it| it.is_ok()).count(),
            refused: refusals.clone().count(),
            refusal: refusals.next(),
        }
    }
}

pub(super) fn count(items: usize) -> u32 {
    u32::try_from(items).unwrap_or(u32::MAX)
}

impl NodeContext {
    /// Whether the audit log has the items. False if the use must be decided again.
    pub(super) async fn record_use(
        &self,
        caller: &Caller,
        replica: &Replica,
        mut record: Box<UseRecord>,
        tally: Tally,
    ) -> Result<bool, ServiceError> {
        let refused = tally.refusal.map(|refusal| {
            Box::new(UseRecord {
                count: count(tally.refused),
                refusal: Some(refusal),
                ..(*record).clone()
            })
        });
        if tally.done == 0 {
            return match refused {
                Some(refused) => Box::pin(self.record_refusal(caller, replica, refused)).await,
                // Invalid input and failures of the node (sealed, HSM) have no record.
                None => Ok(true),
            };
        }
        record.count = count(tally.done);
        let verdict = self
            .pipeline
            .record(record, caller.place(), caller.deadline);
        if verdict.await? == Verdict::Retry {
            self.catch_up(replica, caller.deadline).await?;
            return Ok(false);
        }
        if let Some(refused) = refused {
            let recorded = Box::pin(self.record_others(caller, &refused)).await;
            // The audit log already has the items that succeeded.
            recorded.map_err(ServiceError::after_commit)?;
        }
        Ok(true)
    }

    /// Records the refused items of a batch after those that succeeded.
    async fn record_others(&self, caller: &Caller, others: &UseRecord) -> Result<(), ServiceError> {
        for _ in 0..DECISIONS_MAX {
            self.regain_slot(caller)?;
            let replica = self.replica.get()?;
            let record = replica.with_state(|state| {
                // The alias may have moved since the first record.
                let leads_to = |alias: &KeyName, name: &KeyName| {
                    let named = state.keys().named(alias);
                    named.is_some_and(|(key, _)| key.info.name == *name)
                };
                let current = |key: &UsedKey, version| UsedKey {
                    alias: key.alias.clone().filter(|it| leads_to(it, &key.name)),
                    ..state.refused_key(&key.name, version)
                };
                UseRecord {
                    key: others.key.as_ref().map(|key| current(key, key.version)),
                    // These items were not re-encrypted: the record has no destination version and no new AAD.
                    destination: others.destination.as_ref().map(|key| current(key, None)),
                    aad_replaced: false,
                    holds: None,
                    ..others.clone()
                }
            });
            if self
                .record_refusal(caller, &replica, Box::new(record))
                .await?
            {
                return Ok(());
            }
        }
        Err(ServiceError::Contended)
    }

    /// Returns false, after this node has caught up, if the decision was not made on the current state.
    async fn record_refusal(
        &self,
        caller: &Caller,
        replica: &Replica,
        record: Box<UseRecord>,
    ) -> Result<bool, ServiceError> {
        let is_recorded =
            self.refusals.record(caller, Refused::Use(record)).await? == Judged::Right;
        if !is_recorded {
            self.catch_up(replica, caller.deadline).await?;
        }
        Ok(is_recorded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::uses::run::{Results, all_failed, check_common};
    use conclave_crypto::CryptoError;
    use conclave_env::HsmError;

    fn tally(results: Results<()>) -> (usize, usize, Option<UseRefusal>) {
        let items = results.len();
        let tally =
            Tally::of(&check_common(results).unwrap_or_else(|error| all_failed(&error, items)));
        (tally.done, tally.refused, tally.refusal)
    }

    #[test]
    fn each_item_is_counted_once_and_invalid_input_never() {
        let changed = || Err(ServiceError::Ciphertext(CryptoError::DoesNotOpen));
        let invalid = || Err(ServiceError::invalid("digest", "too short"));
        let refusal = Some(UseRefusal::CiphertextInvalid);
        let mixed = vec![Ok(()), invalid(), changed(), Ok(()), changed()];
        assert_eq!(tally(mixed), (2, 2, refusal));
        assert_eq!(tally(vec![invalid(), changed()]), (0, 1, refusal));
        assert_eq!(tally(vec![invalid(), Ok(())]), (1, 0, None));
        assert_eq!(tally(vec![invalid()]), (0, 0, None));
    }

    #[test]
    fn a_fault_of_the_node_fails_all_items_and_is_not_recorded() {
        let results = vec![Ok(()), Err(HsmError::Busy.into())];
        let (done, _, refusal) = tally(results);
        assert_eq!((done, refusal), (0, None));
    }
}
