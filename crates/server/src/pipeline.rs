//! The use pipeline: use records wait here until they are committed, and only then is a result released
//! (docs/adr/0002).
//!
//! Group commit: while one batch is being committed, the next one fills. A batch costs much more than a record, so one batch at
//! a time is best. If the nodes are far apart and a commit takes long, the next batch does not wait for it. A batch whose
//! answer was lost is proposed again under the same id, and `apply` counts it once.

mod filling;
mod refusals;

use crate::callers::{Asker, Caller, Place, Turn, Turns};
use crate::commit::commit;
use crate::error::ServiceError;
use crate::limits::{
    BATCH_PATIENCE, BATCH_STAGGER, BATCHES_IN_FLIGHT_MAX, LARGE_BYTES, LARGE_WEIGHT,
    LOG_BYTES_EACH, NEW_KEY_BYTES_MIN, RECORDS_WAITING_MAX, WRITE_BYTES_MIN,
};
use crate::replica::ReplicaSlot;
use conclave_core::{
    BatchId, Body, Change, Command, NodeId, Outcome, RequestId, UseBatch, UseRecord, Verdict,
};
use filling::{Answered, Company, Filling};
use parking_lot::Mutex;
pub(crate) use refusals::{Judged, Refusals, Refused};
use std::iter::repeat_n;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout_at};

/// One record for each request, and who waits for their verdicts.
struct Pending {
    /// What the records have in common.
    record: Box<UseRecord>,
    /// The length of the encoded records.
    bytes: usize,
    deadline: Instant,
    waiter: Waiter,
}

/// The places and the turn are held until the records are committed, even if nobody waits any more. Otherwise a caller could fill
/// the queue.
struct Waiter {
    requests: Vec<Request>,
    verdicts: oneshot::Sender<Result<Vec<Verdict>, ServiceError>>,
    _turn: Turn,
}

/// A request that needs a record.
pub(crate) struct Request {
    id: RequestId,
    attempt: u32,
    _place: Option<Place>,
}

impl Request {
    pub(crate) fn of(caller: &Caller) -> Self {
        Self {
            id: caller.request,
            attempt: caller.attempt,
            _place: caller.place(),
        }
    }

    fn in_record(record: &UseRecord, place: Option<Place>) -> Self {
        Self {
            id: record.request,
            attempt: record.attempt,
            _place: place,
        }
    }
}

struct Committer {
    replica: ReplicaSlot,
    node: NodeId,
    incarnation: u64,
    batches: Arc<Mutex<(u64, u64)>>,
}

/// Takes use records. Cheap to clone; the pipeline ends when the last clone is dropped.
#[derive(Clone)]
pub struct UsePipeline {
    waiting: mpsc::Sender<Pending>,
    recorded: Arc<AtomicU64>,
    batches: Arc<Mutex<(u64, u64)>>,
    /// Bytes on their way into the log.
    log: Arc<Turns>,
}

impl UsePipeline {
    /// Starts the pipeline. `incarnation` must differ for each start of the node. The task ends when the last handle is dropped
    /// and all batches are answered.
    pub fn start(replica: ReplicaSlot, node: NodeId, incarnation: u64) -> (Self, JoinHandle<()>) {
        let (waiting, records) = mpsc::channel(RECORDS_WAITING_MAX);
        let committer = Arc::new(Committer {
            replica,
            node,
            incarnation,
            batches: Arc::default(),
        });
        let batches = committer.batches.clone();
        let task = tokio::spawn(run(committer, records));
        (
            Self {
                waiting,
                recorded: Arc::default(),
                batches,
                log: Arc::new(Turns::new(
                    "earlier requests of this caller were not committed in time",
                    LOG_BYTES_EACH,
                    None,
                )),
            },
            task,
        )
    }

    /// Uses recorded since the start.
    pub fn recorded(&self) -> u64 {
        self.recorded.load(Ordering::Relaxed)
    }

    /// How many batches were proposed since the start, and how many records they had.
    pub(crate) fn batches(&self) -> (u64, u64) {
        *self.batches.lock()
    }

    /// Records that wait for a batch. Those of joined uses count as one.
    pub(crate) fn waiting(&self) -> usize {
        RECORDS_WAITING_MAX - self.waiting.capacity()
    }

    /// Waits until the principal has less on its way into the log. Uses and writes enter the log in the order in which
    /// they come, so one principal who sends many would hold up all others.
    pub(crate) async fn turn_to_write(
        &self,
        asker: &Asker,
        command: &Command,
    ) -> Result<Turn, ServiceError> {
        let is_new_key = matches!(&command.body, Body::Write(it) if matches!(it.change, Change::CreateKey { .. }));
        let least = if is_new_key {
            NEW_KEY_BYTES_MIN
        } else {
            WRITE_BYTES_MIN
        };
        let places = weighed(command.encoded_bytes()).max(least);
        self.log.take(asker, places).await
    }

    /// Commits one use record. The result of the use may be released only after [`Verdict::Recorded`], and must be
    /// dropped after an error.
    ///
    /// After [`ServiceError::Unknown`] and [`ServiceError::Storage`] there may be a record. After any other error there
    /// is none.
    pub(crate) async fn record(
        &self,
        record: Box<UseRecord>,
        place: Option<Place>,
        deadline: Instant,
    ) -> Result<Verdict, ServiceError> {
        let requests = vec![Request::in_record(&record, place)];
        Ok(self.record_each(record, requests, deadline).await?[0])
    }

