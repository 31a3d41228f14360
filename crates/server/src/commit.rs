//! Commits a command. The caller is told "nothing was done" only if the command is certainly in no log.

use crate::error::ServiceError;
use crate::limits::{PROPOSAL_PAUSE_MAX, PROPOSAL_PAUSE_MIN};
use crate::replica::ReplicaSlot;
use conclave_core::{Command, Outcome};
use conclave_raft::ProposeError;
use tokio::time::{Instant, sleep};

/// Gives a command its seed, and commits it. If the answer is lost and `is_repeatable` is set, proposes the command again
/// until the deadline. So set `is_repeatable` only for commands that `apply` recognises when they are repeated.
///
/// After [`ServiceError::NoQuorum`] the command is in no log. After [`ServiceError::Unknown`] it may be in one.
pub(crate) async fn commit(
    replica: &ReplicaSlot,
    command: Command,
    is_repeatable: bool,
    deadline: Instant,
) -> Result<Outcome, ServiceError> {
    // All proposals of the command have the same seed. Otherwise, `apply` would not recognise a repeated batch.
    let command = Command {
        seed: replica.seed(),
        ..command
    };
    let mut pause = PROPOSAL_PAUSE_MIN;
    let mut lost = None;
    loop {
        match replica.get()?.propose(&command, deadline).await {
            Ok(outcome) => return Ok(outcome),
            Err(ProposeError::Stopped { fault }) => return Err(ServiceError::Storage { fault }),
            Err(ProposeError::NotProposed { why }) => {
                return Err(not_proposed(why, lost));
            }
            Err(ProposeError::Unknown { why }) => {
                if !is_repeatable || Instant::now() + pause >= deadline {
                    return Err(ServiceError::Unknown { why });
                }
                lost = Some(why);
            }
        }
        sleep(pause).await;
        pause = (pause * 2).min(PROPOSAL_PAUSE_MAX);
    }
}

/// Finishes work that commits something, even if the caller goes away.
pub(crate) fn to_its_end<T: Send + 'static>(
    work: impl Future<Output = Result<T, ServiceError>> + Send + 'static,
) -> impl Future<Output = Result<T, ServiceError>> {
    let task = tokio::spawn(work);
    // The text of a panic is not for callers. The panic hook has printed it.
    let lost = |_| ServiceError::Unknown {
        why: "the node's work on the request ended early".to_owned(),
    };
    async move { task.await.map_err(lost)? }
}

/// The error when the last proposal did not reach a log. An earlier proposal whose answer was lost may still be in the
/// log.
fn not_proposed(why: String, lost: Option<String>) -> ServiceError {
    match lost {
        None => ServiceError::NoQuorum { why },
        Some(why) => ServiceError::Unknown { why },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_was_done_only_if_no_proposal_was_lost() {
        let why = || "no node leads at the moment".to_owned();
        assert_eq!(not_proposed(why(), None).reason(), "NO_QUORUM");
        let lost = Some("the stream to leader 2 was closed".to_owned());
        assert_eq!(not_proposed(why(), lost).reason(), "OUTCOME_UNKNOWN");
    }
}
