//! Group commit: a batch takes all items that wait. A few batches may be under way, so that the cores go on with other callers while the
//! disks and the network work (docs/adr/0100).

use crate::error::ServiceError;
use crate::limits::{
    BATCH_BYTES_MAX, BATCH_PATIENCE, BATCH_RECORDS_MAX, BATCHES_IN_FLIGHT_MAX, GATHER_YIELDS_MAX,
};
use conclave_env::task_group::spawn;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::future::ready;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::task::yield_now;
use tokio::time::Instant;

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
    let mut left_over = None;
    let mut number = 0;
    loop {
        let first = tokio::select! {
            biased;
            Some(_) = batches.next() => continue,
            () = ready(()), if left_over.is_some() => left_over.take(),
            first = items.recv() => first,
        };
        let Some(first) = first else { break };
        let mut filling = Filling::begin(first);
        if batches.len() >= BATCHES_IN_FLIGHT_MAX {
            batches.next().await;
        }
        // A lone caller waits for nobody.
        if !batches.is_empty() {
            filling.take_ready(&mut items).await;
        }
        filling.take_waiting(&mut items);
        left_over = filling.left_over;
        let deadline = filling.latest.min(Instant::now() + BATCH_PATIENCE);
        batches.push(spawn(commit(number, filling.batch, deadline)));
        number += 1;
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::sleep;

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

    #[tokio::test(start_paused = true)]
    async fn only_a_few_batches_are_under_way_and_the_next_takes_all_that_have_waited() {
        let (began, mut beginnings) = mpsc::unbounded_channel();
        let (start, commit_time) = (Instant::now(), Duration::from_secs(1));
        let (queue, running) = Queue::new(8, move |_, batch: Vec<()>, _| {
            began.send((start.elapsed(), batch.len())).unwrap();
            sleep(commit_time)
        });
        tokio::spawn(running);
        let push = || queue.push((), Size::default(), start).unwrap();
        for _ in 0..BATCHES_IN_FLIGHT_MAX {
            push();
            assert_eq!(beginnings.recv().await, Some((Duration::ZERO, 1)));
        }
        for _ in 0..5 {
            push();
            sleep(commit_time / 10).await;
        }
        assert_eq!(beginnings.recv().await, Some((commit_time, 5)));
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
