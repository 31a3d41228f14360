//! Group commit: while one batch is being committed, the next one fills. A batch costs much more than a record, so one batch at
//! a time is best. If the nodes are far apart and all commits take long, the next batch does not wait for it.
//!
//! Callers who have just got an answer often call again a moment later. Without a short pause, the next batch begins
//! without them. From then on the callers form two groups, and twice as many batches are committed.

use crate::error::ServiceError;
use crate::limits::{
    BATCH_BYTES_MAX, BATCH_PATIENCE, BATCH_RECORDS_MAX, BATCH_STAGGER, BATCHES_IN_FLIGHT_MAX,
    GATHER_CALLERS_MIN, GATHER_MAX, GATHER_MIN, GATHER_YIELDS_MAX, GATHERS_SKIPPED_MAX,
    SLOW_COMMIT, SLOW_COMMITS_MIN,
};
use conclave_env::task_group::spawn;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::future::ready;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::sync::oneshot::error::RecvError;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

/// Items that wait for a batch.
pub(super) struct Queue<T>(mpsc::Sender<Pending<T>>);

struct Pending<T> {
    item: T,
    size: Size,
    deadline: Instant,
}

/// What one caller adds to a batch. It is never divided.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) records: usize,
    /// In the log.
    pub(super) bytes: usize,
}

impl Size {
    pub(super) fn add(&mut self, more: Self) {
        self.records += more.records;
        self.bytes += more.bytes;
    }

    pub(super) fn has_room_for(self, more: Self) -> bool {
        self.records + more.records <= BATCH_RECORDS_MAX && self.bytes < BATCH_BYTES_MAX
    }
}

impl<T> Clone for Queue<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Queue<T> {
    /// The future calls `commit` with the number, the items and the deadline of each batch. It ends when the last clone of the
    /// queue is dropped and all batches are committed.
    pub(super) fn new<F: Future<Output = ()> + Send + 'static>(
        items_max: usize,
        commit: impl Fn(u64, Vec<T>, Instant) -> F,
    ) -> (Self, impl Future<Output = ()>) {
        let (sender, items) = mpsc::channel(items_max);
        (Self(sender), run(items, commit))
    }

    pub(super) fn waiting(&self) -> usize {
        self.0.max_capacity() - self.0.capacity()
    }

    pub(super) fn push(&self, item: T, size: Size, deadline: Instant) -> Result<(), ServiceError> {
        let pending = Pending {
            item,
            size,
            deadline,
        };
        self.0.try_send(pending).map_err(|error| match error {
            TrySendError::Full(_) => ServiceError::Overloaded {
                what: "requests waiting to be committed",
            },
            TrySendError::Closed(_) => ServiceError::Stopping,
        })
    }
}

async fn run<T, F: Future<Output = ()> + Send + 'static>(
    mut items: mpsc::Receiver<Pending<T>>,
    commit: impl Fn(u64, Vec<T>, Instant) -> F,
) {
    let mut batches = FuturesUnordered::new();
    let mut company = Company::default();
    let mut number = 0;
    let mut begun = Instant::now();
    let mut left_over = None;
    loop {
        let first = tokio::select! {
            biased;
            () = ready(()), if left_over.is_some() => left_over.take(),
            Some(answered) = batches.next() => {
                company.note(&answered, items.len());
                continue;
            }
            first = items.recv() => first,
        };
        let Some(first) = first else { break };
        let mut filling = Filling::begin(first);
        // The next batch waits for those under way, but not long after the last of them began.
        while !batches.is_empty() {
            let has_room = batches.len() < BATCHES_IN_FLIGHT_MAX;
            if has_room && company.slow_commits >= SLOW_COMMITS_MIN {
                filling.take_ready(&mut items).await;
                break;
            }
            tokio::select! {
                biased;
                Some(answered) = batches.next() => {
                    filling.take_waiting(&mut items);
                    company.note(&answered, filling.batch.len());
                }
                () = sleep_until(begun + BATCH_STAGGER), if has_room => break,
            }
        }
        company.gather(&mut filling, &mut items).await;
        filling.take_waiting(&mut items);
        begun = Instant::now();
        left_over = filling.left_over;
        let (callers, deadline) = (
            filling.batch.len(),
            filling.latest.min(begun + BATCH_PATIENCE),
        );
        let committing = commit(number, filling.batch, deadline);
        number += 1;
        batches.push(spawn(async move {
            committing.await;
            let took = begun.elapsed();
            Answered { callers, took }
        }));
    }
    while batches.next().await.is_some() {}
}

