//! The one path of all uses: decide, compute, and commit the records (docs/adr/0002). All uses of a call take each step together, so
//! they need one round of the quorum (docs/adr/0071).

use super::record::Tally;
use crate::callers::Caller;
use crate::context::{NodeContext, tombstones};
use crate::error::ServiceError::{self, NoSecondSite, UnknownDataKey, UnknownKeyId};
use crate::limits::{BATCH_BYTES_MAX, DECISIONS_MAX};
use crate::telemetry::{Stage, Stopwatch};
use async_trait::async_trait;
use conclave_core::keys::DataKeyUse;
use conclave_core::{
    Demand, Denial, EncryptionContext, KeyringName, Later, Level, Operation, Refusal, Scope, State,
    UseRecord,
};
use conclave_keystore::Unsealed;
use conclave_keystore::limits::{TURNLESS_ITEMS_MAX, TURNLESS_MESSAGES_MAX};
use conclave_raft::Replica;
use futures::future::join_all;
use std::sync::Arc;
use tokio::task::yield_now;

/// The name under which metrics count a use.
type Keyring = Option<Arc<str>>;

/// A use of any type, with its results withheld. So the path of all uses compiles once, and cannot read a result.
#[async_trait]
pub(super) trait AnyUse: Send {
    fn operation(&self) -> Operation;

    fn count(&self) -> usize;

    /// Forgets the last round, and decides again.
    fn decide(
        &mut self,
        state: &State,
        caller: &Caller,
        record: &mut UseRecord,
    ) -> Result<(), ServiceError>;

    /// Only after a decision that allows it.
    async fn compute(&mut self, unsealed: &Unsealed) -> Result<(), ServiceError>;

    /// Completes the record, and counts the results. An error becomes the result of each item.
    fn conclude(&mut self, error: Option<ServiceError>, record: &mut UseRecord) -> Tally;
}

pub(super) struct Running<'a> {
    work: &'a mut dyn AnyUse,
    keyring: Keyring,
    /// `None` as long as the use needs another round.
    end: Option<Result<(), ServiceError>>,
}

/// A use within one round.
struct Decided<'r, 'a> {
    running: &'r mut Running<'a>,
    record: UseRecord,
    /// The refusal, or later the error of the computation.
    error: Option<ServiceError>,
}

impl<'a> Running<'a> {
    pub(super) fn new(work: &'a mut dyn AnyUse) -> Self {
        Self {
            work,
            keyring: None,
            end: None,
        }
    }
}

fn is_about_existence(error: &ServiceError) -> bool {
    matches!(
        error,
        UnknownKeyId(_)
            | UnknownDataKey(_)
            | NoSecondSite(_)
            | ServiceError::Refused(Refusal::DataKey(_))
    )
}

/// Whether quotas count the use. A missing key may be created for an encryption, so the quota's refusal must come first.
fn is_counted(record: &UseRecord, error: Option<&ServiceError>) -> bool {
    error.is_none_or(|error| {
        record.operation == Operation::Encrypt
            && matches!(error, ServiceError::Denied(Denial::KeyNotFound(_)))
    })
}

/// The keyring in which a use registers a data key.
fn registering_in(decided: &[Decided<'_, '_>]) -> Option<KeyringName> {
    let mut records = decided.iter().map(|one| &one.record);
    let record = records
        .find(|record| matches!(record.data_key.as_deref(), Some(DataKeyUse::Register(_))))?;
    Some(record.key.as_ref()?.name.keyring())
}

fn context_bytes(record: &UseRecord) -> usize {
    let pairs = (record.context.iter()).chain(record.destination_context.iter());
    pairs.map(|(name, value)| name.len() + value.len()).sum()
}

pub(crate) fn blank_record(caller: &Caller, operation: Operation) -> UseRecord {
    UseRecord {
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
    }
}

