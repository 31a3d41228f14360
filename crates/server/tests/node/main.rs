//! A node as its clients see it, over stand-ins for the outside: custody, commit-gated use, and storage that fails.

#![expect(clippy::unwrap_used, reason = "what does not work fails its test")]

mod agreement;
mod aliases;
mod audit_record;
mod batches;
mod bounds;
mod cells;
mod ceremony;
mod certainty;
mod certificates;
mod clocks;
mod custodians;
mod data_key_pairs;
mod data_keys;
mod destruction;
mod finding;
mod groups;
mod history;
mod imports;
mod imports_inside;
mod key_ids;
mod keys;
mod late_batches;
mod level;
mod long_data_keys;
mod pages;
mod pair_hsm;
mod people;
mod personal_data;
mod proofs;
mod public_keys;
mod quotas;
mod receiving;
mod receiving_inside;
mod refusals;
mod regions;
mod requests;
mod residency;
mod rounds;
mod sealing;
mod service_key;
mod sessions;
mod shared_secrets;
mod storage;
mod unsealing;
mod updates;
mod web_doors;
mod world;

use conclave_proto::v1 as wire;
use tonic::Code;
use world::{World, assert_reason, assert_refused, eventually, reason};

#[tokio::test]
async fn an_acknowledged_use_has_exactly_one_record() {
    let world = World::unsealed().await;
    let before = world.log().await.len();
    for number in 0..20_u8 {
        let blob = world.encrypt("app", "demo/first", &[number]).await.unwrap();
        assert_eq!(world.decrypt("app", &blob).await.unwrap(), [number]);
    }
    let log = world.log().await;
    let uses = &log[before..];
    assert_eq!(uses.len(), 40);
    for (place, record) in uses.iter().enumerate() {
        let operation = if place % 2 == 0 { "Encrypt" } else { "Decrypt" };
        assert_eq!((record.operation.as_str(), record.outcome), (operation, 1));
        assert_eq!(
            (record.principal.as_str(), record.key.as_str()),
            ("app", "demo/first")
        );
        assert_eq!(record.sequence, u64::try_from(before + place).unwrap());
    }
}

#[tokio::test]
async fn no_result_leaves_without_its_record() {
    let world = World::unsealed().await;
    let blob = world.encrypt("app", "demo/first", b"canary").await.unwrap();
    world.fill_disk(true);
    let refused = world.decrypt("app", &blob).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    let refused = world.encrypt("app", "demo/first", b"x").await.unwrap_err();
    assert_eq!(reason(&refused), "STORAGE_FAILED", "{refused}");
    assert!(
        refused.message().contains("free some"),
        "it says what to do: {refused}"
    );

    world.fill_disk(false);
    eventually("the node recovers by itself", async || {
        world
            .decrypt("app", &blob)
            .await
            .is_ok_and(|plaintext| plaintext == b"canary")
    })
    .await;
}

#[tokio::test]
async fn a_ciphertext_opens_only_as_it_was_made() {
    let world = World::unsealed().await;
    world.create("demo/second", wire::Protection::Hsm).await;
    for key in ["demo/first", "demo/second"] {
        let blob = world.encrypt("app", key, b"canary").await.unwrap();
        let attempts = (0..blob.len()).map(|place| {
            let mut changed = blob.clone();
            changed[place] ^= 1;
            let world = &world;
            async move { (place, world.decrypt("app", &changed).await) }
        });
        for (place, opened) in futures::future::join_all(attempts).await {
            let refused = opened.unwrap_err();
            let expected = [Code::InvalidArgument, Code::NotFound];
            assert!(
                expected.contains(&refused.code()),
                "byte {place} of {key}: {refused}"
            );
        }
        let cut = world.decrypt("app", &blob[..blob.len() - 1]).await;
        assert_reason(cut, "CIPHERTEXT_INVALID");
        let request = wire::DecryptRequest {
            ciphertext: blob.clone(),
            context: [("tenant".to_owned(), "b".to_owned())].into(),
            ..wire::DecryptRequest::default()
        };
        let wrong = world.crypto("app").decrypt(request).await;
        assert_reason(wrong, "CIPHERTEXT_INVALID");
    }
}

