//! New keys that wait at the same time share one entry of the log (docs/adr/0041).

use super::filling::Size;
use super::{Committer, UsePipeline, outcome, weighed};
use crate::callers::{Asker, Turn};
use crate::commit::commit;
use crate::error::ServiceError;
use crate::limits::NEW_KEY_BYTES_MIN;
use conclave_core::{Body, Command, Outcome, Write, Written};
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::Instant;

pub(super) struct NewKey {
    write: Write,
    answer: oneshot::Sender<Result<Written, ServiceError>>,
    /// Held until the key is committed, even if nobody waits any more.
    turn: Turn,
}

impl UsePipeline {
    /// Commits a write that creates a key. After a conflict nothing was done, and the write may succeed in an entry of its own.
    pub(crate) async fn create_key(
        &self,
        asker: &Asker,
        write: Write,
    ) -> Result<Written, ServiceError> {
        let bytes = write.encoded_bytes();
        let places = weighed(bytes).max(NEW_KEY_BYTES_MIN);
        let turn = self.log.take(asker, places).await?;
        let (answer, answered) = oneshot::channel();
        let new_key = NewKey {
            write,
            answer,
            turn,
        };
        let size = Size { records: 1, bytes };
        self.new_keys.push(new_key, size, asker.deadline)?;
        outcome(answered, asker.deadline).await
    }
}

impl Committer {
    pub(super) async fn create(self: Arc<Self>, batch: Vec<NewKey>, deadline: Instant) {
        let split = |it: NewKey| (it.write, (it.answer, it.turn));
        let (writes, waiters): (_, Vec<_>) = batch.into_iter().map(split).unzip();
        let command = Command::new(self.node, Body::NewKeys(writes));
        let mut answers = match commit(&self.replica, command, true, deadline).await {
            Ok(Outcome::EachWritten(all)) if all.len() == waiters.len() => Ok(all.into_iter()),
            Ok(_) => Err(ServiceError::Outdated),
            Err(error) => Err(error),
        };
        for (waiter, _turn) in waiters {
            let own = match &mut answers {
                Ok(all) => all.next().expect("they were counted").map_err(Into::into),
                Err(error) => Err(error.clone()),
            };
            // The caller may have stopped waiting.
            drop(waiter.send(own));
        }
    }
}
