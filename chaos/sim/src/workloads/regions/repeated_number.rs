//! A restored home gives the numbers of lost versions to other material, which their compromise or destruction must not reach.

use super::admin::Admin;
use super::cluster::{Cluster, until_done};
use super::founding::link;
use super::keys;
use super::parting::hand_back;
use crate::world::regions::keys::ROTATED;
use crate::world::regions::{HOME, World};
use anyhow::{Result, ensure};
use conclave_checker::requests;
use conclave_client::v1::{self, KeyState};
use futures::future::{Either, select};
use std::time::Duration;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(100);

/// Before home is lost: compromises the versions 1 and 2, and destroys version 3. The backup has only the first.
pub(super) async fn end_versions(world: &World) {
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
    let key = until_done(world, || admin.get_key(requests::get_key(ROTATED))).await;
    let states: Vec<_> = key
        .versions
        .iter()
        .take(3)
        .map(v1::KeyVersion::state)
        .collect();
    ensure!(
        states == [KeyState::Compromised, KeyState::Active, KeyState::Disabled],
        "the versions 2 and 3 are home's own, and only version 1 is the region's, but their states are {states:?}"
    );
    Ok(())
}
