//! Commits the records of uses. Each use has one for the items that succeeded, and one for those that were refused.

use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{DECISIONS_MAX, REFUSALS_ALONE_MAX};
use crate::pipeline::{Judged, Refused};
use conclave_core::{EncryptionContext, KeyName, UseRecord, UseRefusal, UsedKey, Verdict};
use conclave_keystore::Computed;
use conclave_raft::Replica;
use futures::future::join_all;

/// How many items the audit log records as done, and how many as refused.
pub(super) struct Tally {
    done: usize,
    /// Without invalid input, which is not recorded.
    refused: usize,
    /// Why the first of them was refused; `None` if there is nothing to record.
    refusal: Option<UseRefusal>,
}

impl Tally {
    pub(super) fn of<T>(results: &Result<Computed<T>, ServiceError>, items: usize) -> Self {
        let (results, common) = match results {
            Ok(results) => (results.as_slice(), None),
            Err(error) => (&[][..], error.use_refusal()),
        };
        let errors = results.iter().filter_map(|result| result.as_ref().err());
        let own = errors.filter_map(ServiceError::use_refusal_of);
        let mut refusals = own.chain(common.into_iter().cycle().take(items));
        Self {
            done: results.iter().filter(|it| it.is_ok()).count(),
            refused: refusals.clone().count(),
            refusal: refusals.next(),
        }
    }

    /// Invalid input and failures of the node (sealed, HSM) have no record.
    pub(super) fn has_record(&self) -> bool {
        self.done > 0 || self.refusal.is_some()
    }
}

/// Refused items that get one record.
struct RefusedItems {
    /// Of their uses, among those of the call.
    places: Vec<usize>,
    /// Whether other items of the use have succeeded.
    follows: bool,
    record: Box<UseRecord>,
}

/// Joins refusals that differ only in their contexts, if the key is missing, or if they are too many for a record each. Otherwise one
/// page of rows would use up the caller's refusals of a second, and wait for its end.
fn join_alike(refused: &mut Vec<RefusedItems>) {
    let are_many = refused.len() > REFUSALS_ALONE_MAX;
    let rest = |it: &UseRecord| UseRecord {
        context: EncryptionContext::default(),
        destination_context: EncryptionContext::default(),
        count: 0,
        ..it.clone()
    };
    let key = |it: &RefusedItems| {
        it.record
            .key
            .as_ref()
            .map(|it| (it.name.clone(), it.version))
    };
    refused.sort_by_cached_key(|it| (key(it), it.record.refusal, it.follows));
    refused.dedup_by(|next, first| {
        let joins = (are_many || next.record.refusal == Some(UseRefusal::KeyNotFound))
            && next.follows == first.follows
            && rest(&next.record) == rest(&first.record);
        if joins {
            first.places.append(&mut next.places);
            first.record.count = first.record.count.saturating_add(next.record.count);
        }
        joins
    });
    refused.sort_by_key(|it| it.places[0]);
}

pub(super) fn count(items: usize) -> u32 {
    u32::try_from(items).unwrap_or(u32::MAX)
}

impl NodeContext {
    /// For each use: whether the audit log has its items. False if the use must be decided again.
    pub(super) async fn record_uses(
        &self,
        caller: &Caller,
        replica: &Replica,
        uses: Vec<(UseRecord, Tally)>,
    ) -> Vec<Result<bool, ServiceError>> {
        let mut are_recorded = vec![Ok(true); uses.len()];
        let (mut done, mut places, mut refused) = (Vec::new(), Vec::new(), Vec::new());
        for (place, (mut record, tally)) in uses.into_iter().enumerate() {
            if tally.refusal.is_some() {
                let others = Box::new(UseRecord {
                    count: count(tally.refused),
                    refusal: tally.refusal,
                    ..record.clone()
                });
                refused.push(RefusedItems {
                    places: vec![place],
                    follows: tally.done > 0,
                    record: others,
                });
            }
            if tally.done > 0 {
                record.count = count(tally.done);
                done.push(record);
                places.push(place);
            }
        }
        // A page with erased people must not wait for the end of a second. The quotas of its other rows bound these records.
        let mut room = done.len() * REFUSALS_ALONE_MAX;
        let is_stopped = |it: &mut RefusedItems| {
            let goes = room > 0 && !it.follows && it.record.refusal == Some(UseRefusal::KeyState);
            room -= usize::from(goes);
            goes
        };
        let mut stopped: Vec<_> = refused.extract_if(.., is_stopped).collect();
        join_alike(&mut stopped);
        done.extend(stopped.iter().map(|it| (*it.record).clone()));
        if let Some(group) = &caller.group {
            group.await_others().await;
        }
        let verdicts = self.pipeline.record(done, caller.place(), caller.deadline);
        let (verdicts, mut if_outdated) = (verdicts.await, Ok(false));
        if verdicts.iter().flatten().any(|it| *it == Verdict::Retry) {
            let caught_up = self.catch_up(replica, caller.deadline).await;
            if_outdated = caught_up.map(|_| false);
        }
        let places = places.chunks(1).chain(stopped.iter().map(|it| &*it.places));
        for (places, verdict) in places.zip(verdicts) {
            let is_recorded = verdict.and_then(|it| match it {
                Verdict::Recorded(_) => Ok(true),
                Verdict::Retry => if_outdated.clone(),
            });
            for place in places {
                are_recorded[*place].clone_from(&is_recorded);
            }
        }
        refused.retain(|it| matches!(are_recorded[it.places[0]], Ok(true)));
        join_alike(&mut refused);
        let refusals = refused.into_iter().map(|it| async move {
            if !it.follows {
                return (
                    it.places,
                    self.record_refusal(caller, replica, it.record).await,
                );
            }
            let recorded = self.record_others(caller, &it.record).await.map(|()| true);
            // The audit log already has the items that succeeded.
            (it.places, recorded.map_err(ServiceError::after_commit))
        });
        let refusals: Vec<_> = refusals.collect();
        for (places, is_recorded) in join_all(refusals).await {
            for place in places {
                are_recorded[place].clone_from(&is_recorded);
            }
        }
        are_recorded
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
    use crate::uses::run::check_common;
    use conclave_crypto::CryptoError;
    use conclave_env::HsmError;
    use conclave_keystore::KeystoreError;

    fn tally(results: Computed<()>) -> (usize, usize, Option<UseRefusal>) {
        let items = results.len();
        let tally = Tally::of(&check_common(results).map_err(Into::into), items);
        (tally.done, tally.refused, tally.refusal)
    }

    #[test]
    fn each_item_is_counted_once_and_invalid_input_never() {
        let changed = || Err(KeystoreError::Ciphertext(CryptoError::DoesNotOpen));
        let invalid = || Err(KeystoreError::invalid("digest", "too short"));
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
