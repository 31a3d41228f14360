//! Sealing is for emergencies: nobody delays it, and no unseal that began earlier undoes it.

use crate::bounds::{spawn_decryption, with_slow_rsa_key};
use crate::world::{World, assert_reason, eventually, reason};
use conclave_mem::MemStorage;
use conclave_proto::v1 as wire;
use conclave_server::limits::DEADLINE_MAX;
use std::time::Duration;
use tonic::Request;

/// Longer than any test.
const STUCK: Duration = Duration::from_hours(1);

async fn is_sealed(world: &World) -> bool {
    world.custody_status().await.state == i32::from(wire::SealState::Sealed)
}

#[tokio::test]
async fn nobody_keeps_a_node_from_being_sealed() {
    // A stranger, and a custodian whose call waits for a commit.
    for busy in ["app", "alice"] {
        let world = World::unsealed_on(MemStorage::with_sync_delay(Duration::ZERO)).await;
        world.storage.set_sync_delay(STUCK);
        let mut first = world.custody(busy);
        let mut next = first.clone();
        let cancelling = async {
            // Without this long timeout, the call would give up its turn before the test gives up.
            let mut cancel = Request::new(wire::CancelRequest::default());
            cancel.set_timeout(DEADLINE_MAX);
            let _ = first.cancel(cancel).await;
            std::future::pending::<()>().await;
        };
        let sealing = async {
            // Answered on the same connection, so the call before has begun.
            next.status(wire::CustodyStatusRequest {}).await.unwrap();
            let mut bob = world.custody("bob");
            let seal = bob.seal(wire::SealRequest::default());
            let sealed = eventually("the node is sealed", async || is_sealed(&world).await);
            // The answer comes later: it waits a while for the record.
            futures::future::select(Box::pin(seal), Box::pin(sealed)).await;
            assert!(is_sealed(&world).await);
        };
        tokio::select! {
            biased;
            () = cancelling => {}
            () = sealing => {}
        }
    }
}

#[tokio::test]
async fn a_request_id_that_was_used_before_hides_no_seal() {
    let (world, request_id) = (World::unsealed().await, vec![7; 16]);
    let key = wire::CreateKeyRequest {
        request_id: request_id.clone(),
        name: "demo/other".to_owned(),
        ..wire::CreateKeyRequest::default()
    };
    world.keys("admin").create_key(key).await.unwrap();
    let seal = wire::SealRequest {
        request_id: request_id.clone(),
        ..wire::SealRequest::default()
    };
    world.custody("admin").seal(seal).await.unwrap();
    let cancel = wire::CancelRequest {
        request_id,
        ..wire::CancelRequest::default()
    };
    world.custody("admin").cancel(cancel).await.unwrap();
    let log = world.log().await;
    let last: Vec<_> = log.iter().rev().take(2).map(|it| &*it.operation).collect();
    assert_eq!(last, ["CancelUnseal", "Seal"]);
}

/// Many uses may wait for their turn at the HSM or the cores when a node is sealed.
#[tokio::test]
async fn uses_that_wait_end_when_the_node_is_sealed() {
    let (world, calls) = with_slow_rsa_key().await;
    let uses: Vec<_> = (0..50).map(|_| spawn_decryption(&world, "app")).collect();
    calls.begun.acquire().await.unwrap().forget();
    let mut bob = world.custody("bob");
    bob.seal(wire::SealRequest::default()).await.unwrap();
    for it in uses {
        assert_eq!(reason(&it.await.unwrap()), "NODE_SEALED");
    }
}

#[tokio::test]
async fn a_stranger_is_refused_without_a_turn_at_the_seal() {
    let world = World::unsealed_on(MemStorage::with_sync_delay(Duration::ZERO)).await;
    world.storage.set_sync_delay(STUCK);
    // A custodian has the turn and waits for a commit that does not come. Everybody who needs the turn would wait too.
    let mut alice = world.custody("alice");
    let mut next = alice.clone();
    let holding = tokio::spawn(async move { alice.cancel(wire::CancelRequest::default()).await });
    // Answered on the same connection, so the call before has begun.
    next.status(wire::CustodyStatusRequest {}).await.unwrap();
    let mut stranger = world.custody("app");
    let cancelled = stranger.cancel(wire::CancelRequest::default()).await;
    assert_reason(cancelled, "PERMISSION_DENIED");
    let submitted = stranger.submit_share(wire::SubmitShareRequest::default());
    assert_reason(submitted.await, "PERMISSION_DENIED");
    assert!(!holding.is_finished(), "the strangers had to wait for it");
}

/// Shares that came before a seal do not unseal the node after it.
#[tokio::test]
async fn an_unseal_under_way_does_not_undo_a_seal() {
    let mut world = World::unsealed_on(MemStorage::with_sync_delay(Duration::ZERO)).await;
    world.restart().await;
    world.submit(0).await.unwrap();
    // The share's two commits take a while, and the node is sealed meanwhile.
    world.storage.set_sync_delay(Duration::from_millis(100));
    let mut carol = world.custody("carol");
    let seal = carol.seal(wire::SealRequest::default());
    let (_, sealed) = futures::join!(world.submit(1), seal);
    sealed.unwrap();
    assert!(is_sealed(&world).await);
}
