//! Records refusals before the caller is told. A few refusals of a principal within a second get their own records. The
//! others wait for the end of the second, and those for one reason share a record, whatever their key, operation or
//! source: so a caller who is refused over and over cannot fill the log. A [result](super::results) does not wait.

use super::UsePipeline;
use super::results::prompt_records_max;
use crate::callers::{Caller, Pool, Portion, Slot};
use crate::commit::commit;
use crate::error::ServiceError;
use crate::limits::{
    DEADLINE_DEFAULT, REFUSAL_WINDOW, REFUSALS_ALONE_MAX, REFUSALS_WAITING_MAX,
    REFUSED_PRINCIPALS_MAX,
};
use crate::replica::ReplicaSlot;
use conclave_core::{
    Actor, Body, Command, EncryptionContext, NodeId, Outcome, PrincipalName, Refusal, State,
    UseRecord, UseRefusal, UsedKey, Verdict, Write,
};
use conclave_raft::Replica;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

#[derive(Clone, Debug)]
pub(crate) enum Refused {
    /// The record has the reason.
    Use(Box<UseRecord>),
    /// Refused because the caller lacks the permission, or for a quota. The write has no key material.
    Write {
        write: Box<Write>,
        is_over_quota: bool,
    },
}

/// What `apply` decided about a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Judged {
    /// The refusal was right, and is recorded.
    Right,
    /// The node decided on a state that was not current, and has to decide again.
    Outdated,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Write { is_over_quota: bool },
    Use(Option<UseRefusal>),
}

type Judgement = Result<Judged, ServiceError>;

/// A refusal that waits to be recorded with others.
struct Waiting {
    refused: Refused,
    caller: oneshot::Sender<Judgement>,
    _place: Portion,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Refusals(Arc<Inner>);

struct Inner {
    pipeline: UsePipeline,
    replica: ReplicaSlot,
    node: NodeId,
    places: Pool,
    /// One for each principal with refusals in the last second.
    windows: Mutex<BTreeMap<PrincipalName, Window>>,
}

/// The refusals of one principal within a second.
#[derive(Default)]
struct Window {
    /// How many refusals got their own records.
    alone: usize,
    /// How many results under a quota got their own records.
    results: u64,
    waiting: Vec<Waiting>,
}

impl Refused {
    fn reason(&self) -> Reason {
        match self {
            Self::Use(record) => Reason::Use(record.refusal),
            &Self::Write { is_over_quota, .. } => Reason::Write { is_over_quota },
        }
    }

    fn count(&self) -> u32 {
        match self {
            Self::Use(record) => record.count,
            Self::Write { .. } => 1,
        }
    }

    /// Removes the encryption contexts of a caller who has no role on the keyring, because anybody could fill the log with them.
    /// `apply` does not need them: it compares revisions.
    fn hide_contexts_of_strangers(&mut self, state: &State) {
        let Self::Use(record) = self else { return };
        let has_role = |key: &UsedKey| {
            let mut sides = state.access().of_home().into_iter().chain([state.access()]);
            sides.any(|rules| rules.admits(&record.principal, key.name.keyring_str()))
        };
        let is_stranger = record.refusal == Some(UseRefusal::AuthenticationEnded)
            || (record.refusal == Some(UseRefusal::PermissionDenied)
                && !record.key.as_ref().is_some_and(has_role));
        if is_stranger {
            record.context = EncryptionContext::default();
            record.destination_context = EncryptionContext::default();
        }
    }

    /// Whether the request would be refused on this state, too.
    fn is_right(&self, state: &State) -> bool {
        match self {
            Self::Use(record) => state.is_decision_current(record),
            Self::Write { write, .. } => match &write.actor {
                Actor::Principal(principal, authentication) => state
                    .check_write(
                        &state.call(principal, authentication, &write.source),
                        write.request,
                        &write.change,
                    )
                    .is_err(),
                Actor::Node => false,
            },
        }
    }
}

impl Refusals {
    pub fn new(pipeline: UsePipeline, replica: ReplicaSlot, node: NodeId) -> Self {
        Self(Arc::new(Inner {
            pipeline,
            replica,
            node,
            places: Pool::new(REFUSALS_WAITING_MAX),
            windows: Mutex::default(),
        }))
    }

    /// Records a refusal, alone or with others. Unless it is a result, the caller gives up its place among the calls under way,
    /// because it only waits.
    pub(crate) async fn record(&self, caller: &Caller, mut refused: Refused) -> Judgement {
        let prompt_max = self.0.replica.get()?.with_state(|state| {
            refused.hide_contexts_of_strangers(state);
            match &refused {
                Refused::Use(record) => prompt_records_max(state, record),
                Refused::Write { .. } => 0,
            }
        });
        let count = refused.count();
        if self.take_prompt_record(&caller.principal, prompt_max)? {
            return (self.commit(refused, count, caller.place(), caller.deadline)).await;
        }
        caller.step_out();
        let Some(answer) = self.wait_with_others(&caller.principal, &refused)? else {
            return self.commit(refused, count, None, caller.deadline).await;
        };
        match timeout_at(caller.deadline, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(ServiceError::Unknown {
                why: "this node stopped meanwhile".to_owned(),
            }),
            Err(_) => Err(ServiceError::Unknown {
                why: "the refusal was not recorded within the deadline".to_owned(),
            }),
        }
    }

