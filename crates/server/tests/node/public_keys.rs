//! The public half of a key is bound to its private half.

use crate::world::{World, reason};
use conclave_env::{Batch, Database, Storage as _};
use conclave_proto::v1::{self as wire, sign_request};
use std::ops::Bound::Unbounded;
use tonic::{Code, Status};

const STATE: Database = Database {
    name: "state",
    tables: &["versions", "imports", "keys"],
};

/// The table, the key and the value of the first row of a stopped node that contains these bytes.
pub(crate) fn row_with(world: &World, part: &[u8]) -> (&'static str, Vec<u8>, Vec<u8>) {
    let state = world.storage.open(STATE).unwrap();
    let mut rows = STATE.tables.iter().flat_map(|table| {
        let rows = state.scan(table, Unbounded, Unbounded, 100).unwrap();
        rows.into_iter().map(move |(key, row)| (*table, key, row))
    });
    rows.find(|(.., row)| row.windows(part.len()).any(|it| it == part))
        .unwrap()
}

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

/// Puts one public key in the place of another in the node's storage.
pub(crate) fn replace(world: &World, old: &[u8], new: &[u8]) {
    let (table, key, mut row) = row_with(world, old);
    let at = row.windows(old.len()).position(|it| it == old).unwrap();
    let state = world.storage.open(STATE).unwrap();
    row[at..][..new.len()].copy_from_slice(new);
    let mut batch = Batch::new();
    batch.put(table, key, row);
    state.write(batch).unwrap();
    state.sync(Box::new(|synced| synced.unwrap()));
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
        replace(&world, &x, &y);
        world.run().await;
        world.submit(0).await.unwrap();
        world.submit(1).await.unwrap();
        let refused = sign(&world, "demo/x").await.unwrap_err();
        assert_eq!(refused.code(), Code::DataLoss, "{protection:?}: {refused}");
        assert_eq!(reason(&refused), "MATERIAL_TAMPERED");
        assert_eq!(sign(&world, "demo/y").await.unwrap().len(), 64);
    }
}