struct Filling<T> {
    batch: Vec<T>,
    size: Size,
    /// Did not fit, and begins the next batch.
    left_over: Option<Pending<T>>,
    /// The latest deadline of all items.
    latest: Instant,
}

impl<T> Filling<T> {
    fn begin(first: Pending<T>) -> Self {
        Self {
            batch: vec![first.item],
            size: first.size,
            left_over: None,
            latest: first.deadline,
        }
    }

    fn has_room(&self) -> bool {
        self.left_over.is_none()
            && self.size.has_room_for(Size {
                records: 1,
                bytes: 0,
            })
    }

    fn push(&mut self, next: Pending<T>) {
        if !self.size.has_room_for(next.size) {
            self.left_over = Some(next);
            return;
        }
        self.size.add(next.size);
        self.latest = self.latest.max(next.deadline);
        self.batch.push(next.item);
    }

    fn take_waiting(&mut self, items: &mut mpsc::Receiver<Pending<T>>) {
        while self.has_room() {
            let Ok(next) = items.try_recv() else { break };
            self.push(next);
        }
    }

    /// Also takes those that come before this thread has nothing else to do.
    async fn take_ready(&mut self, items: &mut mpsc::Receiver<Pending<T>>) {
        for _ in 0..GATHER_YIELDS_MAX {
            self.take_waiting(items);
            yield_now().await;
            if items.is_empty() || !self.has_room() {
                return;
            }
        }
    }
}

/// A batch whose callers have their answers.
struct Answered {
    callers: usize,
    /// From the beginning of the batch to its answers.
    took: Duration,
}

/// Decides how long a batch waits for callers who have just got an answer. If they do not call again, pauses become
/// rare.
#[derive(Default)]
struct Company {
    /// How many callers the next batch waits for, and until when.
    expected: Option<(usize, Instant)>,
    /// Pauses skipped since the last pause.
    skipped: u32,
    /// Pauses to skip before the next one.
    skip: u32,
    /// In a row. Load makes many commits slow, but a distance or a slow disk makes all of them slow.
    slow_commits: u32,
}

impl Company {
    /// Call this when a batch was answered. `waiting` is the number of callers in the queue.
    fn note(&mut self, answered: &Result<Answered, RecvError>, waiting: usize) {
        if let Ok(Answered { callers, took }) = answered {
            self.answered(*callers, waiting, *took);
        }
    }

    fn answered(&mut self, callers: usize, waiting: usize, took: Duration) {
        self.slow_commits = if took < SLOW_COMMIT {
            0
        } else {
            self.slow_commits.saturating_add(1)
        };
        if callers < GATHER_CALLERS_MIN {
            return;
        }
        if self.skipped < self.skip {
            self.skipped += 1;
            return;
        }
        // Expects only seven of eight: some callers have finished.
        let expected = waiting + callers - callers / 8;
        // If a commit takes long because the CPU is busy, callers need longer too.
        let patience = (2 * took).clamp(GATHER_MIN, GATHER_MAX);
        self.expected = Some((expected, Instant::now() + patience));
    }

