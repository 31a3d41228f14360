//! What one caller can take from the others: places for calls, and turns at the log and the HSM.

use crate::pair_hsm::{Draws, PairHsm};
use crate::receiving::to_decrypt;
use crate::sessions::encryption;
use crate::world::{World, reason};
use conclave_keystore::limits::{
    HSM_CALLS_AHEAD, HSM_PLACES_EACH, HSM_PLACES_LONG, LONG_BATCHES_EACH,
};
use conclave_mem::MemStorage;
use conclave_proto::v1 as wire;
use conclave_server::limits::{CALLS_IN_FLIGHT_MAX, MESSAGE_TIME_MAX, SESSION_USES_MAX};
use futures::StreamExt as _;
use futures::future::join_all;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;
use tonic::{Request, Status};

/// A world whose HSM ends a call only when the test lets it.
async fn with_slow_hsm() -> (World, Arc<Draws>) {
    let calls = Arc::new(Draws {
        begun: Semaphore::new(0),
        may_end: Semaphore::new(0),
    });
    let world = World::unsealed_behind(|behind| PairHsm::held_up(behind, calls.clone())).await;
    (world, calls)
}

/// Like [`with_slow_hsm`], with the key `demo/rsa` in the HSM.
pub(crate) async fn with_slow_rsa_key() -> (World, Arc<Draws>) {
    let (world, calls) = with_slow_hsm().await;
    calls.may_end.add_permits(1);
    let (algorithm, protection) = (wire::Algorithm::RsaOaep2048, wire::Protection::Hsm);
    let made = world.make_key("demo/rsa", algorithm, protection).await;
    made.unwrap();
    calls.begun.acquire().await.unwrap().forget();
    (world, calls)
}

/// Asks `demo/rsa` to decrypt bytes that are no ciphertext.
pub(crate) fn spawn_decryption(world: &World, who: &str) -> JoinHandle<Status> {
    let (mut crypto, request) = (world.crypto(who), to_decrypt("demo/rsa", &[0; 256], b""));
    tokio::spawn(async move { crypto.asymmetric_decrypt(request).await.unwrap_err() })
}

/// Refused uses wait for their record for up to a second. A session has 256 of them under way, and a connection has 256
/// sessions. The clock stands still until all of them wait.
#[tokio::test(start_paused = true)]
async fn one_connection_does_not_take_the_places_of_others() {
    const SESSIONS: usize = CALLS_IN_FLIGHT_MAX / SESSION_USES_MAX + 8;
    // Enough uses to take each place again that becomes free.
    const USES: usize = 2 * SESSION_USES_MAX;
    let world = World::unsealed().await;
    let stub = world.crypto("stranger");
    let sessions = (0..SESSIONS).map(|_| {
        let mut stub = stub.clone();
        async move {
            let requests = (0..).take(USES).map(|id| {
                let mut it = encryption(1, "demo/first");
                it.id = id;
                it
            });
            let replies = stub.session(futures::stream::iter(requests)).await;
            replies.unwrap().into_inner().count().await
        }
    });
    let flood = tokio::spawn(join_all(sessions.collect::<Vec<_>>()));
    let mut done = 0;
    while !flood.is_finished() {
        let sealed = world.encrypt("app", "demo/first", b"x").await;
        sealed.unwrap_or_else(|refused| panic!("after {done}: {refused}"));
        done += 1;
    }
    assert!(done > 0);
    assert_eq!(flood.await.unwrap(), [USES; SESSIONS]);
}

/// A use does not wait until everything is committed that another caller sent before.
#[tokio::test(start_paused = true)]
async fn many_writes_and_uses_do_not_hold_up_others() {
    const CALLS: usize = 200;
    let world = World::unsealed_on(MemStorage::with_sync_delay(Duration::ZERO)).await;
    world.grant("admin", "demo").await;
    world
        .create("demo/second", wire::Protection::Software)
        .await;
    for (writes, bytes) in [(true, 1), (true, 8_000), (false, 8_000)] {
        let text = move || "x".repeat(bytes);
        world.storage.set_sync_delay(Duration::from_millis(100));
        let done = Arc::new(AtomicUsize::new(0));
        let mut flood = JoinSet::new();
        let (keys, crypto) = (world.keys("admin"), world.crypto("admin"));
        for _ in 0..CALLS {
            let (mut keys, mut crypto, done) = (keys.clone(), crypto.clone(), done.clone());
            flood.spawn(async move {
                if writes {
                    let labels = wire::UpdateKeyLabelsRequest {
                        name: "demo/first".to_owned(),
                        set: [("a".to_owned(), text())].into(),
                        ..wire::UpdateKeyLabelsRequest::default()
                    };
                    keys.update_key_labels(labels).await.unwrap();
                } else {
                    let request = wire::EncryptRequest {
                        key: "demo/first".to_owned(),
                        context: [("a".to_owned(), text())].into(),
                        ..wire::EncryptRequest::default()
                    };
                    crypto.encrypt(request).await.unwrap();
                }
                done.fetch_add(1, Ordering::Relaxed);
            });
        }
        // The clock stands still until all of them wait.
        sleep(Duration::from_millis(1)).await;
        world.encrypt("app", "demo/second", b"x").await.unwrap();
        let before = done.load(Ordering::Relaxed);
        assert!(before < CALLS / 4, "after {before} calls of {bytes} bytes");
        world.storage.set_sync_delay(Duration::ZERO);
        flood.join_all().await;
    }
}

