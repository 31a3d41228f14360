//! Custodians unseal a node with their shares.

use crate::world::{World, assert_refused, assert_says, eventually};
use conclave_proto::v1 as wire;
use tonic::Code;

#[tokio::test]
async fn a_wrong_share_is_named_and_the_attempt_goes_on() {
    let mut world = World::unsealed().await;
    world.restart().await;
    let sealed = world.encrypt("app", "demo/first", b"x").await;
    assert_refused(sealed, Code::Unavailable, "NODE_SEALED");

    let status = world.submit(0).await.unwrap();
    assert_eq!(status.attempt.unwrap().submitted_by, ["alice"]);
    let repeated = world.submit(0).await.unwrap_err();
    assert_eq!(repeated.code(), Code::AlreadyExists);
    assert!(repeated.message().contains("alice"), "{repeated}");

    let mangled = mangled(&world);
    let good = std::mem::replace(&mut world.shares[1].share, mangled);
    assert_says(world.submit(1).await, "SHARE_MANGLED", "bob");
    world.shares[1].share = good;
    assert_eq!(
        world.submit(1).await.unwrap().state,
        i32::from(wire::SealState::Unsealed)
    );
    world.encrypt("app", "demo/first", b"x").await.unwrap();
}

fn mangled(world: &World) -> conclave_crypto::Share {
    let mut bytes = world.shares[1].share.expose().to_vec();
    bytes[50] ^= 1;
    conclave_crypto::Share::from_bytes(&bytes).unwrap()
}

/// If the answer to a cancellation is lost, the caller cannot know whether it was recorded. So the share must not
/// count.
#[tokio::test]
async fn a_share_does_not_count_once_somebody_tried_to_cancel() {
    let mut world = World::unsealed().await;
    world.restart().await;
    world.submit(0).await.unwrap();
    let cancel = || wire::CancelRequest::default();
    let stranger = world.custody("app").cancel(cancel()).await;
    stranger.unwrap_err();
    let status = world.custody_status().await;
    assert_eq!(status.attempt.unwrap().submitted_by, ["alice"]);
    world.fill_disk(true);
    let lost = world.custody("alice").cancel(cancel()).await;
    lost.unwrap_err();
    world.fill_disk(false);
    eventually("the share of bob counts", async || {
        world.submit(1).await.is_ok()
    })
    .await;
    let status = world.custody_status().await;
    assert_eq!(status.state, i32::from(wire::SealState::Sealed));
    assert_eq!(status.attempt.unwrap().submitted_by, ["bob"]);
}

#[tokio::test]
async fn a_node_whose_hsm_lost_the_root_key_seals_itself() {
    let world = World::unsealed().await;
    world.hsm.lose();
    eventually("the node is sealed", async || {
        let status = world.custody_status().await;
        status.state == i32::from(wire::SealState::Sealed) && status.seal_reason.contains("HSM")
    })
    .await;
    world.submit(2).await.unwrap();
    world.submit(0).await.unwrap();
    world.encrypt("app", "demo/first", b"x").await.unwrap();
}
