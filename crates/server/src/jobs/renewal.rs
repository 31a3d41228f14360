//! The job that follows a rotation of the software KEK or of the root key (docs/adr/0027). It gives this node the new KEK, says
//! so in the log, and re-wraps key versions. The replicated state shows what is left, so any node can go on.

use crate::context::NodeContext;
use crate::custody::seal_by_itself;
use crate::error::ServiceError;
use crate::limits::{
    RENEWAL_KEYS_EXAMINED_MAX, RENEWAL_REST, REWRAP_GRACE, REWRAP_PATIENCE, TICK_INTERVAL,
};
use crate::stopping::pause;
use conclave_core::custody::{HandoverStep, Renewal};
use conclave_core::limits::REWRAPS_PER_COMMAND_MAX;
use conclave_core::{Change, KekNumber, KeyInfo, KeyName, Refusal, State, VersionNumber, Wrapped};
use conclave_keystore::Keks;
use conclave_raft::{Replica, Role};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

pub(super) async fn renew(context: Arc<NodeContext>, mut stopping: watch::Receiver<bool>) {
    let mut job = Job {
        seen: None,
        since: Instant::now(),
        after: None,
        works: false,
        has_failed: false,
    };
    let mut rest = TICK_INTERVAL;
    while pause(&mut stopping, rest).await {
        let Ok(replica) = context.replica.get() else {
            continue;
        };
        let turn = async {
            follow(&context, &replica).await?;
            verify_links(&context, &replica).await;
            job.rewrap(&context, &replica).await
        };
        rest = turn.await.unwrap_or_else(|error| {
            tracing::warn!(%error, "the keys could not move to the new KEK: the node will try again");
            TICK_INTERVAL
        });
    }
}

/// Brings this node's keys up to date.
async fn follow(context: &NodeContext, replica: &Replica) -> Result<(), ServiceError> {
    // An unseal under way may still put keys of the old root key into the HSM.
    let Ok(turn) = context.seal.turn.try_lock() else {
        return Ok(());
    };
    let look = |state: &State| {
        let custody = state.custody().filter(|it| it.later.first_set.is_some())?;
        Some((
            custody.clone(),
            state.custodians().wrapping_kek()?,
            state.unrenewed().contains(&context.config.node),
        ))
    };
    let Some((custody, wrapping, is_awaited)) = replica.with_state(look) else {
        return Ok(());
    };
    match context.unsealed() {
        Ok(keys) if keys.generation() == custody.generation => {
            keys.follow(&custody, wrapping).await?;
        }
        // The node serves with the old KEK until the new custodians give it their shares. Or its state lags after a restart.
        Ok(keys) if is_awaited || keys.generation() > custody.generation => return Ok(()),
        Ok(_) => seal_by_itself(context, "the root key was rotated".to_owned()).await,
        Err(_) if is_awaited => {
            // After a restart, an old state would make this node destroy newer KEKs.
            context
                .catch_up(replica, Instant::now() + TICK_INTERVAL)
                .await?;
            if replica
                .with_state(look)
                .is_none_or(|(now, ..)| now.generation != custody.generation)
            {
                return Ok(());
            }
            if Keks::find(&context.keystore, context.config.cluster, &custody)
                .await?
                .is_none()
            {
                context.env.hsm.clear().await?;
            }
        }
        Err(_) => {}
    }
    drop(turn);
    if is_awaited {
        tell(
            context,
            HandoverStep::NodeRenewed {
                kek: custody.wrapped.software_kek.kek,
            },
        )
        .await?;
    }
    Ok(())
}

/// Verifies the signers and the links while this node can: after a rotation of the root key, it first needs the new shares. Whoever
/// asks for material reports a failure.
async fn verify_links(context: &NodeContext, replica: &Replica) {
    let (custody, links) = replica.with_state(|state| {
        let links = state
            .regions()
            .linked()
            .map(|(decision, signatures)| (decision, signatures.clone()));
        (
            state.custody().filter(|it| it.signers().is_some()).cloned(),
            links.collect::<Vec<_>>(),
        )
    });
    let (Some(custody), Ok(keys)) = (custody, context.unsealed()) else {
        return;
    };
    if custody.generation == keys.generation() && keys.check_signers(&custody).await.is_ok() {
        for (decision, signatures) in links {
            drop(keys.check_decided(&custody, &decision, &signatures).await);
        }
    }
}