    /// Like [`Self::record`], for one copy of the record for each request. All copies are in one batch.
    pub(crate) async fn record_each(
        &self,
        record: Box<UseRecord>,
        requests: Vec<Request>,
        deadline: Instant,
    ) -> Result<Vec<Verdict>, ServiceError> {
        let asker = Asker {
            principal: Some(record.principal.clone()),
            deadline,
        };
        // Without the credential: a caller cannot make it larger, and it would be a quarter of a small record.
        let (bytes, credential) = (record.encoded_bytes(), record.authentication.id().len());
        let places = weighed(bytes - credential) * requests.len();
        let turn = self.log.take(&asker, places).await?;
        let (verdicts, answer) = oneshot::channel();
        self.waiting
            .try_send(Pending {
                record,
                bytes: bytes * requests.len(),
                deadline,
                waiter: Waiter {
                    requests,
                    verdicts,
                    _turn: turn,
                },
            })
            .map_err(|e| match e {
                mpsc::error::TrySendError::Full(_) => ServiceError::Overloaded {
                    what: "use records waiting to be committed",
                },
                mpsc::error::TrySendError::Closed(_) => ServiceError::Stopping,
            })?;
        match timeout_at(deadline, answer).await {
            Ok(Ok(verdicts)) => verdicts.inspect(|all| {
                let recorded = all.iter().filter(|it| matches!(it, Verdict::Recorded(_)));
                (self.recorded).fetch_add(recorded.count() as u64, Ordering::Relaxed);
            }),
            // The record is already in the queue, and will be committed.
            Ok(Err(_)) => {
                let why = "this node stopped meanwhile".to_owned();
                Err(ServiceError::Unknown { why })
            }
            Err(_) => {
                let why = "the use was not committed within the deadline".to_owned();
                Err(ServiceError::Unknown { why })
            }
        }
    }
}

/// The places at the log that a record or a write of this length takes.
fn weighed(bytes: usize) -> usize {
    bytes.saturating_mul(if bytes > LARGE_BYTES { LARGE_WEIGHT } else { 1 })
}

async fn run(committer: Arc<Committer>, mut records: mpsc::Receiver<Pending>) {
    let mut batches = JoinSet::new();
    let mut company = Company::default();
    let mut sequence = 0;
    let mut begun = Instant::now();
    loop {
        let first = tokio::select! {
            biased;
            Some(answered) = batches.join_next() => {
                company.note(&answered, records.len());
                continue;
            }
            first = records.recv() => first,
        };
        let Some(first) = first else { break };
        let mut filling = Filling::begin(first);
        // The next batch waits for those under way, but not long after the last of them began.
        while !batches.is_empty() {
            let has_room = batches.len() < BATCHES_IN_FLIGHT_MAX;
            tokio::select! {
                biased;
                Some(answered) = batches.join_next() => {
                    filling.take_waiting(&mut records);
                    company.note(&answered, filling.records);
                }
                () = sleep_until(begun + BATCH_STAGGER), if has_room => break,
            }
        }
        company.gather(&mut filling, &mut records).await;
        filling.take_waiting(&mut records);
        begun = Instant::now();
        let (committer, number) = (committer.clone(), sequence);
        sequence += 1;
        batches.spawn(async move {
            let records = filling.records;
            committer.commit(number, filling.batch).await;
            let took = begun.elapsed();
            Answered { records, took }
        });
    }
    while batches.join_next().await.is_some() {}
}

impl Committer {
    async fn commit(&self, sequence: u64, batch: Vec<Pending>) {
        let latest = batch.iter().map(|pending| pending.deadline).max();
        let patience = Instant::now() + BATCH_PATIENCE;
        let deadline = latest.map_or(patience, |latest| latest.min(patience));
        let count = batch.iter().map(|it| it.waiter.requests.len()).sum();
        let (mut records, mut waiters) = (Vec::with_capacity(count), Vec::new());
        for Pending { record, waiter, .. } in batch {
            let copies = repeat_n(*record, waiter.requests.len());
            records.extend(copies.zip(&waiter.requests).map(|(copy, it)| UseRecord {
                request: it.id,
                attempt: it.attempt,
                ..copy
            }));
            waiters.push(waiter);
        }
        {
            let (batches, records) = &mut *self.batches.lock();
            (*batches, *records) = (*batches + 1, *records + count as u64);
        }
        let mut verdicts = match self.propose(sequence, records, deadline).await {
            Ok(verdicts) if verdicts.len() != count => Err(ServiceError::Outdated),
            answer => answer.map(Vec::into_iter),
        };
        for waiter in waiters {
            let own = match &mut verdicts {
                Ok(all) => Ok(all.take(waiter.requests.len()).collect()),
                Err(error) => Err(error.clone()),
            };
            // A caller who stopped waiting has dropped the result, and needs no verdict.
            drop(waiter.verdicts.send(own));
        }
    }

    async fn propose(
        &self,
        sequence: u64,
        records: Vec<UseRecord>,
        deadline: Instant,
    ) -> Result<Vec<Verdict>, ServiceError> {
        let id = BatchId {
            incarnation: self.incarnation,
            sequence,
        };
        let command = Command::new(self.node, Body::Uses(UseBatch::new(id, records)));
        match commit(&self.replica, command, true, deadline).await? {
            Outcome::Verdicts(verdicts) => Ok(verdicts),
            Outcome::BatchRefused => {
                let why = "the batch came too late".to_owned();
                Err(ServiceError::Unknown { why })
            }
            Outcome::None | Outcome::Written(_) | Outcome::Compared(_) => {
                Err(ServiceError::Outdated)
            }
        }
    }
}
