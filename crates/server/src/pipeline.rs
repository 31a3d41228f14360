//! The pipeline: use records wait here until they are committed, and only then is a result released (docs/adr/0002). Writes that
//! can share an entry wait in a second queue. A batch whose answer was lost is proposed again, and `apply` counts it once.

mod filling;
mod key_writes;
mod refusals;
mod results;

use crate::callers::{Asker, DiskShares, Slot, Tenant, Turn, Turns};
use crate::commit::commit;
use crate::error::ServiceError;
use crate::limits::{
    LARGE_BYTES, LARGE_WEIGHT, LOG_BYTES_EACH, RECORDS_WAITING_MAX, WRITE_BYTES_MIN,
};
use crate::replica::ReplicaSlot;
use conclave_core::{
    BatchId, Body, Command, NodeId, Outcome, UseBatch, UseRecord, UseRefusal, Verdict,
};
use conclave_env::TaskGroup;
use filling::{Queue, Size};
use key_writes::KeyWrite;
use parking_lot::Mutex;
pub(crate) use refusals::{Judged, Refusals, Refused};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

/// Records of one call, and who waits for their verdicts.
struct Queued {
    records: Vec<UseRecord>,
    verdicts: oneshot::Sender<Result<Vec<Verdict>, ServiceError>>,
    /// Held until the records are committed, even if nobody waits any more. Otherwise a caller could fill the queue.
    held: (Turn, Option<Slot>),
}

/// As many records of a call as one entry takes.
#[derive(Default)]
struct Part {
    records: Vec<UseRecord>,
    /// Of each record, among those of the call.
    places: Vec<usize>,
    /// What counts against the principal's limit.
    weight: Size,
    bytes: usize,
}

struct Committer {
    replica: ReplicaSlot,
    node: NodeId,
    incarnation: AtomicU64,
    batches: Arc<Mutex<(u64, u64)>>,
}

/// Takes use records and writes of keys. Cheap to clone; the pipeline ends when the last clone is dropped.
#[derive(Clone)]
pub struct UsePipeline {
    uses: Queue<Queued>,
    key_writes: Queue<KeyWrite>,
    recorded: Arc<AtomicU64>,
    batches: Arc<Mutex<(u64, u64)>>,
    /// Bytes on their way into the log.
    log: Arc<Turns>,
    pub(crate) disk: Arc<DiskShares>,
}

impl UsePipeline {
    /// Starts the pipeline in `commit_path`. `incarnation` must differ for each start of the node.
    pub fn start(
        commit_path: &TaskGroup,
        replica: ReplicaSlot,
        node: NodeId,
        incarnation: u64,
    ) -> Self {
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
        let (key_writes, writing) = Queue::new(RECORDS_WAITING_MAX, move |_, batch, deadline| {
            of_keys.clone().write(batch, deadline)
        });
        commit_path.spawn(recording);
        commit_path.spawn(writing);
        Self {
            uses,
            key_writes,
            recorded: Arc::default(),
            batches,
            disk: Arc::default(),
            log: Arc::new(Turns::new(
                "earlier requests of this caller were not committed in time",
                LOG_BYTES_EACH,
                None,
            )),
        }
    }

    /// Uses recorded since the start.
    pub fn recorded(&self) -> u64 {
        self.recorded.load(Ordering::Relaxed)
    }

    /// How many batches were proposed since the start, and how many records they had.
    pub(crate) fn batches(&self) -> (u64, u64) {
        *self.batches.lock()
    }

