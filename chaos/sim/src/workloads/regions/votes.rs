//! The custodians' votes in a run with regions, and those of a thief who has the authority and one share.

use super::cluster::{CUSTODIANS, Cluster};
use crate::workloads::person::Person;
use crate::world::machine::Machine;
use crate::world::regions::World;
use conclave_admin::custody::sender::SendOptions;
use conclave_admin::custody::signatures;
use conclave_admin::{Context, Error};
use conclave_checker::shares::{signed_vote, vote_with_share};
use conclave_client::v1;
use conclave_core::{Feature, State};
use conclave_env::Clock as _;

/// Votes with the single command, and returns its outcome. One custodian in three runs `custody attend` instead, and types the
/// `fingerprint` when it asks for one.
pub(super) async fn vote_or_attend<T>(
    mut custodian: Person<'_>,
    command: &'static str,
    fingerprint: &str,
    vote: impl AsyncFnOnce(Context<'_>) -> Result<T, Error>,
) -> Option<T> {
    if custodian.happens_to(2, 3) {
        return custodian.run(command, vote).await;
    }
    fingerprint.clone_into(&mut custodian.dictated);
    custodian.attend().await;
    None
}

/// The thief votes as each custodian: with the public proofs, and with the one share. That must never be enough (P3).
pub(super) async fn forge_approvals(world: &World, home: &Cluster<'_>, link: &v1::Region) {
    if !knows_signatures(home) {
        return;
    }
    let custody = home.custody(world).await;
    let files = CUSTODIANS.map(|name| {
        let kept = world.sites[home.site]
            .folders
            .share_of(name, &custody.set_id);
        kept.expect("the ceremony is over").opened
    });
    let stolen = if custody.requires_signatures {
        signed_vote(&files[0], home.machines[0].clock.now(), &link.decision)
    } else {
        vote_with_share(&files[0])
    };
    for file in &files {
        for vote in [None, Some(stolen.clone())] {
            let request = v1::ApproveRegionRequest {
                region: link.name.clone(),
                fingerprint: link.fingerprint.clone(),
                set_id: custody.set_id.clone(),
                proof: file.share.proof().to_vec(),
                vote,
                ..Default::default()
            };
            let answer = home
                .client(world, file.custodian.as_str())
                .approve_region(request)
                .await;
            if answer.is_ok_and(|link| link.state() == v1::RegionState::Linked) {
                let detail = format!("one share has linked region {}", link.name);
                world.fail("links_take_a_threshold", "P3", detail);
            }
        }
    }
    world.count("forged approvals of a region");
}

/// Half of the clusters without signatures begin to require them. Their regions must go on.
pub(super) async fn require_signatures(world: &World, cluster: &Cluster<'_>) {
    if !(world.plan.seed / 8).is_multiple_of(8) || !knows_signatures(cluster) {
        return;
    }
    let is_required = async || cluster.custody(world).await.requires_signatures;
    let requiring = cluster.convene(world, is_required, async |custodian| {
        let require = async |context: Context<'_>| {
            signatures::require(context, &SendOptions::default(), None, false).await
        };
        custodian.run("custody require-signatures", require).await;
    });
    requiring.await;
    world.count("signatures required later");
}

fn knows_signatures(cluster: &Cluster<'_>) -> bool {
    let replicas = cluster.machines.iter().filter_map(Machine::replica);
    let levels = replicas.map(|replica| replica.with_state(State::level));
    levels
        .min()
        .unwrap_or_default()
        .has(Feature::CustodianSignatures)
}
