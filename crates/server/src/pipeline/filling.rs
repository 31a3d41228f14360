//! What goes into a batch, and when it is full.
//!
//! Callers who have just got an answer often call again a moment later. Without a short pause, the next batch begins
//! without them. From then on the callers form two groups, and twice as many batches are committed.

use super::Pending;
use crate::limits::{
    BATCH_BYTES_MAX, BATCH_RECORDS_MAX, GATHER_MAX, GATHER_MIN, GATHER_RECORDS_MIN,
    GATHERS_SKIPPED_MAX, JOINED_USES_MAX,
};
use std::pin::pin;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinError;
use tokio::time::{Instant, sleep_until};

pub(super) struct Filling {
    pub(super) batch: Vec<Pending>,
    pub(super) records: usize,
    bytes: usize,
}

impl Filling {
    pub(super) fn begin(first: Pending) -> Self {
        Self {
            records: first.waiter.requests.len(),
            bytes: first.bytes,
            batch: vec![first],
        }
    }

    fn has_room(&self) -> bool {
        self.records + JOINED_USES_MAX <= BATCH_RECORDS_MAX && self.bytes < BATCH_BYTES_MAX
    }

    fn push(&mut self, next: Pending) {
        self.records += next.waiter.requests.len();
        self.bytes += next.bytes;
        self.batch.push(next);
    }

    pub(super) fn take_waiting(&mut self, records: &mut mpsc::Receiver<Pending>) {
        while self.has_room() {
            let Ok(next) = records.try_recv() else { break };
            self.push(next);
        }
    }
}

/// A batch whose callers have their answers.
pub(super) struct Answered {
    pub(super) records: usize,
    /// From the beginning of the batch to its answers.
    pub(super) took: Duration,
}

/// Decides how long a batch waits for callers who have just got an answer. If they do not call again, pauses become
/// rare.
#[derive(Default)]
pub(super) struct Company {
    /// How many records the next batch waits for, and until when.
    expected: Option<(usize, Instant)>,
    /// Pauses skipped since the last pause.
    skipped: u32,
    /// Pauses to skip before the next one.
    skip: u32,
}

impl Company {
    /// Call this when a batch was answered. `waiting` is the number of records in the queue.
    pub(super) fn note(&mut self, answered: &Result<Answered, JoinError>, waiting: usize) {
        if let Ok(Answered { records, took }) = answered {
            self.answered(*records, waiting, *took);
        }
    }

    fn answered(&mut self, records: usize, waiting: usize, took: Duration) {
        if records < GATHER_RECORDS_MIN {
            return;
        }
        if self.skipped < self.skip {
            self.skipped += 1;
            return;
        }
        // Expects only seven of eight: some callers have finished.
        let expected = waiting + records - records / 8;
        // If a commit takes long because the CPU is busy, callers need longer too.
        let patience = (2 * took).clamp(GATHER_MIN, GATHER_MAX);
        self.expected = Some((expected, Instant::now() + patience));
    }

