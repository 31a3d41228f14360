//! The use pipeline: use records wait here until they are committed, and only then is a result released
//! (docs/adr/0002).
//!
//! Group commit: while one batch is being committed, the next one fills. A batch costs much more than a record, so one batch at
//! a time is best. If the nodes are far apart and a commit takes long, the next batch does not wait for it. A batch whose
//! answer was lost is proposed again under the same id, and `apply` counts it once.

mod filling;
mod refusals;

use crate::callers::{Asker, Place, Turn, Turns};
use crate::commit::commit;
use crate::error::ServiceError;
use crate::limits::{
    BATCH_PATIENCE, BATCH_STAGGER, BATCHES_IN_FLIGHT_MAX, LARGE_BYTES, LARGE_WEIGHT,
    LOG_BYTES_EACH, RECORDS_WAITING_MAX,
};
use crate::replica::ReplicaSlot;
use conclave_core::{BatchId, Body, Command, NodeId, Outcome, UseBatch, UseRecord, Verdict};
use filling::{Answered, Company, Filling};
use parking_lot::Mutex;
pub(crate) use refusals::{Judged, Refusals, Refused};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout_at};

/// A record and the caller who waits for its verdict.
struct Pending {
    record: Box<UseRecord>,
    /// The length of the encoded record.
    bytes: usize,
    deadline: Instant,
    verdict: oneshot::Sender<Result<Verdict, ServiceError>>,
    held: Held,
}

/// Held until the record is committed, even if its caller no longer waits. Otherwise a caller could fill the queue.
type Held = (Option<Place>, Turn);

type Waiter = (oneshot::Sender<Result<Verdict, ServiceError>>, Held);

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

    /// Records that wait for a batch.
    pub(crate) fn waiting(&self) -> usize {
        RECORDS_WAITING_MAX - self.waiting.capacity()
    }

    /// Waits until the principal has less on its way into the log. Uses and writes enter the log in the order in which
    /// they come, so one principal who sends many would hold up all others. A use or write counts for at least
    /// `bytes_min`.
    pub(crate) async fn turn(
        &self,
        asker: &Asker,
        bytes: usize,
        bytes_min: usize,
    ) -> Result<Turn, ServiceError> {
        let weight = if bytes > LARGE_BYTES { LARGE_WEIGHT } else { 1 };
        let places = bytes.saturating_mul(weight).max(bytes_min);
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
        let asker = Asker {
            principal: Some(record.principal.clone()),
            deadline,
        };
        // Without the credential: a caller cannot make it larger, and it would be a quarter of a small record.
        let (bytes, credential) = (record.encoded_bytes(), record.authentication.id().len());
        let turn = self.turn(&asker, bytes - credential, 0).await?;
        let (verdict, answer) = oneshot::channel();
        self.waiting
            .try_send(Pending {
                record,
                bytes,
                deadline,
                verdict,
                held: (place, turn),
            })
            .map_err(|e| match e {
                mpsc::error::TrySendError::Full(_) => ServiceError::Overloaded {
                    what: "use records waiting to be committed",
                },
                mpsc::error::TrySendError::Closed(_) => ServiceError::Stopping,
            })?;
        match timeout_at(deadline, answer).await {
            Ok(Ok(verdict)) => {
                let verdict = verdict?;
                if matches!(verdict, Verdict::Recorded(_)) {
                    self.recorded.fetch_add(1, Ordering::Relaxed);
                }
                Ok(verdict)
            }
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
                    company.note(&answered, records.len() + 1);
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
            let records = filling.batch.len();
            committer.commit(number, filling.batch).await;
            let took = begun.elapsed();
            Answered { records, took }
        });
    }
    while batches.join_next().await.is_some() {}
}

impl Committer {
    async fn commit(&self, sequence: u64, batch: Vec<Pending>) {
        {
            let (batches, records) = &mut *self.batches.lock();
            (*batches, *records) = (*batches + 1, *records + batch.len() as u64);
        }
        let latest = batch.iter().map(|pending| pending.deadline).max();
        let patience = Instant::now() + BATCH_PATIENCE;
        let deadline = latest.map_or(patience, |latest| latest.min(patience));
        let (records, waiting): (Vec<_>, Vec<_>) = batch
            .into_iter()
            .map(|it| (*it.record, (it.verdict, it.held)))
            .unzip();
        let answer = self.propose(sequence, records, deadline).await;
        // A caller who stopped waiting has dropped the result, and needs no verdict.
        match answer {
            Ok(verdicts) if verdicts.len() == waiting.len() => {
                for ((waiter, _held), verdict) in waiting.into_iter().zip(verdicts) {
                    drop(waiter.send(Ok(verdict)));
                }
            }
            Ok(_) => answer_all(waiting, &ServiceError::Outdated),
            Err(error) => answer_all(waiting, &error),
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

fn answer_all(waiting: Vec<Waiter>, error: &ServiceError) {
    for (waiter, _held) in waiting {
        drop(waiter.send(Err(error.clone())));
    }
}
