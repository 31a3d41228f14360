//! The public half of a key is bound to its private half.

use crate::world::{World, reason};
use conclave_proto::v1::{self as wire, sign_request};
use tonic::{Code, Status};

async fn sign(world: &World, name: &str) -> Result<Vec<u8>, Status> {
    let request = wire::SignRequest {
        key: name.to_owned(),
        input: Some(sign_request::Input::Message(b"x".to_vec())),
        ..wire::SignRequest::default()
    };
    Ok(world
        .crypto("app")
        .sign(request)
        .await?
        .into_inner()
        .signature)
}

/// Otherwise somebody who changes a disk could have others accept what somebody else signed.
#[tokio::test]
async fn a_swapped_public_key_is_tampering() {
    for protection in [wire::Protection::Software, wire::Protection::Hsm] {
        let mut world = World::unsealed().await;
        for name in ["demo/x", "demo/y"] {
            let made = world.make_key(name, wire::Algorithm::Ed25519, protection);
            made.await.unwrap();
        }
        assert_eq!(sign(&world, "demo/x").await.unwrap().len(), 64);
        let (x, y) = (
            world.public_key("demo/x").await.der,
            world.public_key("demo/y").await.der,
        );
        assert_eq!((x.len(), y.len(), x == y), (44, 44, false));
        world.stop().await;
        world.overwrite(&x, &y);
        world.run_unsealed().await;
        let refused = sign(&world, "demo/x").await.unwrap_err();
        assert_eq!(refused.code(), Code::DataLoss, "{protection:?}: {refused}");
        assert_eq!(reason(&refused), "MATERIAL_TAMPERED");
        assert_eq!(sign(&world, "demo/y").await.unwrap().len(), 64);
    }
}
