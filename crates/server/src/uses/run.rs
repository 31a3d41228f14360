//! The one path of all uses: decide, compute, commit the record, and only then release the results (docs/adr/0002). A
//! use of one item is a batch of one.

use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError::{self, UnknownDataKey, UnknownKeyId};
use crate::limits::DECISIONS_MAX;
use crate::material::Unsealed;
use crate::pipeline::{Judged, Refused};
use crate::watch::{Stage, Stopwatch};
use async_trait::async_trait;
use conclave_core::{
    DataKeyUse, EncryptionContext, KeyName, Later, Level, Operation, Refusal, State, UseRecord,
    UseRefusal, UsedKey, Verdict,
};
use conclave_env::Env;
use conclave_raft::Replica;
use std::collections::BTreeMap;
use std::sync::Arc;

/// One result for each item, in order.
pub(crate) type Results<T> = Vec<Result<T, ServiceError>>;

pub(crate) const ONE_EACH: &str = "there is one result for each item";

/// An operation on one item or more.
#[async_trait]
pub(crate) trait Use: Send {
    /// What [`Self::compute`] may use: for most operations a version, [`super::Chosen`].
    type Permit: Send + Sync;
    /// The result for one item.
    type Made: Send;

    fn operation(&self) -> Operation;

    /// The number of items.
    fn count(&self) -> usize {
        1
    }

    /// Decides on this state, and writes into the record which keys and contexts the use is about. Called again if the
    /// state was not current.
    fn decide(
        &self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<Self::Permit, ServiceError>;

    /// Returns one result for each item, or the error of them all.
    async fn compute(
        &mut self,
        env: &Env,
        unsealed: &Unsealed,
        permit: &Self::Permit,
    ) -> Result<Results<Self::Made>, ServiceError>;

    /// The registered data key that [`Self::compute`] made or opened, if the record does not have it yet.
    fn data_key(&mut self) -> Option<DataKeyUse> {
        None
    }
}

/// How many items the audit log records as done, and how many as refused.
struct Tally {
    done: usize,
    /// Without invalid input, which is not recorded.
    refused: usize,
    /// Why the first of them was refused; `None` if there is nothing to record.
    refusal: Option<UseRefusal>,
}

impl Tally {
    fn of<T>(results: &Result<Results<T>, ServiceError>, items: usize) -> Self {
        let results = match results {
            Ok(results) => results,
            Err(error) => {
                return Self {
                    done: 0,
                    refused: items,
                    refusal: error.use_refusal(),
                };
            }
        };
        let errors = results.iter().filter_map(|it| it.as_ref().err());
        let mut refusals = errors.filter_map(ServiceError::use_refusal);
        Self {
            done: results.iter().filter(|it| it.is_ok()).count(),
            refused: refusals.clone().count(),
            refusal: refusals.next(),
        }
    }
}

/// Whether an error is the fault of one item, so that the others may succeed.
fn is_of_item(error: &ServiceError) -> bool {
    matches!(
        error,
        ServiceError::Ciphertext(_)
            | ServiceError::MacInvalid { .. }
            | ServiceError::SignatureInvalid { .. }
            | ServiceError::Invalid { .. }
    )
}

/// Fails as a whole if an error is not the fault of one item.
pub(super) fn check_common<T>(results: Results<T>) -> Result<Results<T>, ServiceError> {
    let mut errors = results.iter().filter_map(|it| it.as_ref().err());
    match errors.find(|error| !is_of_item(error)) {
        Some(error) => Err(error.clone()),
        None => Ok(results),
    }
}

/// In a box, because it moves through several futures and a queue.
fn blank_record(caller: &Caller, operation: Operation) -> Box<UseRecord> {
    Box::new(UseRecord {
        request: caller.request,
        attempt: caller.attempt,
        principal: caller.principal.clone(),
        authentication: caller.authentication,
        source: caller.source.clone(),
        operation,
        key: None,
        destination: None,
        data_key: None,
        context: EncryptionContext::default(),
        destination_context: EncryptionContext::default(),
        aad_replaced: false,
        count: 0,
        refusal: None,
        exported_to: None,
        holds: None,
        later: Later::default(),
    })
}

fn count(items: usize) -> u32 {
    u32::try_from(items).unwrap_or(u32::MAX)
}

/// The record of a decision, and the permit or the refusal.
type Decision<P> = (Box<UseRecord>, Result<P, ServiceError>);

impl NodeContext {
    /// Runs the valid items of a call. Items of the same group become one use. `answer` turns a result into the answer for
    /// the caller.
    pub(crate) async fn run_items<G: Ord, T, U: Use, A>(
        &self,
        caller: &Caller,
        items: Results<(G, T)>,
        to_use: impl Fn(G, Vec<T>) -> U,
        answer: impl Fn(U::Made, &U::Permit) -> A,
    ) -> Results<A> {
        let mut groups: BTreeMap<G, (Vec<usize>, Vec<T>)> = BTreeMap::new();
        let mut answers = Vec::with_capacity(items.len());
        for (place, item) in items.into_iter().enumerate() {
            match item {
                Ok((group, item)) => {
                    let (places, items) = groups.entry(group).or_default();
                    places.push(place);
                    items.push(item);
                }
                Err(error) => answers.push((place, Err(error))),
            }
        }
        for (group, (places, items)) in groups {
            let done = self.run_use(caller, to_use(group, items), &answer).await;
            answers.extend(places.into_iter().zip(done));
        }
        answers.sort_by_key(|(place, _)| *place);
        answers.into_iter().map(|(_, answer)| answer).collect()
    }

