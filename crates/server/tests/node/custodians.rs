//! Custodians register and confirm themselves, so that one administrator cannot be all of them.

use crate::ceremony::CUSTODIANS;
use crate::world::{World, assert_reason, assert_says};
use conclave_proto::v1 as wire;

fn key(name: &str) -> wire::CreateKeyRequest {
    wire::CreateKeyRequest {
        name: name.to_owned(),
        ..wire::CreateKeyRequest::default()
    }
}

#[tokio::test]
async fn one_administrator_cannot_be_all_custodians() {
    let mut world = World::start().await;
    let refused = world.init(&CUSTODIANS).await;
    assert_says(refused, "CUSTODIAN_NOT_JOINED", "alice, bob, carol");
    world.hold_ceremony().await;
    world.restart().await;
    // Somebody else's share does not count, whoever submits it and whatever roles they have.
    for (by, expected) in [
        ("admin", "PERMISSION_DENIED"),
        ("alice", "SHARE_OF_ANOTHER"),
    ] {
        assert_reason(world.submit_as(by, 1).await, expected);
    }
    assert!(world.custody_status().await.attempt.is_none());
}

#[tokio::test]
async fn no_key_is_made_before_every_custodian_has_confirmed() {
    let mut world = World::start().await;
    for name in CUSTODIANS {
        world.join(name).await;
    }
    let joined = world.custody_status().await.joined;
    let joined: Vec<_> = joined.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(joined, CUSTODIANS);
    world.init(&CUSTODIANS).await.unwrap();
    let refused = world.keys("admin").create_key(key("demo/early")).await;
    assert_says(refused, "CUSTODY_NOT_CONFIRMED", "alice, bob, carol");
    // The shares are lost, so the ceremony is held again, with new identities.
    world.hold_ceremony().await;
    let settled = world.custody_status().await;
    assert!(settled.joined.is_empty() && settled.custodians.iter().all(|it| it.confirmed));
    world
        .keys("admin")
        .create_key(key("demo/first"))
        .await
        .unwrap();
    assert_reason(world.init(&CUSTODIANS).await, "CUSTODY_SETTLED");
    // A custodian may confirm again, to check that the share still opens.
    world.confirm(0).await.unwrap();
    let own = world.shares.remove(0);
    world.shares[0].custodian = own.custodian;
    assert_reason(world.confirm(0).await, "SHARE_MANGLED");
}

/// The keys of this node are those of an earlier ceremony, so trying again would not help.
#[tokio::test]
async fn a_key_under_a_replaced_root_key_is_refused_as_by_a_sealed_node() {
    let mut cluster = World::cluster(3).await;
    for name in CUSTODIANS {
        cluster[0].join(name).await;
    }
    cluster[0].init(&CUSTODIANS).await.unwrap();
    cluster[1].hold_ceremony().await;
    // The node may have noticed this already, or not.
    let refused = cluster[0].keys("admin").create_key(key("demo/stale")).await;
    assert_reason(refused, "NODE_SEALED");
}

/// The node cannot unwrap the new material, but nobody has tampered with it.
#[tokio::test(start_paused = true)]
async fn a_node_with_a_replaced_root_key_refuses_uses_as_a_sealed_node() {
    let mut cluster = World::cluster(3).await;
    for name in CUSTODIANS {
        cluster[0].join(name).await;
    }
    cluster[0].init(&CUSTODIANS).await.unwrap();
    cluster[1].hold_ceremony().await;
    cluster[1].grant("app", "demo").await;
    cluster[1]
        .create("demo/new", wire::Protection::Software)
        .await;
    // After this read, the node has the key.
    cluster[0].log().await;
    let refused = cluster[0].encrypt("app", "demo/new", b"x").await;
    assert_says(refused, "NODE_SEALED", "a moment ago");
}
