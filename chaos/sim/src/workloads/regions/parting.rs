//! Ends or renews a link, as docs/operate/a-lost-home.md has it.

use super::cluster::{Cluster, until_done};
use super::founding::{link, share_all};
use super::votes::vote_or_attend;
use crate::world::regions::World;
use conclave_admin::Context;
use conclave_admin::custody::sender::SendOptions;
use conclave_admin::regions::{self, Tally};
use conclave_client::v1;
use conclave_core::{ClusterId, Fingerprint};
use std::cell::Cell;

/// What a region does with the keys that it has kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    HandBack,
    Erase,
    /// Needs no custodians, because home lacks nothing.
    Leave,
}

pub(super) async fn take_over(world: &World, region: &Cluster<'_>) {
    let has_taken_over = async || {
        region
            .links(world)
            .await
            .home
            .is_none_or(|home| home.taken_over && !home.has_fenced)
    };
    let vote =
        async |context: Context<'_>| regions::take_over(context, &SendOptions::default()).await;
    let voting = region.convene(world, has_taken_over, async |custodian| {
        vote_or_attend(custodian, "region take-over", "", &vote).await;
    });
    voting.await;
}

/// Ends a split in which the cluster still waits for another site.
pub(super) async fn give_up(world: &World, cluster: &Cluster<'_>) {
    let has_ended = async || cluster.links(world).await.split.is_none();
    let voting = cluster.convene(world, has_ended, async |custodian| {
        let vote = async |context: Context<'_>| {
            regions::parting::give_up(context, &SendOptions::default(), false).await
        };
        custodian.run("region give-up", vote).await;
    });
    voting.await;
}

pub(super) async fn leave(world: &World, region: &Cluster<'_>) {
    while let Some(home) = region.links(world).await.home {
        let id = ClusterId::from_slice(&home.cluster_id).expect("a node wrote it");
        let admin = region.person(world, "admin");
        admin
            .run("region leave", async |context| {
                regions::leave(context, id).await
            })
            .await;
    }
}

/// Takes the region off home's list, without its help.
pub(super) async fn forget(world: &World, region: &Cluster<'_>, home: &Cluster<'_>) {
    let admin = home.client(world, "admin");
    for force in [false, true] {
        let request = v1::RemoveRegionRequest {
            request_id: admin.request_id().into(),
            region: world.sites[region.site].name.to_owned(),
            force,
        };
        until_done(world, || admin.remove_region(request.clone())).await;
    }
}

/// Links a region that has keys of an earlier link. Without a decision, home must lack nothing.
pub(super) async fn link_again(
    world: &World,
    region: &Cluster<'_>,
    home: &Cluster<'_>,
    decision: Option<Decision>,
) {
    if decision == Some(Decision::Erase) {
        erase(world, region, home).await;
    } else if decision == Some(Decision::Leave) {
        leave(world, region).await;
    }
    link(world, region, home).await;
    if decision == Some(Decision::HandBack) {
        hand_back(world, region, home).await;
    }
    share_all(world, region, home).await;
}

pub(super) async fn hand_back(world: &World, region: &Cluster<'_>, home: &Cluster<'_>) {
    let mut links = home.links(world).await.regions.into_iter();
    let link = links.find(|link| link.name == world.sites[region.site].name);
    // If the region has erased its keys already, the check after the run says so.
    let Some(receiver) = link.and_then(|link| Fingerprint::from_slice(&link.hand_back_fingerprint))
    else {
        return;
    };
    let vote = async |context: Context<'_>| {
        regions::hand_back(context, receiver, &SendOptions::default()).await
    };
    let is_done = Cell::new(false);
    let voting = region.convene(
        world,
        async || is_done.get(),
        async |custodian| {
            let tally =
                vote_or_attend(custodian, "region hand-back", &receiver.to_string(), &vote).await;
            is_done.set(is_done.get() || tally == Some(Tally::Done));
        },
    );
    voting.await;
}

async fn erase(world: &World, region: &Cluster<'_>, home: &Cluster<'_>) {
    let id = world.sites[home.site].cluster;
    let has_left = async || region.links(world).await.home.is_none();
    let voting = region.convene(world, has_left, async |custodian| {
        let vote = async |context: Context<'_>| {
            regions::erase(context, id, &SendOptions::default(), false).await
        };
        custodian.run("region leave --erase", vote).await;
    });
    voting.await;
}