impl NodeContext {
    /// Starts a use again on the new state whenever its decision was not current. The results of a use may be released only after `Ok`.
    pub(super) async fn run_until_recorded(
        &self,
        caller: &Caller,
        mut uses: Vec<Running<'_>>,
        stopwatch: &mut Stopwatch<'_>,
    ) -> Vec<(Result<(), ServiceError>, Keyring)> {
        let (mut first, mut unfinished) = (0, ServiceError::Contended);
        while first < uses.len() {
            match self.run_rounds(caller, &mut uses[first..], stopwatch).await {
                Ok(taken) => first += taken,
                Err(error) => (first, unfinished) = (uses.len(), error),
            }
        }
        let end = |it: Running<'_>| {
            (
                it.end.unwrap_or_else(|| Err(unfinished.clone())),
                it.keyring,
            )
        };
        uses.into_iter().map(end).collect()
    }

    /// Decides, computes and commits as many of the first uses as fit into one log entry, and returns their number. Each record copies
    /// its contexts, so these fill the entry. An error is that of all uses which have not ended.
    async fn run_rounds(
        &self,
        caller: &Caller,
        uses: &mut [Running<'_>],
        stopwatch: &mut Stopwatch<'_>,
    ) -> Result<usize, ServiceError> {
        let (mut taken, mut has_caught_up) = (uses.len(), false);
        for round in 0..DECISIONS_MAX {
            let (uses, mut copied) = (&mut uses[..taken], 0);
            let Some(next) = uses.iter().find(|it| it.end.is_none()) else {
                break;
            };
            let operation = next.work.operation();
            self.regain_slot(caller)?;
            let (unsealed, replica) = self.get_ready(operation, caller).await?;
            let (mut decided, mut may_lag) = (Vec::with_capacity(uses.len()), false);
            let (mut demand, mut rest) = (Demand::default(), (1..).zip(uses.iter_mut()));
            for (number, running) in rest.by_ref() {
                if running.end.is_some() {
                    continue;
                }
                let (record, error) = self.decide(&replica, caller, running.work, &mut demand);
                running.keyring = stopwatch.note_key(&record);
                copied += context_bytes(&record);
                match error {
                    // This node catches up before it says that something exists or does not exist.
                    Some(error) if is_about_existence(&error) => {
                        may_lag |= !has_caught_up;
                        running.end = has_caught_up.then_some(Err(error));
                    }
                    error => decided.push(Decided {
                        running,
                        record,
                        error,
                    }),
                }
                if round == 0 && copied > BATCH_BYTES_MAX {
                    taken = number;
                    break;
                }
                if number % TURNLESS_MESSAGES_MAX == 0 {
                    yield_now().await;
                }
            }
            // The uses of later log entries must fit too.
            let is_limited = !demand.is_empty();
            for (_, later) in rest.filter(|_| is_limited) {
                drop(self.decide(&replica, caller, later.work, &mut demand));
            }
            let excess = self.check_quotas(&replica, caller, (&demand, round), &mut decided);
            if let Some(keyring) = registering_in(&decided)
                && (self
                    .await_switchover(caller, &replica, || Some(Scope::Keyring(keyring.clone()))))
                .await
            {
                continue;
            }
            // After the decisions: a key never gets a name back, and a state that has the key also has its ceremony.
            if !caller.resolved.lock().is_empty() {
                replica.with_state(|state| caller.check_resolved(state))?;
            }
            self.check_root_key(&replica, &unsealed)?;
            (decided.iter()).try_for_each(|one| caller.check_optimistic_read(&one.record))?;
            stopwatch.lap(Stage::Decide);

            let has_ended = self
                .complete(caller, (&unsealed, &replica), decided, stopwatch)
                .await;
            if let Some(excess) = excess.filter(|_| has_ended) {
                caller.over_quota.get_or_init(|| excess);
            }
            if may_lag {
                self.catch_up(&replica, caller.deadline).await?;
                has_caught_up = true;
            }
        }
        Ok(taken)
    }

    /// Computes, and commits the records. `apply` checks that each decision was made on the current state. Only then does its use end.
    /// Returns whether any has ended.
    async fn complete(
        &self,
        caller: &Caller,
        (unsealed, replica): (&Unsealed, &Replica),
        mut decided: Vec<Decided<'_, '_>>,
        stopwatch: &mut Stopwatch<'_>,
    ) -> bool {
        tokio::select! {
            biased;
            () = self.compute(unsealed, &mut decided) => {}
            // Otherwise uses that wait for their turn would go on for a while after the node is sealed.
            () = unsealed.ended() => return false,
        }
        let (mut running, mut records) = (Vec::new(), Vec::with_capacity(decided.len()));
        for mut it in decided {
            let tally = it.running.work.conclude(it.error, &mut it.record);
            running.push((it.running, tally.has_record()));
            records.push((it.record, tally));
        }
        stopwatch.lap(Stage::Compute);

        let are_recorded = self.record_uses(caller, replica, records).await;
        let has_ended = are_recorded
            .iter()
            .any(|is_recorded| !matches!(is_recorded, Ok(false)));
        for ((it, has_record), is_recorded) in running.into_iter().zip(are_recorded) {
            it.end = is_recorded.map(|it| it.then_some(())).transpose();
            if has_record && it.end.is_some() {
                caller.end_optimistic_read();
            }
        }
        stopwatch.lap(Stage::Commit);
        has_ended
    }

    /// A few uses at a time wait together for the HSM or the cores. Between these, other callers have their turn.
    async fn compute(&self, unsealed: &Unsealed, mut rest: &mut [Decided<'_, '_>]) {
        while !rest.is_empty() {
            let sums = rest.iter().scan(0, |sum, it| {
                *sum += it.running.work.count();
                Some(*sum)
            });
            let few = sums.take_while(|sum| *sum <= TURNLESS_ITEMS_MAX).count();
            let (now, later) = std::mem::take(&mut rest).split_at_mut(few.max(1));
            let mut computing = Vec::with_capacity(now.len());
            for it in now.iter_mut().filter(|it| it.error.is_none()) {
                computing.push(async {
                    it.error = it.running.work.compute(unsealed).await.err();
                });
            }
            join_all(computing).await;
            rest = later;
            if !rest.is_empty() {
                yield_now().await;
            }
        }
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

    /// Decides on this node's state. Returns the record, which says what the decision has read, and the refusal if it is one.
    fn decide(
        &self,
        replica: &Replica,
        caller: &Caller,
        work: &mut dyn AnyUse,
        demand: &mut Demand,
    ) -> (UseRecord, Option<ServiceError>) {
        let mut record = blank_record(caller, work.operation());
        let decided: Result<(), ServiceError> = replica.with_state(|state| {
            let decided = work.decide(state, caller, &mut record);
            self.check_lease(state, caller, &record)?;
            state.note_hours(&mut record);
            decided?;
            Self::check_second_site_of_use(state, &record)?;
            state.add_use(demand, &record);
            Ok(())
        });
        let refusal = |it| tombstones::refusal_of_use(replica, caller, &mut record, it);
        let error = decided.err().map(refusal);
        if error.is_some() && is_counted(&record, error.as_ref()) {
            replica.with_state(|state| state.add_use(demand, &record));
        }
        (record, error)
    }

    /// Refuses all uses of a call that does not fit into its quotas, and returns why.
    fn check_quotas(
        &self,
        replica: &Replica,
        caller: &Caller,
        (demand, round): (&Demand, u32),
        decided: &mut [Decided<'_, '_>],
    ) -> Option<Denial> {
        let (denial, during) = match caller.over_quota.get() {
            Some(denial) => (denial.clone(), None),
            None if demand.is_empty() => return None,
            None => {
                let excess = replica.with_state(|state| {
                    // In later rounds, recorded time is fresh, and this node's clock may be wrong.
                    let now = || {
                        if round == 0 {
                            self.env.clock.now()
                        } else {
                            state.time()
                        }
                    };
                    state.check_demand(&caller.principal, demand, now).err()
                })?;
                let during = excess.during.clone();
                (excess.into(), Some(during))
            }
        };
        for one in decided {
            if is_counted(&one.record, one.error.as_ref()) {
                one.error = Some(denial.clone().into());
                if let Some(during) = &during {
                    one.record.hold_during(during.clone());
                }
            }
        }
        Some(denial)
    }
}
