//! The background jobs of a node: form the cluster, tick, rotate keys, re-wrap data keys, erase destroyed keys, watch the HSM,
//! follow the archive, index the audit log, raise the level, leave the cluster, and recover the storage.

mod archive;
mod audit_index;
mod credentials;
mod eviction;
mod handshake;
mod hsm;
mod leave;
mod level;
mod observations;
mod renewal;
mod rewrap;
pub(crate) mod rotation;

use crate::callers::DiskShares;
use crate::context::NodeContext;
use crate::erasure::erase_destroyed;
use crate::limits::{
    FORM_INTERVAL, SHUTDOWN_MAX, STORAGE_PROBE_INTERVAL, STORAGE_REST, TICK_INTERVAL,
};
use crate::replica::Slot;
use crate::stopping::pause;
use conclave_core::refusal::SharedThing;
use conclave_core::{Body, Command, Level, State};
use conclave_raft::{Replica, Role};
use credentials::warn_daily;
pub(crate) use credentials::{certificate_end, warnings};
pub(crate) use level::check_support;
use rewrap::rewrap_data_keys;
use rotation::rotate_due_keys;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

pub(crate) fn spawn(
    context: &Arc<NodeContext>,
    stopping: &watch::Receiver<bool>,
    tasks: &mut JoinSet<()>,
) {
    tasks.spawn(lead(context.clone(), stopping.clone()));
    for of_primes in [false, true] {
        tasks.spawn(rotate_due_keys(
            context.clone(),
            of_primes,
            stopping.clone(),
        ));
    }
    tasks.spawn(rewrap_data_keys(context.clone(), stopping.clone()));
    tasks.spawn(erase_destroyed(context.clone(), stopping.clone()));
    tasks.spawn(eviction::evict_destroyed(context.clone(), stopping.clone()));
    tasks.spawn(archive::follow_archive(context.clone(), stopping.clone()));
    tasks.spawn(audit_index::index_keyrings(
        context.clone(),
        stopping.clone(),
    ));
    tasks.spawn(level::raise_level(context.clone(), stopping.clone()));
    tasks.spawn(observations::watch_trust(context.clone(), stopping.clone()));
    tasks.spawn(observations::report(context.clone(), stopping.clone()));
    tasks.spawn(leave::leave(context.clone(), stopping.clone()));
    tasks.spawn(renewal::renew(context.clone(), stopping.clone()));
    tasks.spawn(hsm::watch_hsm(context.clone(), stopping.clone()));
    tasks.spawn(watch_storage(context.clone(), stopping.clone()));
    tasks.spawn(handshake::check_handshakes(
        context.clone(),
        stopping.clone(),
    ));
    tasks.spawn(warn_daily(context.clone(), stopping.clone()));
}

/// While this node leads: forms the cluster once, and proposes a tick whenever something is due.
async fn lead(context: Arc<NodeContext>, mut stopping: watch::Receiver<bool>) {
    let mut interval = FORM_INTERVAL;
    while pause(&mut stopping, interval).await {
        let Ok(replica) = context.replica.get() else {
            continue;
        };
        if replica.with_state(|state| state.cluster().is_some()) {
            interval = TICK_INTERVAL;
        }
        if replica.status().role != Role::Leader {
            continue;
        }
        let Some(now) = replica.time() else { continue };
        let body = if replica.with_state(|state| state.cluster().is_some()) {
            replica.with_state(|state| state.is_due(now).then_some(Body::Tick))
        } else {
            Some(first_command(&context, &replica))
        };
        propose(&context, &replica, body).await;
        let shortening = replica.with_state(|state| shortening(&context, state));
        propose(&context, &replica, shortening).await;
    }
}

async fn propose(context: &NodeContext, replica: &Replica, body: Option<Body>) {
    let Some(body) = body else { return };
    let command = Command::new(context.config.node, body);
    let deadline = Instant::now() + TICK_INTERVAL * 5;
    if let Err(error) = replica.propose(&command, deadline).await {
        tracing::debug!(%error, "a tick was not committed; the next one will be");
    }
}

/// For `conclaved dev`, between the first command and the ceremony.
fn shortening(context: &NodeContext, state: &State) -> Option<Body> {
    let wait_ms = context.config.destruction_wait?.as_millis();
    let is_due = state.custody().is_none() && state.keys().short_wait_ms().is_none();
    is_due.then(|| Body::ShortenDestructions {
        wait_ms: wait_ms.try_into().unwrap_or(u64::MAX),
    })
}

/// A new cluster begins at the highest level that all members support, as far as they have answered.
fn first_command(context: &NodeContext, replica: &Replica) -> Body {
    let (cluster, admins) = (context.config.cluster, context.config.admins.clone());
    match replica.levels().into_values().flatten().min() {
        Some(level) if level > Level::FIRST => Body::FormAt {
            cluster,
            admins,
            level,
        },
        Some(_) | None => Body::Form { cluster, admins },
    }
}

/// Notes the free room. When storage fails: says so, takes the replica out (so that others lead and elect), and starts it again once the
/// disk takes writes. A replica whose data is damaged stays out for good, and one that is too old until it is upgraded.
async fn watch_storage(context: Arc<NodeContext>, mut stopping: watch::Receiver<bool>) {
    while pause(&mut stopping, STORAGE_PROBE_INTERVAL).await {
        if let Some(space) = context.env.storage.space() {
            let key_bytes = |state: &State| state.usage_of(SharedThing::Memory).0 as u64;
            let key_bytes = context
                .replica
                .any()
                .map_or(0, |it| it.with_state(key_bytes));
            let reserve = context.settings().disk_reserve_bytes;
            let reserve =
                reserve.unwrap_or_else(|| DiskShares::usual_reserve(space.total, key_bytes));
            context.pipeline.disk.observe(space.free, reserve);
        }
        if let Slot::Running(replica) = context.replica.peek() {
            let Some(fault) = replica.status().fault else {
                continue;
            };
            let (damage, is_too_old) = (replica.damage(), replica.is_too_old());
            if let Some(damage) = &damage {
                condemn(&context, damage);
            } else if is_too_old {
                tracing::error!(fault, "this node takes no part in the cluster any more");
            } else {
                tracing::error!(
                    fault,
                    "storage failed: this node takes no part in the cluster until its storage \
                     works again"
                );
            }
            context.replica.put(Slot::Failed(fault));
            replica.shutdown(SHUTDOWN_MAX / 2).await;
            if damage.is_some() || is_too_old || !pause(&mut stopping, STORAGE_REST).await {
                return;
            }
        }
        if let Err(error) = context.env.storage.probe() {
            tracing::debug!(%error, "storage still fails");
            context.replica.put(Slot::Failed(error.to_string()));
            continue;
        }
        match context.restart_replica().await {
            Ok(()) => tracing::info!("storage works again: this node takes part again"),
            Err(error) => {
                tracing::warn!(
                    %error,
                    "the storage works again, but this node cannot take part in the cluster"
                );
                context.replica.put(Slot::Failed(error.to_string()));
                if let Some(damage) = error.damage() {
                    return condemn(&context, &damage);
                }
            }
        }
    }
}

/// Marks the storage as damaged, so that the node stays out after a restart too.
fn condemn(context: &NodeContext, damage: &str) {
    match context.env.storage.condemn(damage) {
        Ok(()) => tracing::error!(damage, "this node is lost: stop it, and leave it off"),
        Err(error) => tracing::error!(
            damage,
            %error,
            "this node is lost, and its disk could not record this: stop the node, and never start \
             it again"
        ),
    }
}
