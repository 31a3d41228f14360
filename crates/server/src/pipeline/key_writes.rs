//! Creations, rotations and destructions that wait at the same time share one entry of the log (docs/adr/0071).

use super::filling::Size;
use super::{Committer, UsePipeline, outcome, weighed};
use crate::callers::{Asker, Turn};
use crate::commit::commit;
use crate::error::ServiceError;
use crate::limits::SHARED_WRITE_BYTES_MIN;
use conclave_core::{Body, Command, Outcome, Write};
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::Instant;

pub(super) struct KeyWrite {
    write: Write,
    answer: oneshot::Sender<Result<Outcome, ServiceError>>,
    /// Held until the write is committed, even if nobody waits any more.
    turn: Turn,
}

impl UsePipeline {
    /// Commits a write with others, and returns its own outcome. After a conflict nothing was done, and the write may succeed in an
    /// entry of its own.
    pub(crate) async fn write_with_others(
        &self,
        asker: &Asker,
        write: Write,
    ) -> Result<Outcome, ServiceError> {
        let bytes = write.encoded_bytes();
        let places = weighed(bytes).max(SHARED_WRITE_BYTES_MIN);
        let turn = self.log.take(asker, places).await?;
        let (answer, answered) = oneshot::channel();
        let queued = KeyWrite {
            write,
            answer,
            turn,
        };
        let size = Size { records: 1, bytes };
        self.key_writes.push(queued, size, asker.deadline)?;
        outcome(answered, asker.deadline).await
    }
}

impl Committer {
    pub(super) async fn write(self: Arc<Self>, batch: Vec<KeyWrite>, deadline: Instant) {
        let split = |it: KeyWrite| (it.write, (it.answer, it.turn));
        let (writes, waiters): (_, Vec<_>) = batch.into_iter().map(split).unzip();
        let command = Command::new(self.node, Body::KeyWrites(writes));
        let each: Result<Vec<_>, _> = match commit(&self.replica, command, true, deadline).await {
            Ok(Outcome::EachWritten(all)) => Ok(all.into_iter().map(Outcome::Written).collect()),
            Ok(Outcome::EachWrittenAtHome(all)) => {
                Ok(all.into_iter().map(Outcome::WrittenAtHome).collect())
            }
            Ok(_) => Err(ServiceError::Outdated),
            Err(error) => Err(error),
        };
        let mut each = each.map(Vec::into_iter);
        for (waiter, _turn) in waiters {
            let own = match &mut each {
                Ok(all) => all.next().ok_or(ServiceError::Outdated),
                Err(error) => Err(error.clone()),
            };
            // The caller may have stopped waiting.
            drop(waiter.send(own));
        }
    }
}
