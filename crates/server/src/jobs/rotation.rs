//! Makes new versions of keys, and runs the job that rotates keys whose period has passed.

use crate::callers::Asker;
use crate::context::NodeContext;
use crate::error::ServiceError;
use crate::limits::{
    MATERIAL_PATIENCE, ROTATION_GRACE, ROTATION_PATIENCE, ROTATIONS_AT_ONCE_MAX,
    ROTATIONS_EXAMINED_MAX, ROTATIONS_PER_TURN_MAX, TICK_INTERVAL,
};
use crate::stopping::pause;
use conclave_core::{
    Change, Feature, Key, KeyId, KeyName, Protection, Refusal, State, TimeMs, VersionNumber,
    Wrapped,
};
use conclave_keystore::{VersionPlace, is_made_of_primes};
use conclave_raft::{Replica, Role};
use futures::future::join_all;
use std::iter;
use std::ops::ControlFlow;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;

pub(crate) struct NextVersion {
    name: KeyName,
    pub(crate) place: VersionPlace,
}

impl NextVersion {
    pub(crate) fn of(
        context: &NodeContext,
        key: &Key,
        state: &State,
    ) -> Result<Self, ServiceError> {
        Ok(Self {
            name: key.info.name.clone(),
            place: context.unsealed()?.next_place(key, state)?,
        })
    }

    /// Makes the material, in turn with others who ask.
    pub(crate) async fn make(
        self,
        context: &NodeContext,
        asker: &Asker,
    ) -> Result<Change, ServiceError> {
        let Self { name, place } = self;
        let unsealed = context.unsealed()?;
        let material = unsealed.generate(place, asker).await?;
        Ok(Change::RotateKey {
            name,
            id: place.id,
            version: place.version,
            material: Box::new(material),
        })
    }
}

/// A rotation without material, to check permission.
pub(crate) fn asked(name: KeyName) -> Change {
    Change::RotateKey {
        name,
        id: KeyId::default(),
        version: VersionNumber::default(),
        material: Box::new(Wrapped::nothing().into()),
    }
}

/// Rotates keys whose period has passed. Normally the leader does this. If it does not (it may be sealed), another node
/// does it after a while. If two nodes rotate the same key, only the first rotation counts.
///
/// Keys that are made `of_primes` have their own job, because this job may wait long for its turn at making primes.
pub(crate) async fn rotate_due_keys(
    context: Arc<NodeContext>,
    of_primes: bool,
    mut stopping: watch::Receiver<bool>,
) {
    while pause(&mut stopping, TICK_INTERVAL).await {
        let (Ok(replica), Ok(_)) = (context.replica.get(), context.unsealed()) else {
            continue;
        };
        // Earlier levels cannot prepare a rotation, and the setting must not be ignored.
        if context.settings().keys.rotation_waits_for_backup
            && !replica.with_state(|state| state.has(Feature::PreparedRotations))
        {
            continue;
        }
        let mut due = due_now(&context, &replica, of_primes)
            .into_iter()
            .peekable();
        // Primes and HSMs are slow, so at most one such key is under way.
        let is_quick = |it: &NextVersion| !of_primes && it.place.protection == Protection::Software;
        while let Some(first) = due.next() {
            let others = iter::from_fn(|| due.next_if(is_quick));
            let some = iter::once(first).chain(others).take(ROTATIONS_AT_ONCE_MAX);
            let rotations: Vec<_> = some.map(|it| rotate_or_warn(&context, it)).collect();
            if join_all(rotations).await.iter().any(ControlFlow::is_break) {
                break;
            }
        }
    }
}

async fn rotate_or_warn(context: &NodeContext, next: NextVersion) -> ControlFlow<()> {
    let name = next.name.clone();
    let Err(error) = rotate(context, next).await else {
        return ControlFlow::Continue(());
    };
    tracing::warn!(
        key = %name,
        %error,
        "a key should have been rotated, but was not: the node will try again"
    );
    // A problem with one key must not stop the rotation of the others.
    if matches!(error, ServiceError::Refused(_)) {
        ControlFlow::Continue(())
    } else {
        ControlFlow::Break(())
    }
}

fn due_now(context: &NodeContext, replica: &Replica, of_primes: bool) -> Vec<NextVersion> {
    let Some(now) = replica.time() else {
        return Vec::new();
    };
    let grace = if replica.status().role == Role::Leader {
        0
    } else {
        u64::try_from(ROTATION_GRACE.as_millis()).unwrap_or(u64::MAX)
    };
    let at = TimeMs(now.0.saturating_sub(grace));
    replica.with_state(|state| {
        let due = state.due_rotations(at).take(ROTATIONS_EXAMINED_MAX);
        due.filter(|key| is_made_of_primes(key.info.algorithm) == of_primes)
            .take(ROTATIONS_PER_TURN_MAX)
            // A node that lacks a new KEK has it a moment later.
            .filter_map(|key| NextVersion::of(context, key, state).ok())
            .collect()
    })
}

async fn rotate(context: &NodeContext, next: NextVersion) -> Result<(), ServiceError> {
    let asker = Asker {
        principal: None,
        deadline: Instant::now() + MATERIAL_PATIENCE,
    };
    let mut change = next.make(context, &asker).await?;
    if context.settings().keys.rotation_waits_for_backup
        && let Change::RotateKey {
            name,
            id,
            version,
            material,
        } = change
    {
        change = Change::PrepareRotation {
            name,
            id,
            version,
            material,
        };
    }
    let deadline = Instant::now() + ROTATION_PATIENCE;
    match context.write_as_node(change, deadline).await {
        // Another node was faster, or the period changed.
        Ok(_) | Err(ServiceError::Refused(Refusal::Conflict)) => Ok(()),
        Err(error) => Err(error),
    }
}
