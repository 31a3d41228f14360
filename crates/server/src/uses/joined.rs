//! Runs uses of one principal together that differ only in their items. They share the decision and the way through the pipeline,
//! but each has its own record and verdict (docs/adr/0037).
//!
//! Only success is shared. A use that is refused, or whose decision was not current, then runs alone as if it had just come.

use super::run::{ONE_EACH, Use};
use crate::callers::Caller;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::pipeline::Request;
use crate::watch::Stage;
use conclave_core::Verdict;

/// One answer for each use, in order. `None` if the use has no record, and must run alone.
pub(crate) type Joined<A> = Vec<Option<Result<A, ServiceError>>>;

impl NodeContext {
    /// `it` has one item for each caller. `None` if all uses must run alone.
    pub(crate) async fn run_joined<U: Use, A>(
        &self,
        callers: &[&Caller],
        mut it: U,
        answer: impl Fn(U::Made, &U::Permit) -> A,
    ) -> Option<Joined<A>> {
        let first = *callers.first()?;
        let mut stopwatch = self.watch.begin_joined(callers)?;
        let (unsealed, replica) = self.get_ready(it.operation(), first).await.ok()?;
        let (mut record, permit) = self.decide((&unsealed, &replica), first, &it, 0).ok()?;
        let permit = permit.ok()?;
        stopwatch.note_key(&record);
        stopwatch.lap(Stage::Decide);

        let results = tokio::select! {
            biased;
            results = it.compute(&self.env, &unsealed, &permit) => results.ok()?,
            () = unsealed.ended() => return None,
        };
        let made: Vec<_> = results.into_iter().map(Result::ok).collect();
        let done = callers.iter().zip(&made).filter(|(_, made)| made.is_some());
        let requests: Vec<_> = done
            .map(|(caller, _)| Request::of(caller, &record))
            .collect();
        if requests.is_empty() {
            return None;
        }
        stopwatch.lap(Stage::Compute);

        record.count = 1;
        let verdicts = (self.pipeline).record_each(record, requests, first.deadline);
        let mut verdicts = verdicts.await.map(Vec::into_iter);
        stopwatch.lap(Stage::Commit);
        let release = |made: Option<U::Made>| {
            let made = made?;
            match verdicts.as_mut().map(|it| it.next().expect(ONE_EACH)) {
                Ok(Verdict::Recorded(_)) => Some(Ok(answer(made, &permit))),
                // The queue had no room. Alone, the use is refused with a pause.
                Ok(Verdict::Retry) | Err(ServiceError::Overloaded { .. }) => None,
                Err(error) => Some(Err(error.clone())),
            }
        };
        let answers: Joined<A> = made.into_iter().map(release).collect();
        let errors = answers.iter().flatten().map(|it| it.as_ref().err());
        stopwatch.end_use(first, it.operation(), errors);
        Some(answers)
    }
}
