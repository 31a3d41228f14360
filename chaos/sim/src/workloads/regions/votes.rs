//! The custodians' votes in a run with regions, and those of a thief who has the authority and one share.

use super::founding::{Cluster, until_done};
use crate::world::machine::Machine;
use crate::world::regions::World;
use conclave_checker::shares::{signed_vote, submission, vote_with_share};
use conclave_client::v1;
use conclave_core::custody::require_signatures_digest;
use conclave_core::regions::Decision;
use conclave_core::{ClusterId, Level, Revision, State};
use conclave_crypto::ShareFile;
use conclave_env::Clock as _;

/// Runs with regions have every eighth seed.
pub(super) fn ceremony_requires_signatures(world: &World) -> bool {
    !(world.plan.seed / 8).is_multiple_of(4)
}

impl Cluster<'_> {
    pub(super) async fn requires_signatures(&self, world: &World) -> bool {
        let admin = self.client(world, "admin");
        let status = until_done(world, || admin.custody_status(v1::CustodyStatusRequest {}));
        status.await.requires_signatures
    }

    pub(super) async fn home(&self, world: &World) -> Option<v1::Home> {
        let admin = self.client(world, "admin");
        until_done(world, || admin.get_regions(v1::GetRegionsRequest {}))
            .await
            .home
    }

    pub(super) async fn vote(
        &self,
        world: &World,
        file: &ShareFile,
        decision: &str,
    ) -> Option<v1::CustodianVote> {
        Some(if self.requires_signatures(world).await {
            signed_vote(file, self.machines[0].clock.now(), decision)
        } else {
            vote_with_share(file)
        })
    }

    /// For a decision of a region's custodians.
    pub(super) async fn vote_on(
        &self,
        world: &World,
        file: &ShareFile,
        decision: &Decision,
    ) -> Option<v1::CustodianVote> {
        let home = self.home(world).await.unwrap_or_default();
        let cluster = ClusterId::from_slice(&home.cluster_id).unwrap_or_default();
        self.vote(
            world,
            file,
            &decision.text(cluster, Revision(home.since_revision)),
        )
        .await
    }

    fn level(&self) -> Level {
        let replicas = self.machines.iter().filter_map(Machine::replica);
        replicas
            .map(|it| it.with_state(State::level))
            .min()
            .unwrap_or_default()
    }
}

/// The thief votes as each custodian: with the public proofs, and with the one share. That must never be enough (P3).
pub(super) async fn forge_approvals(world: &World, home: &Cluster<'_>, link: &v1::Region) {
    if home.level() < Level::FOURTH {
        return;
    }
    let stolen = home.vote(world, &home.shares[0], &link.decision).await;
    for (file, vote) in home
        .shares
        .iter()
        .flat_map(|it| [(it, None), (it, stolen.clone())])
    {
        let thief = home.client(world, file.custodian.as_str());
        let answer = thief.approve_region(approval(file, link, vote)).await;
        if answer.is_ok_and(|it| it.state() == v1::RegionState::Linked) {
            let detail = format!("one share has linked region {}", link.name);
            world.fail("links_take_a_threshold", "P3", detail);
        }
    }
    world.count("forged approvals of a region");
}

pub(super) fn approval(
    file: &ShareFile,
    link: &v1::Region,
    vote: Option<v1::CustodianVote>,
) -> v1::ApproveRegionRequest {
    v1::ApproveRegionRequest {
        region: link.name.clone(),
        fingerprint: link.fingerprint.clone(),
        set_id: file.set.set_id.as_bytes().to_vec(),
        proof: file.share.proof().to_vec(),
        vote,
        ..Default::default()
    }
}

/// Half of the clusters without signatures begin to require them. Their regions must go on.
pub(super) async fn require_signatures(world: &World, cluster: &Cluster<'_>) {
    if !(world.plan.seed / 8).is_multiple_of(8) || cluster.level() < Level::FOURTH {
        return;
    }
    while !cluster.requires_signatures(world).await {
        for file in cluster.shares {
            let custodian = world.client(file.custodian.as_str(), &cluster.machines[..1], false);
            let all = until_done(world, || custodian.get_regions(v1::GetRegionsRequest {})).await;
            let links = all.regions.iter().map(|it| it.decision.as_str());
            let request = v1::SubmitShareRequest {
                handover_digest: require_signatures_digest((file.cluster, file.set.set_id), links)
                    .into(),
                ..submission(file)
            };
            until_done(world, || custodian.submit_share(request.clone())).await;
        }
    }
    world.count("signatures required later");
}
