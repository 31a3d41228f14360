//! A restored home gives the numbers of lost versions to other material, which their compromise or destruction must not reach.

use super::admin::Admin;
use super::cluster::{Cluster, until_done};
use super::founding::link;
use super::parting::{hand_back, take_over};
use super::{keys, lost_rule};
use crate::world::regions::keys::ROTATED;
use crate::world::regions::{HOME, World};
use anyhow::{Context as _, Result, ensure};
use conclave_checker::requests;
use conclave_client::v1::{self, KeyState};
use futures::future::{Either, select};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const PAUSE: Duration = Duration::from_millis(100);
/// A region that keeps its copy sends its states again in this time.
const NEXT_MERGE: Duration = Duration::from_secs(12);
const FENCE_MAX: Duration = Duration::from_secs(10);

/// Before home is lost: removes the rule, compromises the versions 1 and 2, and destroys version 3. The backup has only the first.
pub(super) async fn revoke(world: &World) {
    lost_rule::remove(world, &Cluster::of(world, HOME)).await;
    for _ in 0..3 {
        keys::rotate(&Admin::new(world)).await;
    }
    let admin = world.caller("admin", HOME);
    for version in [1, 2] {
        let request = v1::TransitionRequest {
            request_id: admin.request_id().into(),
            version,
            ..requests::transition(ROTATED)
        };
        until_done(world, || admin.mark_key_compromised(request.clone())).await;
    }
    keys::destroy(world, ROTATED, 3).await;
}

pub(super) async fn return_region(world: &World, region: &Cluster<'_>) -> Result<()> {
    let home = Cluster::of(world, HOME);
    for _ in 0..2 {
        keys::rotate(&Admin::of(world, &home)).await;
    }
    lost_rule::add_another(world, &home).await;
    link(world, region, &home).await;
    let names_conflict = |followed: v1::Home| followed.problem.contains("other material");
    let conflict = async {
        while !region.links(world).await.home.is_some_and(names_conflict) {
            sleep(PAUSE).await;
        }
    };
    // The custodians' command waits until home has taken all keys.
    let voting = Box::pin(hand_back(world, region, &home));
    let is_conflict = matches!(select(voting, Box::pin(conflict)).await, Either::Right(_));
    ensure!(is_conflict, "the region has not kept its copy");
    let admin = home.client(world, "admin");
    let states = async || {
        let key = until_done(world, || admin.get_key(requests::get_key(ROTATED))).await;
        let versions = key.versions.iter().take(3);
        versions.map(v1::KeyVersion::state).collect::<Vec<_>>()
    };
    let merged = states().await;
    ensure!(
        merged == [KeyState::Compromised, KeyState::Active, KeyState::Disabled],
        "the versions 2 and 3 are home's own, and only version 1 is the region's, but their states are {merged:?}"
    );
    lost_rule::check(world, &home).await?;
    let request = v1::TransitionRequest {
        request_id: admin.request_id().into(),
        version: 3,
        ..requests::transition(ROTATED)
    };
    until_done(world, || admin.enable_key(request.clone())).await;
    sleep(NEXT_MERGE).await;
    ensure!(
        states().await[2] == KeyState::Active,
        "the region has made a difference again that home has taken back"
    );
    take_over(world, region).await;
    let is_fenced = async || home.links(world).await.home.is_some_and(|it| it.has_fenced);
    let fence = async {
        while !is_fenced().await {
            sleep(PAUSE).await;
        }
    };
    let fenced = timeout(FENCE_MAX, fence).await;
    fenced.context("the region has taken its copy over, and home is not fenced")
}