#[tokio::test]
async fn a_write_repeated_under_its_request_id_happens_once() {
    let world = World::unsealed().await;
    let rotate = || wire::RotateKeyRequest {
        request_id: vec![5; 16],
        name: "demo/first".to_owned(),
        ..Default::default()
    };
    let first = world
        .keys("admin")
        .rotate_key(rotate())
        .await
        .unwrap()
        .into_inner();
    let again = world
        .keys("admin")
        .rotate_key(rotate())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(first, again);
    assert_eq!(first.primary_version, 2);
    let other = wire::TransitionRequest {
        request_id: vec![5; 16],
        name: "demo/first".to_owned(),
        version: 0,
    };
    let reused = world.keys("admin").suspend_key(other).await;
    assert_reason(reused, "REQUEST_ID_REUSED");
}

/// The node rotates a key whose period has passed, and says so in the log. Older versions go on decrypting.
#[tokio::test]
async fn a_key_is_rotated_when_its_period_has_passed() {
    let world = World::unsealed().await;
    let name = "demo/periodic";
    let hour = prost_types::Duration {
        seconds: 3_600,
        nanos: 0,
    };
    let create = wire::CreateKeyRequest {
        name: name.to_owned(),
        protection: wire::Protection::Hsm.into(),
        rotation_period: Some(hour),
        ..wire::CreateKeyRequest::default()
    };
    let made = world.keys("admin").create_key(create).await.unwrap();
    let made = made.into_inner();
    let seconds = |at: Option<prost_types::Timestamp>| at.unwrap().seconds;
    assert_eq!(
        seconds(made.next_rotation_at),
        seconds(made.created_at) + 3_600
    );
    let old = world.encrypt("app", name, b"old").await.unwrap();
    world.clock.advance_ms(3_600_000);
    eventually("the key is rotated", async || {
        world.key(name).await.primary_version == 2
    })
    .await;
    let log = world.log().await;
    let rotations = log.iter().filter(|it| it.operation == "RotateKey");
    let by: Vec<_> = rotations
        .map(|it| (it.authentication.as_str(), it.key.as_str(), it.version))
        .collect();
    assert_eq!(by, [("node", name, 2)]);
    assert_eq!(world.decrypt("app", &old).await.unwrap(), b"old");
    let never = wire::SetKeyRotationRequest {
        request_id: vec![],
        name: name.to_owned(),
        rotation_period: None,
    };
    let key = world.keys("admin").set_key_rotation(never).await.unwrap();
    assert_eq!(key.into_inner().next_rotation_at, None);
    for seconds in [0, 3_599, -1, i64::MAX] {
        let wrong = wire::SetKeyRotationRequest {
            request_id: vec![],
            name: name.to_owned(),
            rotation_period: Some(prost_types::Duration { seconds, nanos: 0 }),
        };
        let error = world.keys("admin").set_key_rotation(wrong).await;
        assert_refused(error, Code::InvalidArgument, "INVALID_REQUEST");
    }
}

#[tokio::test]
async fn a_batch_has_a_result_for_each_item() {
    let world = World::unsealed().await;
    let blob = world.encrypt("app", "demo/first", b"good").await.unwrap();
    let item = |ciphertext: &[u8]| wire::batch_decrypt_request::Item {
        ciphertext: ciphertext.to_vec(),
        aad: vec![],
    };
    let mut bad = blob.clone();
    *bad.last_mut().unwrap() ^= 1;
    let request = wire::BatchDecryptRequest {
        items: vec![item(&blob), item(&bad), item(b"?"), item(&blob)],
        ..wire::BatchDecryptRequest::default()
    };
    let before = world.log().await.len();
    let results = world
        .crypto("app")
        .batch_decrypt(request)
        .await
        .unwrap()
        .into_inner()
        .results;
    let plaintexts: Vec<_> = results
        .into_iter()
        .map(|result| match result.result.unwrap() {
            wire::batch_decrypt_response::result::Result::Ok(ok) => Ok(ok.plaintext),
            wire::batch_decrypt_response::result::Result::Error(error) => Err(error.reason),
        })
        .collect();
    let invalid = Err("CIPHERTEXT_INVALID".to_owned());
    let good = Ok(b"good".to_vec());
    assert_eq!(plaintexts, [good.clone(), invalid.clone(), invalid, good]);
    let log = world.log().await;
    let counts: Vec<_> = log[before..]
        .iter()
        .map(|it| (it.outcome, it.count))
        .collect();
    assert_eq!(
        counts,
        [(1, 2), (3, 1)],
        "two opened, one failed; what is no message is no use"
    );
}