    /// Counts a result, unless the principal has had `max` in this second.
    fn take_prompt_record(
        &self,
        principal: &PrincipalName,
        max: u64,
    ) -> Result<bool, ServiceError> {
        if max == 0 || max == u64::MAX {
            return Ok(max > 0);
        }
        let mut window = self.window(principal)?;
        let has_room = window.results < max;
        window.results += u64::from(has_room);
        Ok(has_room)
    }

    fn window(
        &self,
        principal: &PrincipalName,
    ) -> Result<MappedMutexGuard<'_, Window>, ServiceError> {
        let windows = self.0.windows.lock();
        if !windows.contains_key(principal) {
            if windows.len() >= REFUSED_PRINCIPALS_MAX {
                return Err(ServiceError::Overloaded {
                    what: "refusals that wait to be recorded",
                });
            }
            tokio::spawn(self.clone().gather(principal.clone()));
        }
        Ok(MutexGuard::map(windows, |windows| {
            windows.entry(principal.clone()).or_default()
        }))
    }

    /// `None` if the refusal gets its own record.
    fn wait_with_others(
        &self,
        principal: &PrincipalName,
        refused: &Refused,
    ) -> Result<Option<oneshot::Receiver<Judgement>>, ServiceError> {
        let mut window = self.window(principal)?;
        if window.alone < REFUSALS_ALONE_MAX {
            window.alone += 1;
            return Ok(None);
        }
        let place = self.0.places.take(principal, 1);
        let place = place.ok_or(ServiceError::Overloaded {
            what: "refusals of this caller that wait to be recorded",
        })?;
        let (caller, answer) = oneshot::channel();
        window.waiting.push(Waiting {
            refused: refused.clone(),
            caller,
            _place: place,
        });
        Ok(Some(answer))
    }

    /// Records the waiting refusals once a second, until a second passes without any.
    async fn gather(self, principal: PrincipalName) {
        loop {
            sleep(REFUSAL_WINDOW).await;
            let window = {
                let mut windows = self.0.windows.lock();
                let window = windows.get_mut(&principal).map(mem::take);
                let window = window.filter(|it| it.alone > 0 || it.results > 0);
                if window.is_none() {
                    windows.remove(&principal);
                }
                window
            };
            let Some(window) = window else { return };
            if !window.waiting.is_empty() {
                self.record_together(window.waiting).await;
            }
        }
    }

    async fn record_together(&self, waiting: Vec<Waiting>) {
        let deadline = Instant::now() + DEADLINE_DEFAULT;
        // `apply` checks only the first refusal. So this node catches up, and checks all of them again.
        let replica = match self.catch_up(deadline).await {
            Ok(replica) => replica,
            Err(error) => return answer(waiting, &Err(error)),
        };
        let (right, outdated): (Vec<_>, Vec<_>) = replica.with_state(|state| {
            let waiting = waiting.into_iter();
            waiting.partition(|it| it.refused.is_right(state))
        });
        answer(outdated, &Ok(Judged::Outdated));
        let mut by_reason: BTreeMap<Reason, Vec<Waiting>> = BTreeMap::new();
        for it in right {
            by_reason.entry(it.refused.reason()).or_default().push(it);
        }
        for alike in by_reason.into_values() {
            let Some(first) = alike.first() else { continue };
            let counts = alike.iter().map(|it| it.refused.count());
            let count = counts.fold(0, u32::saturating_add);
            let judged = self
                .commit(first.refused.clone(), count, None, deadline)
                .await;
            answer(alike, &judged);
        }
    }

    async fn catch_up(&self, deadline: Instant) -> Result<Replica, ServiceError> {
        let replica = self.0.replica.get()?;
        match replica.read_index(deadline).await {
            Ok(_) => Ok(replica),
            Err(error) => Err(ServiceError::NoQuorum {
                why: error.to_string(),
            }),
        }
    }

    /// Records `count` refusals in one record, which shows the first.
    async fn commit(
        &self,
        first: Refused,
        count: u32,
        slot: Option<Slot>,
        deadline: Instant,
    ) -> Judgement {
        let first = match first {
            Refused::Write { write, .. } => *write,
            Refused::Use(first) => {
                let records = vec![UseRecord { count, ..*first }];
                let mut verdicts = self.0.pipeline.record(records, slot, deadline).await;
                return match verdicts.pop().expect("each record has one")? {
                    Verdict::Recorded(_) => Ok(Judged::Right),
                    Verdict::Retry => Ok(Judged::Outdated),
                };
            }
        };
        let command = Command::new(self.0.node, Body::Refused { first, count });
        // Proposed only once: `apply` would count a repeated record twice.
        match commit(&self.0.replica, command, false, deadline).await? {
            Outcome::Written(Err(Refusal::PermissionDenied(_) | Refusal::QuotaExceeded { .. })) => {
                Ok(Judged::Right)
            }
            Outcome::Written(Err(Refusal::Conflict)) => Ok(Judged::Outdated),
            Outcome::Written(Err(refusal)) => Err(refusal.into()),
            Outcome::Written(Ok(_))
            | Outcome::WrittenAtHome(_)
            | Outcome::None
            | Outcome::Verdicts(_)
            | Outcome::EachWritten(_)
            | Outcome::EachWrittenAtHome(_)
            | Outcome::BatchRefused
            | Outcome::Compared(_) => Err(ServiceError::Outdated),
        }
    }
}

fn answer(waiting: Vec<Waiting>, answer: &Judgement) {
    for it in waiting {
        // The caller may have stopped waiting.
        drop(it.caller.send(answer.clone()));
    }
}