/// A principal has a few places at the HSM, and waits for them instead of being refused.
#[tokio::test]
async fn one_caller_does_not_fill_the_hsm() {
    let (world, calls) = with_slow_rsa_key().await;
    world.grant("other", "demo").await;
    let decrypt = |who| spawn_decryption(&world, who);
    let mut flood: Vec<_> = (0..50).map(|_| decrypt("app")).collect();
    let places = u32::try_from(HSM_PLACES_EACH / HSM_PLACES_LONG).unwrap();
    calls.begun.acquire_many(places).await.unwrap().forget();
    flood.push(decrypt("other"));
    calls.begun.acquire().await.unwrap().forget();
    assert_eq!(calls.begun.available_permits(), 0, "more than his places");
    calls.may_end.add_permits(flood.len());
    for answer in join_all(flood).await {
        assert_eq!(reason(&answer.unwrap()), "CIPHERTEXT_INVALID");
    }
}

/// If all batches went on together, all would end late, and their callers would give up.
#[tokio::test(start_paused = true)]
async fn batches_of_one_caller_end_one_after_the_other() {
    const BATCHES: usize = 8;
    const ITEMS: usize = 2 * HSM_CALLS_AHEAD;
    let (world, calls) = with_slow_hsm().await;
    let (algorithm, protection) = (wire::Algorithm::Ed25519, wire::Protection::Hsm);
    world
        .make_key("demo/ed", algorithm, protection)
        .await
        .unwrap();
    let item = wire::batch_sign_request::Item {
        input: Some(wire::batch_sign_request::item::Input::Message(vec![1])),
    };
    let mut batches = JoinSet::new();
    for _ in 0..BATCHES {
        let mut crypto = world.crypto("app");
        let request = wire::BatchSignRequest {
            key: "demo/ed".to_owned(),
            items: vec![item.clone(); ITEMS],
            ..wire::BatchSignRequest::default()
        };
        batches.spawn(async move { crypto.batch_sign(request).await });
    }
    // The clock stands still until all of them wait.
    sleep(Duration::from_millis(1)).await;
    for _ in 0..BATCHES / LONG_BATCHES_EACH {
        calls.may_end.add_permits(LONG_BATCHES_EACH * ITEMS);
        for _ in 0..LONG_BATCHES_EACH {
            let signed = batches.join_next().await.unwrap().unwrap();
            assert_eq!(signed.unwrap().into_inner().results.len(), ITEMS);
        }
    }
}

/// The HSM goes on with a draw when the caller has gone. Otherwise a caller could fill the HSM's queue by giving up
/// again and again.
#[tokio::test]
async fn a_draw_that_nobody_waits_for_keeps_its_turn() {
    let (world, draws) = with_slow_hsm().await;
    let create = |name: &str, patience| {
        let key = wire::CreateKeyRequest {
            name: name.to_owned(),
            algorithm: wire::Algorithm::RsaOaep2048.into(),
            protection: wire::Protection::Hsm.into(),
            ..wire::CreateKeyRequest::default()
        };
        let mut request = Request::new(key);
        request.set_timeout(patience);
        let mut keys = world.keys("admin");
        async move { keys.create_key(request).await }
    };
    let gone = tokio::spawn(create("demo/gone", MESSAGE_TIME_MAX));
    draws.begun.acquire().await.unwrap().forget();
    gone.abort();
    let refused = create("demo/late", Duration::from_millis(500)).await;
    assert!(refused.is_err());
    assert_eq!(draws.begun.available_permits(), 0, "two draws at once");
    draws.may_end.add_permits(2);
    create("demo/next", MESSAGE_TIME_MAX).await.unwrap();
}
