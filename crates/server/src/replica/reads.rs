//! Calls that need a consistent read ask the leader together. The leader's answer is good for all calls that came before the
//! question was sent. So a node sends the leader one question at a time, however many calls wait.

use super::ReplicaSlot;
use crate::error::ServiceError;
use crate::limits::DEADLINE_DEFAULT;
use conclave_core::LogIndex;
use conclave_raft::ReadError;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Instant, timeout_at};

type ReadIndex = Result<LogIndex, ServiceError>;
type Question = Shared<BoxFuture<'static, ReadIndex>>;

/// Waits until this node has applied all that was acknowledged anywhere before.
pub(crate) struct Reads {
    replica: ReplicaSlot,
    slot: Arc<Slot>,
}

#[derive(Default)]
struct Slot {
    /// The next question, not sent yet.
    next: Mutex<Option<Question>>,
    /// Held while a question is sent and answered.
    turn: AsyncMutex<()>,
    asked: AtomicU64,
}

impl Slot {
    /// Joins the next question. If there is none yet, `ask` will send it.
    fn join(self: &Arc<Self>, ask: impl Future<Output = ReadIndex> + Send + 'static) -> Question {
        let mut next = self.next.lock();
        if let Some(question) = &*next {
            return question.clone();
        }
        let slot = self.clone();
        // A separate task, so that no caller can delay the answer for the others.
        let question = tokio::spawn(async move {
            let _turn = slot.turn.lock().await;
            // Later callers need a new question.
            slot.next.lock().take();
            slot.asked.fetch_add(1, Ordering::Relaxed);
            ask.await
        });
        let answer = question.map(|answer| answer.unwrap_or(Err(ServiceError::Stopping)));
        next.insert(answer.boxed().shared()).clone()
    }
}

impl Reads {
    pub(crate) fn new(replica: ReplicaSlot) -> Self {
        let slot = Arc::default();
        Self { replica, slot }
    }

    /// Questions since the start.
    pub(crate) fn asked(&self) -> u64 {
        self.slot.asked.load(Ordering::Relaxed)
    }

    pub(crate) async fn catch_up(&self, deadline: Instant) -> ReadIndex {
        let replica = self.replica.clone();
        let question = self.slot.join(async move {
            let read = replica
                .get()?
                .read_index(Instant::now() + DEADLINE_DEFAULT)
                .await;
            read.map_err(|error| match error {
                ReadError::Unavailable { why } => ServiceError::NoQuorum { why },
                ReadError::Stopped { fault } => ServiceError::Storage { fault },
            })
        });
        timeout_at(deadline, question).await.unwrap_or_else(|_| {
            let why = "this node did not catch up with the leader within the deadline".to_owned();
            Err(ServiceError::NoQuorum { why })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use tokio::task::yield_now;

    /// Each answer is the number of its question. A call that comes during a question needs the next one.
    #[tokio::test]
    async fn an_answer_is_for_those_who_came_before_the_question() {
        let slot = Arc::new(Slot::default());
        let asked = Arc::new(AtomicU64::new(0));
        let ask = || {
            let asked = asked.clone();
            async move {
                let number = asked.fetch_add(1, Ordering::Relaxed);
                yield_now().await;
                Ok(LogIndex(number))
            }
        };
        let mut first = slot.join(ask());
        yield_now().await;
        assert!((&mut first).now_or_never().is_none(), "it is being asked");
        let later: Vec<_> = (0..100).map(|_| slot.join(ask())).collect();
        assert_eq!(first.await.unwrap(), LogIndex(0));
        for answer in join_all(later).await {
            assert_eq!(answer.unwrap(), LogIndex(1));
        }
        assert_eq!(asked.load(Ordering::Relaxed), 2);
    }
}