    /// Calls whose records wait for a batch.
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
        Ok(self.log.take(asker, places).await?)
    }

    /// Commits the records of one call, and returns a verdict for each. They share one entry, unless they are too long for it. The
    /// result of a use may be released only after [`Verdict::Recorded`], and must be dropped after an error.
    ///
    /// After [`ServiceError::Unknown`] and [`ServiceError::Storage`] there may be a record. After any other error there
    /// is none.
    pub(crate) async fn record(
        &self,
        records: Vec<UseRecord>,
        slot: Option<Slot>,
        deadline: Instant,
    ) -> Vec<Result<Verdict, ServiceError>> {
        let asker = Asker {
            principal: records.first().map(|it| it.principal.clone()),
            deadline,
        };
        let mut verdicts = vec![Ok(Verdict::Retry); records.len()];
        let mut parts: Vec<Part> = Vec::new();
        for (place, record) in records.into_iter().enumerate() {
            let bytes = record.encoded_bytes();
            if let Err(error) = self.disk.take(|| tenant_of(&record), bytes) {
                verdicts[place] = Err(error);
                continue;
            }
            // Without the credential: a caller cannot make it larger, and it would be a quarter of a small record.
            let weight = Size {
                records: 1,
                bytes: bytes - record.authentication.id().len(),
            };
            let last = parts.pop_if(|it| it.weight.has_room_for(weight));
            let mut part = last.unwrap_or_default();
            part.records.push(record);
            part.places.push(place);
            part.weight.add(weight);
            part.bytes += bytes;
            parts.push(part);
        }
        for mut part in parts {
            let places = std::mem::take(&mut part.places);
            let answer = self.record_part(&asker, part, slot.clone()).await;
            for (number, place) in places.into_iter().enumerate() {
                verdicts[place] = answer.as_ref().map(|all| all[number]).map_err(Clone::clone);
            }
        }
        let recorded = verdicts
            .iter()
            .flatten()
            .filter(|it| **it != Verdict::Retry);
        (self.recorded).fetch_add(recorded.count() as u64, Ordering::Relaxed);
        verdicts
    }

    async fn record_part(
        &self,
        asker: &Asker,
        part: Part,
        slot: Option<Slot>,
    ) -> Result<Vec<Verdict>, ServiceError> {
        let turn = self.log.take(asker, part.weight.bytes).await?;
        let (verdicts, answer) = oneshot::channel();
        let size = Size {
            bytes: part.bytes,
            ..part.weight
        };
        let queued = Queued {
            records: part.records,
            verdicts,
            held: (turn, slot),
        };
        self.uses.push(queued, size, asker.deadline)?;
        outcome(answer, asker.deadline).await
    }
}

fn tenant_of(record: &UseRecord) -> Tenant {
    match &record.key {
        // Anybody can be denied in the name of any keyring.
        Some(key) if !record.refusal.is_some_and(UseRefusal::is_denial) => {
            Tenant::Keyring(key.name.keyring())
        }
        Some(_) | None => Tenant::Principal(record.principal.clone()),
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

/// How much a write of this length counts against its principal's limit. Large ones count several times.
fn weighed(bytes: usize) -> usize {
    bytes.saturating_mul(if bytes > LARGE_BYTES { LARGE_WEIGHT } else { 1 })
}

impl Committer {
    async fn record(self: Arc<Self>, sequence: u64, batch: Vec<Queued>, deadline: Instant) {
        let (mut records, mut waiters) = (Vec::new(), Vec::with_capacity(batch.len()));
        for mut it in batch {
            let first = records.len();
            records.append(&mut it.records);
            waiters.push((first..records.len(), it.verdicts, it.held));
        }
        let count = records.len();
        {
            let (batches, records) = &mut *self.batches.lock();
            (*batches, *records) = (*batches + 1, *records + count as u64);
        }
        let verdicts = match self.propose(sequence, records, deadline).await {
            Ok(verdicts) if verdicts.len() != count => Err(ServiceError::Outdated),
            verdicts => verdicts,
        };
        for (places, waiter, _held) in waiters {
            let own = verdicts.as_ref().map(|all| all[places].to_vec());
            // A caller who stopped waiting has dropped the results, and needs no verdict.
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
            | Outcome::EachWritten(_)
            | Outcome::EachWrittenAtHome(_) => Err(ServiceError::Outdated),
        }
    }
}
