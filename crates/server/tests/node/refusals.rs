//! Refusals in the audit log.

use crate::keys::{Step, transition};
use crate::world::{World, assert_reason, assert_refused};
use conclave_proto::v1 as wire;
use conclave_server::limits::{REFUSAL_WINDOW, REFUSALS_ALONE_MAX};
use futures::future::join_all;
use tokio::time::Instant;
use tonic::Code;

#[tokio::test]
async fn refusals_are_recorded_and_equal_ones_share_a_record() {
    let world = World::unsealed().await;
    let before = world.log().await.len();
    let refused = join_all((0..30).map(|_| world.encrypt("stranger", "demo/first", b"x")));
    for refused in refused.await {
        assert_refused(refused, Code::PermissionDenied, "PERMISSION_DENIED");
    }
    let log = world.log().await;
    let records = &log[before..];
    assert!(
        records.len() <= 2 * (REFUSALS_ALONE_MAX + 1),
        "{} records for 30 equal refusals",
        records.len()
    );
    assert_eq!(records.iter().map(|record| record.count).sum::<u32>(), 30);
    assert!(
        records
            .iter()
            .all(|record| record.outcome == 2 && record.principal == "stranger")
    );
}

/// A stranger who varies his calls as much as he can still makes only a few records, and these count every call.
#[tokio::test]
async fn refusals_do_not_fill_the_log() {
    let world = World::unsealed().await;
    let before = world.log().await.len();
    let uses = (0..150_u32).map(|number| {
        let world = &world;
        async move {
            let context = [("n".to_owned(), number.to_string())].into();
            let key = format!("keyring-{}/key-{number}", number % 7);
            let mut crypto = world.crypto("stranger");
            if number % 2 == 0 {
                let request = wire::EncryptRequest {
                    key,
                    version: number,
                    context,
                    ..wire::EncryptRequest::default()
                };
                crypto.encrypt(request).await.map(drop)
            } else {
                let request = wire::GenerateMacRequest {
                    key,
                    version: number,
                    ..wire::GenerateMacRequest::default()
                };
                crypto.generate_mac(request).await.map(drop)
            }
        }
    });
    let writes = (0..150_u32).map(|number| {
        let world = &world;
        async move {
            let name = format!("keyring-{}/key-{number}", number % 7);
            let mut keys = world.keys("stranger");
            if number % 2 == 0 {
                let request = wire::CreateKeyRequest {
                    name,
                    ..wire::CreateKeyRequest::default()
                };
                keys.create_key(request).await.map(drop)
            } else {
                keys.suspend_key(transition(&name, number)).await.map(drop)
            }
        }
    });
    let (uses, writes) = tokio::join!(join_all(uses), join_all(writes));
    for answer in uses.into_iter().chain(writes) {
        assert_reason(answer, "PERMISSION_DENIED");
    }
    let log = world.log().await;
    let records = &log[before..];
    let count: u32 = records.iter().map(|it| it.count).sum();
    assert_eq!(count, 300);
    // Some refusals have their own records, and uses and writes have a shared one each. There are twice as many if the
    // calls took more than a second.
    assert!(
        records.len() <= 2 * (REFUSALS_ALONE_MAX + 2),
        "{}",
        records.len()
    );
    let merged = records.iter().find(|it| it.count > 1).unwrap();
    let words = format!("the first of {} refused for this reason", merged.count);
    assert!(merged.detail.ends_with(&words), "{merged:?}");
    assert!(merged.key.starts_with("keyring-"), "{merged:?}");
    let entries = world.log_entries().await.split_off(before);
    let mut personal = entries.iter().filter_map(|it| it.personal_data.as_ref());
    let context = personal.find(|it| !it.context.is_empty());
    assert_eq!(context, None, "strangers fill the log with contexts");
}

async fn verify_forged(world: &World, version: u32) -> Result<(), tonic::Status> {
    let request = wire::VerifyMacRequest {
        key: "demo/mac".to_owned(),
        version,
        mac: vec![0; 32],
        ..Default::default()
    };
    world.crypto("app").verify_mac(request).await.map(drop)
}

/// The clock moves only when somebody waits for it.
#[tokio::test(start_paused = true)]
async fn wrong_input_of_a_permitted_caller_never_waits() {
    let world = World::unsealed().await;
    world.add_key("demo/mac", wire::Algorithm::HmacSha256).await;
    let mut forged = world.encrypt("app", "demo/first", b"x").await.unwrap();
    *forged.last_mut().unwrap() ^= 1;
    let (before, began) = (world.log().await.len(), Instant::now());
    for _ in 0..2 * REFUSALS_ALONE_MAX {
        assert_reason(verify_forged(&world, 1).await, "MAC_INVALID");
        assert_reason(verify_forged(&world, 99).await, "VERSION_NOT_FOUND");
        assert_reason(world.decrypt("app", &forged).await, "CIPHERTEXT_INVALID");
    }
    assert!(began.elapsed() < REFUSAL_WINDOW / 2);
    assert_eq!(world.log().await.len() - before, 6 * REFUSALS_ALONE_MAX);
}

#[tokio::test(start_paused = true)]
async fn wrong_input_writes_no_more_records_than_valid_input_could() {
    let world = World::unsealed().await;
    world.add_key("demo/mac", wire::Algorithm::HmacSha256).await;
    let records_of_60 = async |version, reason| {
        tokio::time::sleep(3 * REFUSAL_WINDOW).await;
        let before = world.log().await.len();
        for refused in join_all((0..60).map(|_| verify_forged(&world, version))).await {
            assert_reason(refused, reason);
        }
        let records = world.log().await.split_off(before);
        assert_eq!(records.iter().map(|it| it.count).sum::<u32>(), 60);
        records.len()
    };
    assert_eq!(records_of_60(1, "MAC_INVALID").await, 60);
    world.add_rule("limit app verify 20/s on demo").await;
    assert_eq!(
        records_of_60(1, "MAC_INVALID").await,
        20 + REFUSALS_ALONE_MAX + 1
    );
    world.step("demo/mac", Step::Disable).await.unwrap();
    assert_eq!(records_of_60(1, "KEY_STATE").await, REFUSALS_ALONE_MAX + 1);
}
