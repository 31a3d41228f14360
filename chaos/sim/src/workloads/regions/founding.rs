//! Founds the clusters, links the regions, and shares the keyrings. No fault begins before this is done.

use super::admin::Admin;
use super::ceremony;
use super::cluster::{Cluster, until_done};
use super::keys::create;
use super::votes::{forge_approvals, vote_or_attend};
use crate::world::hosts::web;
use crate::world::regions::keys::{KEYRINGS, KEYS, LEAKED, PORTAL_RULE};
use crate::world::regions::{HOME, STANDBY, World};
use conclave_admin::custody::sender::SendOptions;
use conclave_admin::{Context, regions};
use conclave_client::v1;
use conclave_mem::AUTHORITY;
use futures::future::join_all;
use std::time::Duration;

pub(super) async fn found(world: &World) {
    join_all(
        (0..world.sites.len())
            .map(|site| Box::pin(ceremony::hold(world, Cluster::of(world, site)))),
    )
    .await;
    let admin = world.caller("admin", HOME);
    for rule in ["allow app user on *", PORTAL_RULE] {
        let request = v1::ChangeRulesRequest {
            add: vec![rule.to_owned()],
            ..Default::default()
        };
        until_done(world, || admin.change_rules(request.clone())).await;
    }
    for name in KEYS.into_iter().chain([LEAKED]) {
        create(world, &admin, name).await;
    }
}

pub(super) async fn link_all(world: &World) {
    let home = &Cluster::of(world, HOME);
    let regions = (1..world.sites.len()).map(|site| Cluster::of(world, site));
    join_all(regions.map(async |region| {
        link(world, &region, home).await;
        share_all(world, &region, home).await;
    }))
    .await;
}

/// Home may not have heard the region yet, or still wait for an erasure. In a pair, [`STANDBY`] means the site that is not home.
pub(super) async fn share(
    world: &World,
    admin: &Admin<'_>,
    site: usize,
    (keyring, lease): (&str, Duration),
) {
    let shared = admin.change(None, async |admin, mut request_id| {
        let site = if site == STANDBY {
            world.standby()
        } else {
            site
        };
        // After a switchover this is another request, and the new home knows the id of the first.
        if site == HOME {
            request_id.reverse();
        }
        let request = v1::ShareKeyringRequest {
            request_id,
            region: world.sites[site].name.to_owned(),
            keyring: keyring.to_owned(),
            lease: lease.try_into().ok(),
            ..Default::default()
        };
        admin.share_keyring(request).await
    });
    shared.await;
}

/// Makes `region` call `home`. If the region requires signatures, another home needs the votes of its custodians.
pub(super) async fn follow(world: &World, region: &Cluster<'_>, home: &Cluster<'_>) -> v1::Home {
    let request = v1::FollowHomeRequest {
        cluster_id: home.id(world),
        web_addresses: home
            .machines
            .iter()
            .map(|machine| web(machine.id))
            .collect(),
        authorities: vec![AUTHORITY.to_vec()],
        ..Default::default()
    };
    if region.custody(world).await.requires_signatures {
        let has_no_other = async || {
            let present = region.links(world).await.home;
            present.is_none_or(|present| present.cluster_id == request.cluster_id)
        };
        let approving = region.convene(world, has_no_other, async |custodian| {
            let approve = async |context: Context<'_>| {
                regions::follow(context, request.clone(), Some(&SendOptions::default())).await
            };
            custodian.run("region follow --approve", approve).await;
        });
        approving.await;
    }
    let follow = async |context: Context<'_>| regions::follow(context, request.clone(), None).await;
    region.administer(world, "region follow", follow).await
}

pub(super) async fn link(world: &World, region: &Cluster<'_>, home: &Cluster<'_>) {
    let (admin, name) = (home.client(world, "admin"), world.sites[region.site].name);
    let v1::Home {
        offer, fingerprint, ..
    } = follow(world, region, home).await;
    let request = v1::AddRegionRequest {
        request_id: admin.request_id().into(),
        region: name.to_owned(),
        offer,
        ..Default::default()
    };
    let link = until_done(world, || admin.add_region(request.clone())).await;
    forge_approvals(world, home, &link).await;
    let is_linked = async || {
        let is_it =
            |link: &v1::Region| link.name == name && link.state() == v1::RegionState::Linked;
        home.links(world).await.regions.iter().any(is_it)
    };
    let approve = async |context: Context<'_>| {
        regions::approve(
            context,
            name.to_owned(),
            fingerprint.clone(),
            &SendOptions::default(),
        )
        .await
    };
    let approving = home.convene(world, is_linked, async |custodian| {
        vote_or_attend(custodian, "region approve", &fingerprint, &approve).await;
    });
    approving.await;
}

pub(super) async fn share_all(world: &World, region: &Cluster<'_>, home: &Cluster<'_>) {
    let admin = Admin::of(world, home);
    join_all(KEYRINGS.map(|keyring| share(world, &admin, region.site, (keyring, world.lease))))
        .await;
}
