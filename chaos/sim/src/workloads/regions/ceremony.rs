//! The ceremony and the unseal of one cluster in a run with regions.

use super::cluster::{CUSTODIANS, Cluster};
use crate::workloads::commands::IDENTITY;
use crate::world::machine::Machine;
use crate::world::regions::World;
use conclave_admin::custody::sender::SendOptions;
use futures::future::{join, join_all};
use std::time::Duration;
use tokio::time::sleep;

const THRESHOLD: u32 = 2;
const PAUSE: Duration = Duration::from_millis(100);

/// Returns when all nodes are unsealed. The tokens keep the KEKs, so a node is unsealed once.
pub(super) async fn hold(world: &World, cluster: Cluster<'_>) {
    let enrol = async |name| {
        let identity = cluster.person(world, name).file(IDENTITY);
        while cluster.person(world, name).join(&identity).await.is_none() {
            sleep(PAUSE).await;
        }
    };
    join_all(CUSTODIANS.map(enrol)).await;
    // Runs with regions have every eighth seed. Only `custody init` can leave the signatures off.
    if (world.plan.seed / 8).is_multiple_of(4) {
        by_hand(world, &cluster).await;
    } else {
        lead(world, &cluster).await;
    }
    unseal(world, &cluster).await;
}

pub(super) async fn unseal(world: &World, cluster: &Cluster<'_>) {
    // After a ceremony that was given up, its node still has that root key for a moment.
    let is_unsealed = async || {
        let mut sets = cluster.machines.iter().map(Machine::unsealed_by);
        let first = sets.next().flatten();
        first.is_some() && sets.all(|set| set == first)
    };
    let unsealing = cluster.convene(world, is_unsealed, async |custodian| {
        if custodian.happens_to(1, 2) {
            custodian.unseal(&SendOptions::default(), &[]).await;
        } else {
            custodian.attend().await;
        }
    });
    unsealing.await;
}

async fn lead(world: &World, cluster: &Cluster<'_>) {
    let leading = async {
        while cluster
            .person(world, "admin")
            .ceremony(&CUSTODIANS, THRESHOLD)
            .await
            .is_none()
        {
            sleep(PAUSE).await;
        }
    };
    let attending = join_all(CUSTODIANS.map(async |name| {
        while cluster.person(world, name).attend().await.is_none() {
            sleep(PAUSE).await;
        }
    }));
    join(leading, attending).await;
}

async fn by_hand(world: &World, cluster: &Cluster<'_>) {
    let init = async || {
        cluster
            .person(world, "admin")
            .init(&CUSTODIANS, THRESHOLD, false, &CUSTODIANS)
            .await
    };
    while init().await.is_none() {
        sleep(PAUSE).await;
    }
    let is_confirmed = async || {
        let custodians = cluster.custody(world).await.custodians;
        !custodians.is_empty() && custodians.iter().all(|custodian| custodian.confirmed)
    };
    cluster
        .convene(world, is_confirmed, async |custodian| {
            custodian.confirm().await;
        })
        .await;
}
