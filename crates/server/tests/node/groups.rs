//! A batch whose items differ in key, version or context.

use crate::keys::Step;
use crate::world::{World, assert_reason, assert_says};
use conclave_mem::MemStorage;
use conclave_proto::v1 as wire;
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::Status;
use wire::batch_decrypt_response::result::Result as Opened;
use wire::batch_encrypt_response::result::Result as Encrypted;

/// For each item its bytes, or the reason of its refusal.
type Results = Vec<Result<Vec<u8>, String>>;

fn context(row: usize) -> BTreeMap<String, String> {
    [("row".to_owned(), row.to_string())].into()
}

pub(crate) fn row(key: &str, number: usize) -> wire::BatchEncryptRequest {
    let item = wire::batch_encrypt_request::Item {
        plaintext: number.to_string().into(),
        aad: Vec::new(),
    };
    wire::BatchEncryptRequest {
        key: key.to_owned(),
        context: context(number),
        items: vec![item],
        ..Default::default()
    }
}

pub(crate) async fn encrypt(
    world: &World,
    groups: Vec<wire::BatchEncryptRequest>,
) -> Result<Results, Status> {
    let request = wire::BatchEncryptRequest {
        groups,
        ..Default::default()
    };
    let answer = world.crypto("app").batch_encrypt(request).await?;
    let read = |it: wire::batch_encrypt_response::Result| match it.result.unwrap() {
        Encrypted::Ok(made) => Ok(made.ciphertext),
        Encrypted::Error(error) => Err(error.reason),
    };
    Ok(answer.into_inner().results.into_iter().map(read).collect())
}

/// Each ciphertext has the context of its place.
pub(crate) async fn decrypt(world: &World, ciphertexts: Results) -> Results {
    let group = |(number, ciphertext): (usize, Result<_, _>)| wire::BatchDecryptRequest {
        context: context(number),
        items: vec![wire::batch_decrypt_request::Item {
            ciphertext: ciphertext.unwrap(),
            aad: Vec::new(),
        }],
        ..Default::default()
    };
    let groups = ciphertexts.into_iter().enumerate().map(group).collect();
    let request = wire::BatchDecryptRequest {
        groups,
        ..Default::default()
    };
    let answer = world.crypto("app").batch_decrypt(request).await.unwrap();
    let read = |it: wire::batch_decrypt_response::Result| match it.result.unwrap() {
        Opened::Ok(opened) => Ok(opened.plaintext),
        Opened::Error(error) => Err(error.reason),
    };
    answer.into_inner().results.into_iter().map(read).collect()
}

fn reasons(results: &Results) -> Vec<&str> {
    results
        .iter()
        .map(|it| it.as_ref().err().map_or("", String::as_str))
        .collect()
}

#[tokio::test]
async fn each_group_has_its_own_decision_context_and_record() {
    let world = World::unsealed().await;
    world.create("demo/inside", wire::Protection::Hsm).await;
    world.create("other/key", wire::Protection::Software).await;
    let (before, keys) = (
        world.log().await.len(),
        ["demo/first", "demo/inside", "other/key", "demo/none"],
    );
    let groups = (0..).zip(keys).map(|(number, key)| row(key, number));
    let mut made = encrypt(&world, groups.collect()).await.unwrap();
    assert_eq!(
        reasons(&made),
        ["", "", "PERMISSION_DENIED", "KEY_NOT_FOUND"]
    );
    let records = world.log().await.split_off(before);
    assert_eq!(records.iter().map(|it| &it.key).collect::<Vec<_>>(), keys);

    made.truncate(2);
    made.push(made[0].clone());
    let opened = decrypt(&world, made).await;
    assert_eq!(
        opened,
        [
            Ok(b"0".into()),
            Ok(b"1".into()),
            Err("CIPHERTEXT_INVALID".to_owned())
        ]
    );
}

#[tokio::test]
async fn a_malformed_batch_does_nothing() {
    let world = World::unsealed().await;
    let (before, one) = (world.log().await.len(), || row("demo/first", 0));
    let as_vault = wire::BatchEncryptRequest {
        as_vault: Some(wire::AsVault::default()),
        context: BTreeMap::new(),
        ..one()
    };
    for (groups, text) in [
        (vec![one(); 1_025], "1 to 1024 items"),
        (
            vec![one(), wire::BatchEncryptRequest::default()],
            "give each group its items",
        ),
        (
            vec![wire::BatchEncryptRequest {
                groups: vec![one()],
                ..one()
            }],
            "cannot have groups",
        ),
        (vec![one(), as_vault], "in all groups, or in none"),
    ] {
        assert_says(encrypt(&world, groups).await, "INVALID_REQUEST", text);
    }
    let both = wire::BatchEncryptRequest {
        groups: vec![one()],
        ..one()
    };
    assert_reason(
        world.crypto("app").batch_encrypt(both).await,
        "INVALID_REQUEST",
    );
    assert_eq!(world.log().await.len(), before);
}

/// The node decides on both keys while the change is on its way into the log.
#[tokio::test(start_paused = true)]
async fn a_change_that_comes_first_stops_only_the_items_of_its_key() {
    let world = World::unsealed_on(MemStorage::with_sync_delay(Duration::ZERO)).await;
    world
        .create("demo/second", wire::Protection::Software)
        .await;
    world.storage.set_sync_delay(Duration::from_millis(100));
    let batch = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        encrypt(&world, vec![row("demo/first", 0), row("demo/second", 1)]).await
    };
    let (stopped, made) = tokio::join!(world.step("demo/second", Step::Deactivate), batch);
    stopped.unwrap();
    assert_eq!(reasons(&made.unwrap()), ["", "KEY_STATE"]);
    let uses = world
        .log()
        .await
        .into_iter()
        .filter(|it| it.operation == "Encrypt");
    assert_eq!(
        uses.map(|it| it.reason).collect::<Vec<_>>(),
        ["", "KEY_STATE"]
    );
}

#[tokio::test]
async fn records_that_are_too_long_for_one_entry_take_several() {
    let world = World::unsealed().await;
    let mut long = row("demo/first", 0);
    long.context.insert("long".to_owned(), "x".repeat(1_000));
    let before = world.log().await.len();
    let mut groups = vec![long; 600];
    groups[400].key = "demo/missing".to_owned();
    let made = encrypt(&world, groups).await.unwrap();
    let refused = (0..600).filter(|place| made[*place].is_err());
    assert_eq!(refused.collect::<Vec<_>>(), [400]);
    assert_eq!(world.log().await.len() - before, 600);
}
