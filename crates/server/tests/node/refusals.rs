//! Refusals in the audit log.

use crate::keys::transition;
use crate::world::{World, assert_reason, assert_refused};
use conclave_proto::v1 as wire;
use conclave_server::limits::REFUSALS_ALONE_MAX;
use futures::future::join_all;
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
