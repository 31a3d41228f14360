//! The procedures that end or renew a link, as docs/operate/a-lost-home.md has them.

use super::founding::{Cluster, link, share_all, until_done};
use crate::world::regions::World;
use conclave_client::v1;
use conclave_core::{Fingerprint, regions};

/// What a region does with the keys that it has kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    HandBack,
    Erase,
    /// Needs no custodians, because home lacks nothing.
    Leave,
}

pub(super) async fn take_over(world: &World, region: &Cluster<'_>) {
    for file in region.shares {
        let request = v1::TakeOverRequest {
            set_id: file.set.set_id.as_bytes().to_vec(),
            proof: file.share.proof().to_vec(),
            vote: region
                .vote_on(world, file, &regions::Decision::TakeOver)
                .await,
            ..Default::default()
        };
        let custodian = region.client(world, file.custodian.as_str());
        until_done(world, || custodian.take_over(request.clone())).await;
    }
}

pub(super) async fn leave(world: &World, region: &Cluster<'_>) {
    let admin = region.client(world, "admin");
    let request = v1::LeaveHomeRequest {
        request_id: admin.request_id().into(),
    };
    until_done(world, || admin.leave_home(request.clone())).await;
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

async fn hand_back(world: &World, region: &Cluster<'_>, home: &Cluster<'_>) {
    let admin = home.client(world, "admin");
    let all = until_done(world, || admin.get_regions(v1::GetRegionsRequest {}))
        .await
        .regions;
    let link = all
        .into_iter()
        .find(|it| it.name == world.sites[region.site].name);
    // If the region has erased its keys already, the check after the run says so.
    let Some(fingerprint) = link
        .map(|it| it.hand_back_fingerprint)
        .filter(|it| !it.is_empty())
    else {
        return;
    };
    for file in region.shares {
        let receiver = Fingerprint::from_slice(&fingerprint).unwrap_or_default();
        let request = v1::HandBackRequest {
            fingerprint: fingerprint.clone(),
            set_id: file.set.set_id.as_bytes().to_vec(),
            vote: region
                .vote_on(world, file, &regions::Decision::HandBack(receiver))
                .await,
            ..Default::default()
        };
        let custodian = region.client(world, file.custodian.as_str());
        until_done(world, || custodian.hand_back(request.clone())).await;
    }
}

async fn erase(world: &World, region: &Cluster<'_>, home: &Cluster<'_>) {
    for file in region.shares {
        let decision = regions::Decision::Erase(world.sites[home.site].cluster);
        let request = v1::EraseKeptKeysRequest {
            cluster_id: home.id(world),
            set_id: file.set.set_id.as_bytes().to_vec(),
            vote: region.vote_on(world, file, &decision).await,
            ..Default::default()
        };
        let custodian = region.client(world, file.custodian.as_str());
        until_done(world, || custodian.erase_kept_keys(request.clone())).await;
    }
}
