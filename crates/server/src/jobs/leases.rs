//! The job of a cluster with regions or with a home. At home, each node times the leases, and the leader commits their ends. In a
//! region, each node [asks home](super::following).

use super::following::Follower;
use crate::commit::commit;
use crate::context::NodeContext;
use crate::limits::{LEASE_LOOK_INTERVAL, LINK_COMMIT_PATIENCE, TICK_INTERVAL};
use crate::stopping::{pause, stopped};
use conclave_core::regions::{LinkEvent, Regions};
use conclave_core::{Body, Command};
use conclave_raft::{Replica, Role};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;

pub(super) async fn keep_leases(context: Arc<NodeContext>, mut stopping: watch::Receiver<bool>) {
    let (mut follower, mut rest) = (Follower::default(), LEASE_LOOK_INTERVAL);
    while pause(&mut stopping, rest).await {
        rest = TICK_INTERVAL;
        let Ok(replica) = context.replica.get() else {
            continue;
        };
        let (home, is_home) = replica.with_state(|state| {
            (
                state.regions().home().cloned(),
                !state.regions().links().is_empty(),
            )
        });
        follower.trust(&context, home.as_ref());
        if let Some(home) = home.filter(|it| !it.has_taken_over) {
            rest = tokio::select! {
                biased;
                () = stopped(stopping.clone()) => return,
                rest = Box::pin(follower.turn(&context, &replica, &home)) => rest,
            };
        } else if is_home {
            Box::pin(expire(&context, &replica)).await;
            rest = LEASE_LOOK_INTERVAL;
        }
    }
}

async fn expire(context: &NodeContext, replica: &Replica) {
    let ended = replica.with_state(|state| look(context, state.regions()));
    if ended.is_empty() || replica.status().role != Role::Leader {
        return;
    }
    let deadline = Instant::now() + LINK_COMMIT_PATIENCE;
    let commands = ended
        .into_iter()
        .map(|it| Command::new(context.config.node, Body::Link(it)));
    let commits = commands.map(|it| commit(&context.replica, it, false, deadline));
    for error in futures::future::join_all(commits)
        .await
        .into_iter()
        .filter_map(Result::err)
    {
        tracing::debug!(%error, "the end of a lease was not committed; the node will try again");
    }
}

/// Returns the ends of leases that the log lacks.
fn look(context: &NodeContext, regions: &Regions) -> Vec<LinkEvent> {
    let (mut watches, now) = (context.links.watches.lock(), context.env.clock.uptime());
    let (mut earlier, mut ended) = (std::mem::take(&mut *watches), Vec::new());
    for (name, keyring, share) in regions.shares() {
        let watch = watches
            .entry(share.id)
            .or_insert(earlier.remove(&share.id).unwrap_or_default());
        let (changed, confirmed) = (regions.changed(keyring, share), share.leases.confirmed());
        let behind = watch.behind.filter(|(lacks, _)| confirmed < *lacks);
        watch.behind = behind.or((confirmed < changed).then_some((changed, now)));
        let through = watch.timer.observe(&share.leases, changed, now);
        if let Some(link) = regions
            .links()
            .get(name)
            .filter(|_| share.leases.awaits(through, changed))
        {
            let (link, keyring) = (link.id, keyring.clone());
            ended.push(LinkEvent::Expire {
                link,
                keyring,
                through,
            });
        }
    }
    ended
}
