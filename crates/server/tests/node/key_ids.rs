//! Keys that callers name by their ids.

use crate::keys::Step;
use crate::world::{World, assert_refused};
use conclave_mem::MemStorage;
use conclave_proto::v1 as wire;
use futures::FutureExt as _;
use std::time::Duration;
use tonic::Code;

async fn id_of(world: &World, name: &str) -> String {
    hex::encode(world.key(name).await.key_id)
}

#[tokio::test]
async fn an_id_reads_uses_and_changes_its_key() {
    let world = World::unsealed().await;
    let id = id_of(&world, "demo/first").await;
    let uuid = [&id[..8], &id[8..12], &id[12..16], &id[16..20], &id[20..]].join("-");
    for text in [&id, &uuid, &uuid.to_uppercase()] {
        assert_eq!(world.get_key("app", text).await.unwrap().name, "demo/first");
    }
    let request = wire::EncryptRequest {
        key: uuid.clone(),
        ..Default::default()
    };
    let encrypted = world.crypto("app").encrypt(request).await.unwrap();
    assert_eq!(hex::encode(&encrypted.get_ref().key_id), id);
    assert_eq!(world.log().await.pop().unwrap().key, "demo/first");

    world.step(&uuid, Step::Suspend).await.unwrap();
    let refused = world.encrypt("app", &id, b"x").await;
    assert_refused(refused, Code::FailedPrecondition, "KEY_STATE");

    let unknown = world.get_key("app", &"0".repeat(32)).await;
    assert_refused(unknown, Code::NotFound, "KEY_NOT_FOUND");
    for bad in [&id[1..], &format!("+{}", &id[1..]), &format!("{id}----")] {
        let refused = world.get_key("app", bad).await;
        assert_refused(refused, Code::InvalidArgument, "INVALID_REQUEST");
    }
}

#[tokio::test]
async fn an_id_does_not_reveal_the_name_of_a_foreign_key() {
    let world = World::unsealed().await;
    world
        .create("other/merger", wire::Protection::Software)
        .await;
    world.add_rule("allow app admin on demo").await;
    let id = id_of(&world, "other/merger").await;
    let decrypt = wire::DecryptRequest {
        key: id.clone(),
        ciphertext: world.encrypt("app", "demo/first", b"x").await.unwrap(),
        ..Default::default()
    };
    let alias = wire::CreateAliasRequest {
        request_id: Vec::new(),
        alias: "demo/mine".to_owned(),
        key: id.clone(),
    };
    let rotate = wire::RotateKeyRequest {
        request_id: Vec::new(),
        name: id.clone(),
        ..Default::default()
    };
    for refused in [
        world.get_key("app", &id).await.unwrap_err(),
        world.encrypt("app", &id, b"x").await.unwrap_err(),
        world.crypto("app").decrypt(decrypt).await.unwrap_err(),
        world.keys("app").create_alias(alias).await.unwrap_err(),
        world.keys("app").rotate_key(rotate).await.unwrap_err(),
    ] {
        assert!(!refused.message().contains("merger"), "{refused}");
    }
}

/// The node has not applied the release when the calls arrive.
#[tokio::test(start_paused = true)]
async fn an_id_does_not_reach_the_key_that_gets_its_name_meanwhile() {
    let world = World::unsealed_on(MemStorage::with_sync_delay(Duration::ZERO)).await;
    let id = id_of(&world, "demo/first").await;
    world.step(&id, Step::ForceDestroy(7)).await.unwrap();
    world.storage.set_sync_delay(Duration::from_millis(50));
    let after = |time_ms| tokio::time::sleep(Duration::from_millis(time_ms));
    let mut admin = world.keys("admin");
    let release = admin.release_key_name(wire::ReleaseKeyNameRequest {
        request_id: Vec::new(),
        name: "demo/first".to_owned(),
    });
    let (released, (), destroyed, encrypted) = tokio::join!(
        release,
        after(10).then(|()| world.create("demo/first", wire::Protection::Software)),
        after(20).then(|()| world.step(&id, Step::ForceDestroy(7))),
        after(20).then(|()| world.encrypt("app", &id, b"x")),
    );
    released.unwrap();
    assert_refused(destroyed, Code::Aborted, "CONFLICT");
    assert_refused(encrypted, Code::Aborted, "CONTENDED");
    assert_eq!(
        world.key("demo/first").await.state(),
        wire::KeyState::Active
    );
    assert_refused(
        world.encrypt("app", &id, b"x").await,
        Code::FailedPrecondition,
        "KEY_STATE",
    );
}