    /// Runs a use of one item.
    pub(crate) async fn run_one<U: Use, A>(
        &self,
        caller: &Caller,
        it: U,
        answer: impl Fn(U::Made, &U::Permit) -> A,
    ) -> Result<A, ServiceError> {
        let mut answers = self.run_use(caller, it, answer).await;
        answers.pop().expect(ONE_EACH)
    }

    async fn run_use<U: Use, A>(
        &self,
        caller: &Caller,
        it: U,
        answer: impl Fn(U::Made, &U::Permit) -> A,
    ) -> Results<A> {
        let (count, operation) = (it.count(), it.operation());
        let mut stopwatch = self.watch.begin(caller);
        let answers: Results<A> = match self.commit_use(caller, it, &mut stopwatch).await {
            Ok((results, permit)) => {
                let results = results.into_iter();
                results
                    .map(|made| made.map(|made| answer(made, &permit)))
                    .collect()
            }
            Err(error) => (0..count).map(|_| Err(error.clone())).collect(),
        };
        stopwatch.end_use(
            caller,
            operation,
            answers.iter().map(|it| it.as_ref().err()),
        );
        answers
    }

    /// Decides, computes, and commits the record. `apply` checks that the decision was made on the current state. If so,
    /// the results are released. If not, the use starts again on the new state. Failures of the node (sealed, HSM) are
    /// not recorded.
    ///
    /// Rare steps are boxed. Otherwise their size would be part of the future of every use.
    async fn commit_use<U: Use>(
        &self,
        caller: &Caller,
        mut it: U,
        stopwatch: &mut Stopwatch<'_>,
    ) -> Result<(Results<U::Made>, U::Permit), ServiceError> {
        let mut has_caught_up = false;
        for round in 0..DECISIONS_MAX {
            self.step_in(caller)?;
            let (unsealed, replica) = self.get_ready(it.operation(), caller).await?;
            let (mut record, decided) = self.decide((&unsealed, &replica), caller, &it, round)?;
            stopwatch.note_key(&record);
            stopwatch.lap(Stage::Decide);
            if let Err(
                unknown @ (UnknownKeyId
                | UnknownDataKey(_)
                | ServiceError::Refused(Refusal::DataKey(_))),
            ) = decided
            {
                if has_caught_up {
                    return Err(unknown);
                }
                // This node may lag: it catches up before it says that something exists or does not exist.
                self.catch_up(&replica, caller.deadline).await?;
                has_caught_up = true;
                continue;
            }
            let results = match &decided {
                Ok(permit) => tokio::select! {
                    biased;
                    results = it.compute(&self.env, &unsealed, permit) => results,
                    // Otherwise uses that wait for their turn would go on for a while after the node is sealed.
                    () = unsealed.ended() => continue,
                },
                Err(refused) => Err(refused.clone()),
            };
            let results = results.and_then(check_common);
            record.data_key = it.data_key().map(Box::new).or(record.data_key);
            let tally = Tally::of(&results, it.count());
            stopwatch.lap(Stage::Compute);
            let is_recorded = self.record_all(caller, &replica, record, &tally).await;
            stopwatch.lap(Stage::Commit);
            if is_recorded? {
                return Ok((results?, decided?));
            }
        }
        Err(ServiceError::Contended)
    }

