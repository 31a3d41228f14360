//! The pipeline: use records wait here until they are committed, and only then is a result released (docs/adr/0002). New keys
//! wait in a second queue. A batch whose answer was lost is proposed again, and `apply` counts it once.

mod filling;
mod new_keys;
mod refusals;

use crate::callers::{Asker, DiskShares, Slot, Tenant, Turn, Turns};
use crate::commit::commit;
use crate::error::ServiceError;
use crate::limits::{
    LARGE_BYTES, LARGE_WEIGHT, LOG_BYTES_EACH, RECORDS_WAITING_MAX, WRITE_BYTES_MIN,
};
use crate::replica::ReplicaSlot;
use conclave_core::{BatchId, Body, Command, NodeId, Outcome, UseBatch, UseRecord, Verdict};
use filling::Queue;
use new_keys::NewKey;
use parking_lot::Mutex;
pub(crate) use refusals::{Judged, Refusals, Refused};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

/// A record, and who waits for its verdict.
struct Queued {
    record: Box<UseRecord>,
    verdict: oneshot::Sender<Result<Verdict, ServiceError>>,
    /// Held until the record is committed, even if nobody waits any more. Otherwise a caller could fill the queue.
    held: (Turn, Option<Slot>),
}

struct Committer {
    replica: ReplicaSlot,
    node: NodeId,
    incarnation: AtomicU64,
    batches: Arc<Mutex<(u64, u64)>>,
}

/// Takes use records and new keys. Cheap to clone; the pipeline ends when the last clone is dropped.
#[derive(Clone)]
pub struct UsePipeline {
    uses: Queue<Queued>,
    new_keys: Queue<NewKey>,
    recorded: Arc<AtomicU64>,
    batches: Arc<Mutex<(u64, u64)>>,
    /// Bytes on their way into the log.
    log: Arc<Turns>,
    pub(crate) disk: Arc<DiskShares>,
}

impl UsePipeline {
    /// Starts the pipeline. `incarnation` must differ for each start of the node. The task ends when the last handle is dropped
    /// and all batches are answered.
    pub fn start(replica: ReplicaSlot, node: NodeId, incarnation: u64) -> (Self, JoinHandle<()>) {
        let committer = Arc::new(Committer {
            replica,
            node,
            incarnation: incarnation.into(),
            batches: Arc::default(),
        });
        let batches = committer.batches.clone();
        let of_keys = committer.clone();
        let (uses, recording) = Queue::new(RECORDS_WAITING_MAX, move |number, batch, deadline| {
            committer.clone().record(number, batch, deadline)
        });
        let (new_keys, creating) = Queue::new(RECORDS_WAITING_MAX, move |_, batch, deadline| {
            of_keys.clone().create(batch, deadline)
        });
        let task = tokio::spawn(async {
            tokio::join!(biased; recording, creating);
        });
        (
            Self {
                uses,
                new_keys,
                recorded: Arc::default(),
                batches,
                disk: Arc::default(),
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
        self.uses.waiting()
    }

    /// Waits until the principal has less on its way into the log. Uses and writes enter the log in the order in which
    /// they come, so one principal who sends many would hold up all others.
    pub(crate) async fn turn_to_write(
        &self,
        asker: &Asker,
        command: &Command,
    ) -> Result<Turn, ServiceError> {
        let places = weighed(command.encoded_bytes()).max(WRITE_BYTES_MIN);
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
        place: Option<Slot>,
        deadline: Instant,
    ) -> Result<Verdict, ServiceError> {
        let asker = Asker {
            principal: Some(record.principal.clone()),
            deadline,
        };
        // Without the credential: a caller cannot make it larger, and it would be a quarter of a small record.
        let (bytes, credential) = (record.encoded_bytes(), record.authentication.id().len());
        let tenant = || match &record.key {
            // Anybody can be refused in the name of any keyring.
            Some(key) if record.refusal.is_none() => Tenant::Keyring(key.name.keyring()),
            Some(_) | None => Tenant::Principal(record.principal.clone()),
        };
        self.disk.take(tenant, bytes)?;
        let turn = self.log.take(&asker, weighed(bytes - credential)).await?;
        let (verdict, answer) = oneshot::channel();
        let queued = Queued {
            record,
            verdict,
            held: (turn, place),
        };
        self.uses.push(queued, bytes, deadline)?;
        let verdict = outcome(answer, deadline).await?;
        if matches!(verdict, Verdict::Recorded(_)) {
            self.recorded.fetch_add(1, Ordering::Relaxed);
        }
        Ok(verdict)
    }
}

/// Waits for the outcome of a request that is in a queue. It may be committed even if the wait ends.
async fn outcome<T>(
    answer: oneshot::Receiver<Result<T, ServiceError>>,
    deadline: Instant,
) -> Result<T, ServiceError> {
    let why = match timeout_at(deadline, answer).await {
        Ok(Ok(answer)) => return answer,
        Ok(Err(_)) => "this node stopped meanwhile".to_owned(),
        Err(_) => "the request was not committed within the deadline".to_owned(),
    };
    Err(ServiceError::Unknown { why })
}

/// How much a record or a write of this length counts against its principal's limit. Large ones count several times.
fn weighed(bytes: usize) -> usize {
    bytes.saturating_mul(if bytes > LARGE_BYTES { LARGE_WEIGHT } else { 1 })
}

impl Committer {
    async fn record(self: Arc<Self>, sequence: u64, batch: Vec<Queued>, deadline: Instant) {
        let split = |it: Queued| (*it.record, (it.verdict, it.held));
        let (records, waiters): (_, Vec<_>) = batch.into_iter().map(split).unzip();
        {
            let (batches, records) = &mut *self.batches.lock();
            (*batches, *records) = (*batches + 1, *records + waiters.len() as u64);
        }
        let verdicts = match self.propose(sequence, records, deadline).await {
            Ok(verdicts) if verdicts.len() != waiters.len() => Err(ServiceError::Outdated),
            verdicts => verdicts,
        };
        for (index, (waiter, _held)) in waiters.into_iter().enumerate() {
            let own = verdicts.as_ref().map(|all| all[index]);
            // A caller who stopped waiting has dropped the result, and needs no verdict.
            drop(waiter.send(own.map_err(Clone::clone)));
        }
    }

    async fn propose(
        &self,
        sequence: u64,
        records: Vec<UseRecord>,
        deadline: Instant,
    ) -> Result<Vec<Verdict>, ServiceError> {
        let id = BatchId {
            incarnation: self.incarnation.load(Ordering::Relaxed),
            sequence,
        };
        let command = Command::new(self.node, Body::Uses(UseBatch::new(id, records)));
        match commit(&self.replica, command, true, deadline).await? {
            Outcome::Verdicts(verdicts) => Ok(verdicts),
            Outcome::BatchRefused => {
                // A late batch of this node's previous process may have ended the incarnation. Later batches get a new one.
                let (ended, order) = (id.incarnation, Ordering::Relaxed);
                let _ =
                    (self.incarnation).compare_exchange(ended, ended.wrapping_add(1), order, order);
                let why = "the batch came too late".to_owned();
                Err(ServiceError::Unknown { why })
            }
            Outcome::None
            | Outcome::Written(_)
            | Outcome::WrittenAtHome(_)
            | Outcome::Compared(_)
            | Outcome::EachWritten(_) => Err(ServiceError::Outdated),
        }
    }
}
