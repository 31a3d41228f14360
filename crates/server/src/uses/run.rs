//! The one path of all uses: decide, compute, commit the record, and only then release the results (docs/adr/0002). A
//! use of one item is a batch of one.

use super::record::{Tally, count};
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError::{self, UnknownDataKey, UnknownKeyId};
use crate::limits::DECISIONS_MAX;
use crate::material::Unsealed;
use crate::telemetry::{Stage, Stopwatch};
use async_trait::async_trait;
use conclave_core::{
    DataKeyUse, EncryptionContext, Later, Level, Operation, Refusal, State, UseRecord,
};
use conclave_env::Env;
use conclave_raft::Replica;
use futures::FutureExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;

/// One result for each item, in order.
pub(crate) type Results<T> = Vec<Result<T, ServiceError>>;

pub(crate) const ONE_EACH: &str = "there is one result for each item";
const PERMITTED: &str = "only a permitted use is computed";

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

fn is_about_existence(error: &ServiceError) -> bool {
    matches!(
        error,
        UnknownKeyId | UnknownDataKey(_) | ServiceError::Refused(Refusal::DataKey(_))
    )
}

pub(super) fn all_failed<T>(error: &ServiceError, items: usize) -> Results<T> {
    (0..items).map(|_| Err(error.clone())).collect()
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

/// The record of a decision, and the refusal if it is one.
type Decision = (Box<UseRecord>, Result<(), ServiceError>);

/// A use with its permit and its results, which nobody gets before the record is committed.
struct Withheld<U: Use> {
    work: U,
    permit: Option<U::Permit>,
    results: Results<U::Made>,
}

/// A [`Withheld`] of any type. So the path of all uses compiles once, and cannot read a result.
#[async_trait]
trait AnyUse: Send {
    fn operation(&self) -> Operation;

    /// Forgets the last round, and decides again.
    fn decide(
        &mut self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<(), ServiceError>;

    /// Only after a decision that allows it.
    async fn compute(&mut self, env: &Env, unsealed: &Unsealed) -> Result<(), ServiceError>;

    /// Completes the record, and counts the results. An error becomes the result of each item.
    fn conclude(&mut self, error: Option<ServiceError>, record: &mut UseRecord) -> Tally;
}

#[async_trait]
impl<U: Use> AnyUse for Withheld<U> {
    fn operation(&self) -> Operation {
        self.work.operation()
    }

    fn decide(
        &mut self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<(), ServiceError> {
        (self.permit, self.results) = (None, Vec::new());
        record.count = count(self.work.count());
        self.permit = Some(self.work.decide(state, caller, record)?);
        Ok(())
    }

    async fn compute(&mut self, env: &Env, unsealed: &Unsealed) -> Result<(), ServiceError> {
        let permit = self.permit.as_ref().expect(PERMITTED);
        self.results = check_common(self.work.compute(env, unsealed, permit).await?)?;
        Ok(())
    }

    fn conclude(&mut self, error: Option<ServiceError>, record: &mut UseRecord) -> Tally {
        if let Some(error) = error {
            self.results = all_failed(&error, self.work.count());
        }
        if let Some(data_key) = self.work.data_key() {
            record.data_key = Some(Box::new(data_key));
        }
        Tally::of(&self.results)
    }
}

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
                    answers.push(None);
                }
                Err(error) => answers.push(Some(Err(error))),
            }
        }
        for (group, (places, items)) in groups {
            let done = self.run_use(caller, to_use(group, items), &answer).await;
            for (place, answer) in places.into_iter().zip(done) {
                answers[place] = Some(answer);
            }
        }
        answers
            .into_iter()
            .map(|answer| answer.expect(ONE_EACH))
            .collect()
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
        work: U,
        answer: impl Fn(U::Made, &U::Permit) -> A,
    ) -> Results<A> {
        let mut stopwatch = self.telemetry.begin(caller);
        let mut withheld = Withheld {
            work,
            permit: None,
            results: Vec::new(),
        };
        // In a box, so that each kind of use neither copies this future's code nor proves it `Send` again.
        let recorded = self
            .run_until_recorded(caller, &mut withheld, &mut stopwatch)
            .boxed()
            .await;
        let Withheld {
            work,
            permit,
            results,
        } = withheld;
        let release = |made| answer(made, permit.as_ref().expect(PERMITTED));
        let answers = match recorded {
            Ok(()) => results.into_iter().map(|made| made.map(release)).collect(),
            Err(error) => all_failed(&error, work.count()),
        };
        stopwatch.end_use(
            caller,
            work.operation(),
            answers.iter().map(|it| it.as_ref().err()),
        );
        answers
    }

    /// Starts a use again on the new state whenever its decision was not current.
    async fn run_until_recorded(
        &self,
        caller: &Caller,
        work: &mut dyn AnyUse,
        stopwatch: &mut Stopwatch<'_>,
    ) -> Result<(), ServiceError> {
        let mut has_caught_up = false;
        for round in 0..DECISIONS_MAX {
            self.regain_slot(caller)?;
            match self.run_round(caller, work, round, stopwatch).await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                // This node may lag: it catches up before it says that something exists or does not exist.
                Err(error) if is_about_existence(&error) && !has_caught_up => {
                    self.catch_up(&self.replica.get()?, caller.deadline).await?;
                    has_caught_up = true;
                }
                Err(error) => return Err(error),
            }
        }
        Err(ServiceError::Contended)
    }

    /// Decides, computes, and commits the record. `apply` checks that the decision was made on the current state. Only then may the
    /// results be released. `false` if the use has no record, and must run again.
    ///
    /// Rare steps are boxed. Otherwise their size would be part of the future of every use.
    async fn run_round(
        &self,
        caller: &Caller,
        work: &mut dyn AnyUse,
        round: u32,
        stopwatch: &mut Stopwatch<'_>,
    ) -> Result<bool, ServiceError> {
        let (unsealed, replica) = self.get_ready(work.operation(), caller).await?;
        let (mut record, decided) = self.decide((&unsealed, &replica), caller, work, round)?;
        stopwatch.note_key(&record);
        stopwatch.lap(Stage::Decide);

        let computed = match decided {
            Ok(()) => tokio::select! {
                biased;
                computed = work.compute(&self.env, &unsealed) => computed,
                // Otherwise uses that wait for their turn would go on for a while after the node is sealed.
                () = unsealed.ended() => return Ok(false),
            },
            Err(unknown) if is_about_existence(&unknown) => return Err(unknown),
            Err(refused) => Err(refused),
        };
        let tally = work.conclude(computed.err(), &mut record);
        stopwatch.lap(Stage::Compute);

        let is_recorded = self.record_use(caller, &replica, record, tally).await;
        stopwatch.lap(Stage::Commit);
        is_recorded
    }

    /// Checks that this node may serve the operation at all.
    async fn get_ready(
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
    fn decide(
        &self,
        (unsealed, replica): (&Unsealed, &Replica),
        caller: &Caller,
        work: &mut dyn AnyUse,
        round: u32,
    ) -> Result<Decision, ServiceError> {
        let mut record = blank_record(caller, work.operation());
        let decided = replica.with_state(|state| {
            let decided = work.decide(state, caller, &mut record);
            self.check_lease(state, caller, &record)?;
            state.note_hours(&mut record);
            decided?;
            // In later rounds, recorded time is fresh, and this node's clock may be wrong.
            state.check_quotas(&mut record, || {
                if round == 0 {
                    self.env.clock.now()
                } else {
                    state.time()
                }
            })?;
            Ok(())
        });
        // After the decision: a key never gets a name back, and a state that has the key also has its ceremony.
        if !caller.resolved.lock().is_empty() {
            replica.with_state(|state| caller.check_resolved(state))?;
        }
        self.check_root_key(replica, unsealed)?;
        Ok((record, decided))
    }
}
