//! The shortest and the longest data keys, and data keys from the caller's own material.

use crate::world::{World, assert_refused, eventually};
use conclave_proto::v1 as wire;
use std::collections::BTreeSet;
use tonic::{Code, Status};

const KEY: &str = "demo/first";

async fn register(world: &World, request: u8, material: &[u8]) -> Result<Vec<u8>, Status> {
    let request = wire::RegisterDataKeyRequest {
        request_id: vec![request; 16],
        key: KEY.to_owned(),
        plaintext: material.to_vec(),
        ..Default::default()
    };
    let answer = world.crypto("app").register_data_key(request).await?;
    Ok(answer.into_inner().data_key_id)
}

async fn generate(world: &World, request: u8, length: u32) -> wire::GenerateDataKeyResponse {
    let request = wire::GenerateDataKeyRequest {
        request_id: vec![request; 16],
        key: KEY.to_owned(),
        length,
        register: true,
        ..Default::default()
    };
    let answer = world.crypto("app").generate_data_key(request).await;
    answer.unwrap().into_inner()
}

async fn open(world: &World, id: &[u8]) -> wire::DecryptDataKeyResponse {
    let request = wire::DecryptDataKeyRequest {
        data_key_id: id.to_vec(),
        ..Default::default()
    };
    let answer = world.crypto("app").decrypt_data_key(request).await;
    answer.unwrap().into_inner()
}

#[tokio::test]
async fn data_keys_have_any_length_and_no_block_twice() {
    let world = World::unsealed().await;
    for (request, length) in [(1, 1), (2, 65), (3, 1_024)] {
        let made = generate(&world, request, length).await;
        assert_eq!(made.plaintext.len(), length as usize);
        let blocks = made.plaintext.chunks(16);
        assert_eq!(blocks.len(), blocks.collect::<BTreeSet<_>>().len());
        let opened = open(&world, &made.data_key_id).await;
        assert_eq!(opened.plaintext, made.plaintext);
    }
}

#[tokio::test]
async fn own_material_is_registered_once_and_rewrapped() {
    let world = World::unsealed().await;
    let material = [7; 4_096];
    let id = register(&world, 1, &material).await.unwrap();
    assert_eq!(world.last_use().await.0, "RegisterDataKey");
    assert_eq!(register(&world, 1, &material).await.unwrap(), id);
    let other = register(&world, 1, &[8; 4_096]).await;
    assert_refused(other, Code::InvalidArgument, "REQUEST_ID_REUSED");
    for bad in [&[][..], &vec![7; 33 * 1024 + 1]] {
        let refused = register(&world, 2, bad).await;
        assert_refused(refused, Code::InvalidArgument, "INVALID_REQUEST");
    }

    world.rotate(KEY).await;
    eventually("re-wrapped", async || open(&world, &id).await.version == 2).await;
    assert_eq!(open(&world, &id).await.plaintext, material);
}

/// Otherwise a caller who may only encrypt could read it, with the request id from the audit log.
#[tokio::test]
async fn a_repeated_request_id_does_not_return_own_material() {
    let world = World::unsealed().await;
    register(&world, 1, &[7; 32]).await.unwrap();
    assert_ne!(generate(&world, 1, 32).await.plaintext, [7; 32]);
}

#[tokio::test(start_paused = true)]
async fn long_data_keys_make_no_long_entry_when_they_are_rewrapped() {
    let world = World::unsealed().await;
    for request in 0..20 {
        register(&world, request, &[7; 4_096]).await.unwrap();
    }
    world.rotate(KEY).await;
    eventually("three commands re-wrap them", async || {
        let log = world.log().await;
        log.iter()
            .filter(|it| it.operation == "RewrapDataKeys")
            .count()
            == 3
    })
    .await;
}