    pub(super) async fn gather(
        &mut self,
        filling: &mut Filling,
        records: &mut mpsc::Receiver<Pending>,
    ) {
        let Some((expected, until)) = self.expected.take() else {
            return;
        };
        let mut patience = pin!(sleep_until(until));
        while filling.records < expected && filling.has_room() {
            tokio::select! {
                biased;
                next = records.recv() => match next {
                    Some(next) => filling.push(next),
                    None => return,
                },
                () = &mut patience => {
                    self.skip = (self.skip * 2).clamp(1, GATHERS_SKIPPED_MAX);
                    self.skipped = 0;
                    return;
                }
            }
        }
        self.skip = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::callers::{Asker, Turns};
    use crate::pipeline::{Request, Waiter};
    use conclave_core::{
        Authentication, EncryptionContext, Later, Operation, PrincipalName, RequestId, UseRecord,
    };
    use futures::FutureExt as _;
    use tokio::sync::oneshot;
    use tokio::task::unconstrained;

    const QUICK: Duration = Duration::from_micros(500);

    fn pending() -> Pending {
        let record = UseRecord {
            request: RequestId([1; 16]),
            attempt: 0,
            principal: PrincipalName::new("ann").unwrap(),
            source: "10.0.0.1".to_owned(),
            operation: Operation::Encrypt,
            key: None,
            destination: None,
            data_key: None,
            context: EncryptionContext::default(),
            destination_context: EncryptionContext::default(),
            aad_replaced: false,
            count: 1,
            refusal: None,
            later: Later::default(),
            authentication: Authentication::Certificate([1; 32]),
            exported_to: None,
            holds: None,
        };
        let (verdicts, _) = oneshot::channel();
        let deadline = Instant::now();
        let asker = Asker {
            principal: None,
            deadline,
        };
        let turns = Turns::new("nobody waits", 1, None);
        let turn = unconstrained(turns.take(&asker, 1)).now_or_never();
        let turn = turn.unwrap().unwrap();
        Pending {
            bytes: record.encoded_bytes(),
            deadline,
            waiter: Waiter {
                requests: vec![Request::in_record(&record, None)],
                verdicts,
                _turn: turn,
            },
            record: Box::new(record),
        }
    }

    fn hand_in(to: &mpsc::Sender<Pending>, records: usize) {
        for _ in 0..records {
            assert!(to.try_send(pending()).is_ok());
        }
    }

    /// The size of the next batch, and whether it paused in vain.
    async fn next(company: &mut Company, from: &mut mpsc::Receiver<Pending>) -> (usize, bool) {
        let before = Instant::now();
        let mut filling = Filling::begin(pending());
        company.gather(&mut filling, from).await;
        filling.take_waiting(from);
        (filling.batch.len(), before.elapsed() >= GATHER_MIN)
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_waits_for_those_who_come_back() {
        let (to, mut from) = mpsc::channel(BATCH_RECORDS_MAX);
        let mut company = Company::default();
        hand_in(&to, 4);
        company.answered(32, 5, QUICK);
        let later = to.clone();
        let coming = tokio::spawn(async move {
            for _ in 0..4 {
                tokio::task::yield_now().await;
                hand_in(&later, 7);
            }
        });
        assert_eq!(next(&mut company, &mut from).await, (33, false));
        coming.await.unwrap();
        assert_eq!(company.skip, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_waits_for_a_few_callers() {
        let (to, mut from) = mpsc::channel(BATCH_RECORDS_MAX);
        let mut company = Company::default();
        company.answered(GATHER_RECORDS_MIN - 1, 1, QUICK);
        hand_in(&to, 2);
        assert_eq!(next(&mut company, &mut from).await, (3, false));
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_in_vain_become_rare() {
        let (_to, mut from) = mpsc::channel(BATCH_RECORDS_MAX);
        let mut company = Company::default();
        let mut pauses = 0;
        for _ in 0..1_000 {
            company.answered(GATHER_RECORDS_MIN, 1, QUICK);
            let (size, has_paused) = next(&mut company, &mut from).await;
            assert_eq!(size, 1);
            pauses += usize::from(has_paused);
        }
        assert!((10..30).contains(&pauses), "{pauses} pauses");
    }

    #[tokio::test(start_paused = true)]
    async fn patience_grows_with_what_committing_takes_and_is_bounded() {
        let (_to, mut from) = mpsc::channel(BATCH_RECORDS_MAX);
        for (took, patience) in [
            (QUICK, GATHER_MIN),
            (3 * QUICK, GATHER_MIN),
            (GATHER_MAX, GATHER_MAX),
        ] {
            let mut company = Company::default();
            company.answered(GATHER_RECORDS_MIN, 1, took);
            let before = Instant::now();
            let mut filling = Filling::begin(pending());
            company.gather(&mut filling, &mut from).await;
            let waited = before.elapsed();
            assert!(waited >= patience && waited < patience + Duration::from_millis(2));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_batch_waits_for_nobody() {
        let (to, mut from) = mpsc::channel(2 * BATCH_RECORDS_MAX);
        let mut company = Company::default();
        company.answered(2 * BATCH_RECORDS_MAX, 1, QUICK);
        hand_in(&to, BATCH_RECORDS_MAX);
        assert_eq!(
            next(&mut company, &mut from).await,
            (BATCH_RECORDS_MAX - JOINED_USES_MAX + 1, false),
            "the next uses may be joined"
        );
        assert_eq!(from.len(), JOINED_USES_MAX);
    }

    /// A longer command would be refused, and all uses in the batch with it.
    #[tokio::test(start_paused = true)]
    async fn a_batch_is_bounded_by_all_that_its_records_hold() {
        let (to, mut from) = mpsc::channel(BATCH_RECORDS_MAX);
        let long = || EncryptionContext::new([("name".to_owned(), "x".repeat(4_000))].into());
        for _ in 0..BATCH_RECORDS_MAX {
            let mut it = pending();
            it.record.context = long().unwrap();
            it.record.destination_context = long().unwrap();
            it.bytes = it.record.encoded_bytes();
            assert!(to.try_send(it).is_ok());
        }
        let mut filling = Filling::begin(pending());
        filling.take_waiting(&mut from);
        let records = filling.batch.iter().map(|it| &*it.record);
        let bytes: usize = records.map(UseRecord::encoded_bytes).sum();
        assert!(
            (BATCH_BYTES_MAX..2 * BATCH_BYTES_MAX).contains(&bytes),
            "{bytes} bytes"
        );
    }
}