    /// Checks that this node may serve the operation at all.
    pub(super) async fn get_ready(
        &self,
        operation: Operation,
        caller: &Caller,
    ) -> Result<(Arc<Unsealed>, Replica), ServiceError> {
        if operation.since() > Level::FIRST {
            let replica = self.replica.get()?;
            replica.with_state(|state| state.check_level(operation.since()))?;
        }
        let (unsealed, replica) = (self.unsealed()?, self.replica.get()?);
        self.check_state(&replica, caller.deadline).await?;
        Ok((unsealed, replica))
    }

    /// Decides on this node's state. The record says what the decision has read. The outer error is a failure of this node.
    pub(super) fn decide<U: Use>(
        &self,
        (unsealed, replica): (&Unsealed, &Replica),
        caller: &Caller,
        it: &U,
        round: u32,
    ) -> Result<Decision<U::Permit>, ServiceError> {
        let mut record = blank_record(caller, it.operation());
        record.count = count(it.count());
        let decided = replica.with_state(|state| {
            let permit = it.decide(state, caller, &mut record);
            state.note_hours(&mut record);
            let permit = permit?;
            // In later rounds, recorded time is fresh, and this node's clock may be wrong.
            state.check_quotas(&mut record, || {
                if round == 0 {
                    self.env.clock.now()
                } else {
                    state.time()
                }
            })?;
            Ok(permit)
        });
        // After the decision: a state that has the key also has its ceremony.
        self.check_root_key(replica, unsealed)?;
        Ok((record, decided))
    }

    /// Items that succeeded share one record, and items that were refused share another. Returns false if the use must
    /// be decided again.
    async fn record_all(
        &self,
        caller: &Caller,
        replica: &Replica,
        mut record: Box<UseRecord>,
        tally: &Tally,
    ) -> Result<bool, ServiceError> {
        let refused = |mut record: Box<UseRecord>| {
            record.count = count(tally.refused);
            record.refusal = tally.refusal;
            record
        };
        if tally.done == 0 {
            return match tally.refusal {
                Some(_) => self.record(caller, replica, refused(record)).await,
                None => Ok(true),
            };
        }
        let others = tally.refusal.map(|_| refused(record.clone()));
        record.count = count(tally.done);
        if !self.record(caller, replica, record).await? {
            return Ok(false);
        }
        if let Some(others) = others {
            // The audit log already has the items that succeeded.
            let recorded = Box::pin(self.record_others(caller, &others)).await;
            recorded.map_err(ServiceError::after_commit)?;
        }
        Ok(true)
    }

    /// Records the refused items of a batch after those that succeeded.
    async fn record_others(&self, caller: &Caller, others: &UseRecord) -> Result<(), ServiceError> {
        for _ in 0..DECISIONS_MAX {
            self.step_in(caller)?;
            let replica = self.replica.get()?;
            let record = replica.with_state(|state| {
                // The alias may have moved since the first record.
                let leads_to = |alias: &KeyName, name: &KeyName| {
                    let named = state.named(alias);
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
            if self.record(caller, &replica, Box::new(record)).await? {
                return Ok(());
            }
        }
        Err(ServiceError::Contended)
    }

    /// Commits a record. Returns false, after this node has caught up, if the decision was not made on the current
    /// state.
    async fn record(
        &self,
        caller: &Caller,
        replica: &Replica,
        record: Box<UseRecord>,
    ) -> Result<bool, ServiceError> {
        let is_recorded = if record.refusal.is_some() {
            Box::pin(self.refusals.record(caller, Refused::Use(record))).await? == Judged::Right
        } else {
            let (place, deadline) = (caller.place(), caller.deadline);
            let verdict = self.pipeline.record(record, place, deadline).await?;
            matches!(verdict, Verdict::Recorded(_))
        };
        if !is_recorded {
            self.catch_up(replica, caller.deadline).await?;
        }
        Ok(is_recorded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::CryptoError;
    use conclave_env::HsmError;

    fn tally(results: Results<()>) -> (usize, usize, Option<UseRefusal>) {
        let items = results.len();
        let tally = Tally::of(&check_common(results), items);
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
