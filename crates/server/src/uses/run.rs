//! What an operation on keys must offer, and how its results are withheld until [`super::rounds`] has committed their record
//! (docs/adr/0002). A use of one item is a batch of one.

use super::record::{Tally, count};
use super::rounds::{AnyUse, Running};
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use async_trait::async_trait;
use conclave_core::{DataKeyUse, Operation, State, UseRecord};
use conclave_keystore::{Computed, KeystoreError, Unsealed};
use futures::FutureExt as _;
use std::iter::once;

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
        unsealed: &Unsealed,
        permit: &Self::Permit,
    ) -> Result<Computed<Self::Made>, KeystoreError>;

    /// The registered data key that [`Self::compute`] made or opened, if the record does not have it yet.
    fn data_key(&mut self) -> Option<DataKeyUse> {
        None
    }
}

/// Whether an error is the fault of one item, so that the others may succeed.
fn is_of_item(error: &KeystoreError) -> bool {
    matches!(
        error,
        KeystoreError::Ciphertext(_)
            | KeystoreError::MacInvalid { .. }
            | KeystoreError::SignatureInvalid { .. }
            | KeystoreError::Invalid { .. }
    )
}

/// Fails as a whole if an error is not the fault of one item.
pub(super) fn check_common<T>(results: Computed<T>) -> Result<Computed<T>, KeystoreError> {
    let mut errors = results.iter().filter_map(|it| it.as_ref().err());
    match errors.find(|error| !is_of_item(error)) {
        Some(error) => Err(error.clone()),
        None => Ok(results),
    }
}

fn all_failed<T>(error: &ServiceError, items: usize) -> Results<T> {
    (0..items).map(|_| Err(error.clone())).collect()
}

/// A use with its permit and its results, which nobody gets before the record is committed.
struct Withheld<U: Use> {
    work: U,
    permit: Option<U::Permit>,
    /// An error is that of each item.
    results: Result<Computed<U::Made>, ServiceError>,
}

#[async_trait]
impl<U: Use> AnyUse for Withheld<U> {
    fn operation(&self) -> Operation {
        self.work.operation()
    }

    fn count(&self) -> usize {
        self.work.count()
    }

    fn decide(
        &mut self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<(), ServiceError> {
        (self.permit, self.results) = (None, Ok(Vec::new()));
        record.count = count(self.work.count());
        self.permit = Some(self.work.decide(state, caller, record)?);
        Ok(())
    }

    async fn compute(&mut self, unsealed: &Unsealed) -> Result<(), ServiceError> {
        let permit = self.permit.as_ref().expect(PERMITTED);
        self.results = Ok(check_common(self.work.compute(unsealed, permit).await?)?);
        Ok(())
    }

    fn conclude(&mut self, error: Option<ServiceError>, record: &mut UseRecord) -> Tally {
        if let Some(error) = error {
            self.results = Err(error);
        }
        if let Some(data_key) = self.work.data_key() {
            record.data_key = Some(Box::new(data_key));
        }
        Tally::of(&self.results, self.work.count())
    }
}

impl NodeContext {
    /// Runs the valid items of a call. Items of the same group become one use, and all uses share one commit. `answer` turns a result into the answer for
    /// the caller.
    pub(crate) async fn run_items<G: Ord, T, U: Use, A>(
        &self,
        caller: &Caller,
        items: Results<(G, T)>,
        to_use: impl Fn(G, Vec<T>) -> U,
        answer: impl Fn(U::Made, &U::Permit) -> A,
    ) -> Results<A> {
        let mut valid = Vec::with_capacity(items.len());
        let mut answers = Vec::with_capacity(items.len());
        for (place, item) in items.into_iter().enumerate() {
            match item {
                Ok((group, item)) => {
                    valid.push((group, place, item));
                    answers.push(None);
                }
                Err(error) => answers.push(Some(Err(error))),
            }
        }
        valid.sort_by(|one, other| one.0.cmp(&other.0));
        let places: Vec<_> = valid.iter().map(|(_, place, _)| *place).collect();
        let (mut uses, mut rest) = (Vec::new(), valid.into_iter());
        while let Some((group, _, first)) = rest.next() {
            let alike = rest.as_slice().iter().take_while(|next| next.0 == group);
            let alike = alike.count();
            let others = rest.by_ref().take(alike).map(|(_, _, item)| item);
            uses.push(to_use(group, once(first).chain(others).collect()));
        }
        let done = self.run_uses(caller, uses, answer).await;
        for (place, answer) in places.into_iter().zip(done) {
            answers[place] = Some(answer);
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
        let mut answers = self.run_uses(caller, vec![it], answer).await;
        answers.pop().expect(ONE_EACH)
    }

    /// The answers to all items of all uses, in order. The uses have the same operation.
    pub(crate) async fn run_uses<U: Use, A>(
        &self,
        caller: &Caller,
        uses: Vec<U>,
        answer: impl Fn(U::Made, &U::Permit) -> A,
    ) -> Results<A> {
        let Some(operation) = uses.first().map(Use::operation) else {
            return Vec::new();
        };
        let mut stopwatch = self.telemetry.begin(caller);
        let withhold = |work| Withheld {
            work,
            permit: None,
            results: Ok(Vec::new()),
        };
        let mut uses: Vec<_> = uses.into_iter().map(withhold).collect();
        let running = uses.iter_mut().map(|it| Running::new(it)).collect();
        // In a box, so that each kind of use neither copies this future's code nor proves it `Send` again.
        let ends = self.run_until_recorded(caller, running, &mut stopwatch);
        let ends = ends.boxed().await;
        let mut answers = Vec::with_capacity(uses.iter().map(|it| it.work.count()).sum());
        for (it, (recorded, keyring)) in uses.into_iter().zip(ends) {
            let (first, permit) = (answers.len(), it.permit.as_ref());
            let release =
                |made: Result<_, KeystoreError>| Ok(answer(made?, permit.expect(PERMITTED)));
            match recorded.and(it.results) {
                Ok(results) => answers.extend(results.into_iter().map(release)),
                Err(error) => answers.extend(all_failed(&error, it.work.count())),
            }
            let errors = answers[first..].iter().map(|it| it.as_ref().err());
            (self.telemetry).count_items(caller, operation, keyring.as_ref(), errors);
        }
        let error = answers.iter().find_map(|it| it.as_ref().err());
        stopwatch.end(operation.as_str(), error);
        answers
    }
}