struct Job {
    /// The renewal at the last look, and since when it has not changed.
    seen: Option<Renewal>,
    since: Instant,
    /// Whether this node is going through the keys, and the last key that it has finished.
    works: bool,
    after: Option<KeyName>,
    /// Whether a version could not be unwrapped in this pass over the keys.
    has_failed: bool,
}

impl Job {
    /// Does a part of the work, and returns how long to rest. The leader works. If nothing happens for a while, other nodes do.
    async fn rewrap(
        &mut self,
        context: &NodeContext,
        replica: &Replica,
    ) -> Result<Duration, ServiceError> {
        let (renewal, kek) = replica.with_state(|state| {
            (
                state.custodians().succession().renewal.clone(),
                state.custodians().wrapping_kek(),
            )
        });
        let renewal = renewal.filter(|it| it.is_rewrapping);
        if self.seen != renewal {
            (self.seen, self.since) = (renewal, Instant::now());
        }
        let (Some(_), Some(kek), Ok(keys)) = (&self.seen, kek, context.unsealed()) else {
            (self.works, self.after, self.has_failed) = (false, None, false);
            return Ok(TICK_INTERVAL);
        };
        // The other nodes need a tick to notice that the new KEK wraps.
        let patience = if replica.status().role == Role::Leader {
            2 * TICK_INTERVAL
        } else {
            REWRAP_GRACE
        };
        self.works |= self.since.elapsed() >= patience;
        if !self.works {
            return Ok(TICK_INTERVAL);
        }
        context
            .check_state(replica, Instant::now() + REWRAP_PATIENCE)
            .await?;
        let (due, is_at_end) = replica.with_state(|state| self.next(state, kek));
        let mut versions = Vec::new();
        for (key, number, old) in &due {
            match keys.rewrap((key, *number), old, replica.with_state(State::level)) {
                Ok(new) => versions.push((key.id, *number, new)),
                Err(error) => {
                    tracing::error!(%error, "a version cannot be re-wrapped, so the old KEK stays until the version is destroyed");
                    self.has_failed = true;
                    self.after = self.after.take().max(Some(key.name.clone()));
                }
            }
        }
        if !versions.is_empty() {
            tell(context, HandoverStep::Rewrap(versions)).await?;
        }
        if is_at_end {
            (self.works, self.after, self.since) = (false, None, Instant::now());
            if !std::mem::take(&mut self.has_failed) {
                tell(context, HandoverStep::DropOldKek { kek }).await?;
            }
        }
        Ok(RENEWAL_REST)
    }

    /// The next versions under an older KEK, and whether they are the last.
    fn next(
        &mut self,
        state: &State,
        kek: KekNumber,
    ) -> (Vec<(KeyInfo, VersionNumber, Wrapped)>, bool) {
        let (mut due, after) = (Vec::new(), self.after.clone());
        for (examined, key) in state.keys().list("", after.as_ref()).enumerate() {
            let old = key.versions.iter().filter_map(|(number, version)| {
                let wrapped = version.wrapped.as_ref().filter(|it| it.kek < kek)?;
                Some((key.info.clone(), number, wrapped.clone()))
            });
            due.extend(old.take(REWRAPS_PER_COMMAND_MAX - due.len()));
            if due.len() == REWRAPS_PER_COMMAND_MAX || examined == RENEWAL_KEYS_EXAMINED_MAX {
                return (due, false);
            }
            self.after = Some(key.info.name.clone());
        }
        (due, true)
    }
}

async fn tell(context: &NodeContext, step: HandoverStep) -> Result<(), ServiceError> {
    match context
        .write_as_node(Change::Handover(step), Instant::now() + REWRAP_PATIENCE)
        .await
    {
        // After a conflict, another node was faster, or there is more to do.
        Ok(_) | Err(ServiceError::Refused(Refusal::Conflict)) => Ok(()),
        Err(error) => Err(error),
    }
}