    async fn gather<T>(
        &mut self,
        filling: &mut Filling<T>,
        items: &mut mpsc::Receiver<Pending<T>>,
    ) {
        let Some((expected, until)) = self.expected.take() else {
            return;
        };
        let mut patience = pin!(sleep_until(until));
        while filling.batch.len() < expected && filling.has_room() {
            tokio::select! {
                biased;
                next = items.recv() => match next {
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
    use tokio::time::sleep;

    const QUICK: Duration = Duration::from_micros(500);

    fn pending() -> Pending<()> {
        Pending {
            item: (),
            size: Size {
                records: 1,
                bytes: 100,
            },
            deadline: Instant::now(),
        }
    }

    fn hand_in(to: &mpsc::Sender<Pending<()>>, records: usize) {
        for _ in 0..records {
            assert!(to.try_send(pending()).is_ok());
        }
    }

    /// The size of the next batch, and whether it paused in vain.
    async fn next(company: &mut Company, from: &mut mpsc::Receiver<Pending<()>>) -> (usize, bool) {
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
                yield_now().await;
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
        company.answered(GATHER_CALLERS_MIN - 1, 1, QUICK);
        hand_in(&to, 2);
        assert_eq!(next(&mut company, &mut from).await, (3, false));
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_in_vain_become_rare() {
        let (_to, mut from) = mpsc::channel(BATCH_RECORDS_MAX);
        let mut company = Company::default();
        let mut pauses = 0;
        for _ in 0..1_000 {
            company.answered(GATHER_CALLERS_MIN, 1, QUICK);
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
            company.answered(GATHER_CALLERS_MIN, 1, took);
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
            (BATCH_RECORDS_MAX, false)
        );
        assert_eq!(from.len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_waits_for_the_one_before_unless_all_commits_are_slow() {
        let (began, mut beginnings) = mpsc::unbounded_channel();
        let (queue, running) = Queue::new(8, move |_, _: Vec<()>, _| {
            began.send(Instant::now()).unwrap();
            sleep(2 * SLOW_COMMIT)
        });
        tokio::spawn(running);
        let mut waits = Vec::new();
        for _ in 0..SLOW_COMMITS_MIN {
            for _ in 0..2 {
                let now = Instant::now();
                queue.push((), Size::default(), now).unwrap();
                waits.push(beginnings.recv().await.unwrap() - now);
            }
            sleep(GATHER_MAX).await;
        }
        assert!(waits[1] >= SLOW_COMMIT, "{waits:?}");
        assert_eq!(waits.last(), Some(&Duration::ZERO));
    }

    /// `apply` refuses a batch with more records.
    #[tokio::test(start_paused = true)]
    async fn the_records_of_a_call_stay_together_and_none_is_lost() {
        let (committed, mut batches) = mpsc::unbounded_channel();
        let (queue, running) = Queue::new(8, |_, batch: Vec<usize>, _| {
            committed.send(batch).unwrap();
            ready(())
        });
        for records in [1, BATCH_RECORDS_MAX - 1, 2, BATCH_RECORDS_MAX, 3] {
            let size = Size { records, bytes: 0 };
            queue.push(records, size, Instant::now()).unwrap();
        }
        drop(queue);
        running.await;
        let batches: Vec<_> = std::iter::from_fn(|| batches.try_recv().ok()).collect();
        let max = BATCH_RECORDS_MAX;
        assert_eq!(batches, [vec![1, max - 1], vec![2], vec![max], vec![3]]);
    }

    /// A longer command would be refused, and all uses in the batch with it.
    #[tokio::test(start_paused = true)]
    async fn a_batch_is_bounded_by_all_that_its_records_hold() {
        let (to, mut from) = mpsc::channel(BATCH_RECORDS_MAX);
        for _ in 0..BATCH_RECORDS_MAX {
            let size = Size {
                records: 1,
                bytes: 8_000,
            };
            assert!(to.try_send(Pending { size, ..pending() }).is_ok());
        }
        let mut filling = Filling::begin(pending());
        filling.take_waiting(&mut from);
        let bytes = 8_000 * filling.batch.len();
        assert!(
            (BATCH_BYTES_MAX..2 * BATCH_BYTES_MAX).contains(&bytes),
            "{bytes} bytes"
        );
    }
}
