//! Pages of lists end before they get large.

use crate::groups::{encrypt, row};
use crate::world::World;
use conclave_proto::v1 as wire;
use conclave_server::limits::{AUDIT_INDEX_INTERVAL, PAGE_BYTES_MAX, RECORDS_EXAMINED_PER_PAGE};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};

/// A page ends before it gets large, and its token leads to the next entries.
#[tokio::test]
async fn no_page_is_large() {
    let world = World::unsealed().await;
    let long = |name: &str| BTreeMap::from([(name.to_owned(), "x".repeat(8_000))]);
    let mut keys = world.keys("admin");
    let mut made = BTreeSet::new();
    for number in 0..40 {
        let name = format!("demo/large-{number:02}");
        let key = wire::CreateKeyRequest {
            name: name.clone(),
            labels: long("of the key"),
            ..wire::CreateKeyRequest::default()
        };
        keys.create_key(key).await.unwrap();
        made.insert(name);
        let data_key = wire::GenerateDataKeyRequest {
            key: "demo/first".to_owned(),
            context: long("context"),
            register: true,
            ..wire::GenerateDataKeyRequest::default()
        };
        world
            .crypto("app")
            .generate_data_key(data_key)
            .await
            .unwrap();
    }
    let is_large = |page: usize| page > PAGE_BYTES_MAX + 20_000;
    let mut request = wire::ListKeysRequest {
        prefix: "demo/large-".to_owned(),
        page_size: 1_000,
        ..wire::ListKeysRequest::default()
    };
    let mut seen = Vec::new();
    loop {
        let page = keys.list_keys(request.clone()).await.unwrap().into_inner();
        assert!(!is_large(page.encoded_len()));
        seen.extend(page.keys.into_iter().map(|key| key.name));
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    assert!(seen.into_iter().eq(made));
    let mut request = wire::ListDataKeysRequest {
        key: "demo/first".to_owned(),
        page_size: 1_000,
        ..wire::ListDataKeysRequest::default()
    };
    let mut seen = BTreeSet::new();
    loop {
        let page = keys.list_data_keys(request.clone()).await.unwrap();
        let page = page.into_inner();
        assert!(!is_large(page.encoded_len()));
        for it in page.data_keys {
            assert!(seen.insert(it.data_key_id), "listed twice");
        }
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    assert_eq!(seen.len(), 40);
}

#[tokio::test]
async fn no_page_of_the_audit_log_is_large() {
    let world = World::unsealed().await;
    for _ in 0..40 {
        let request = wire::EncryptRequest {
            key: "demo/first".to_owned(),
            context: [("context".to_owned(), "x".repeat(8_000))].into(),
            ..wire::EncryptRequest::default()
        };
        world.crypto("app").encrypt(request).await.unwrap();
    }
    let is_large = |page: usize| page > PAGE_BYTES_MAX + 20_000;
    let list = |start, newest| wire::ListAuditRequest {
        start,
        newest,
        page_size: 1_000,
        ..wire::ListAuditRequest::default()
    };
    let mut audit = world.audit("admin");
    let newest = audit.list(list(0, true)).await.unwrap().into_inner();
    assert!(!is_large(newest.encoded_len()));
    assert_eq!(newest.entries.last().unwrap().sequence + 1, newest.size);
    let mut next = 0;
    while next < newest.size {
        let page = audit.list(list(next, false)).await.unwrap().into_inner();
        assert!(!is_large(page.encoded_len()));
        for entry in page.entries {
            assert_eq!(entry.sequence, next);
            next += 1;
        }
    }
}

/// A page ends when the node has read a few thousand records. So one page shows that it has not read the neighbour's.
#[tokio::test(start_paused = true)]
async fn the_list_of_a_quiet_keyring_skips_its_neighbours() {
    let world = World::unsealed().await;
    for number in 0..3 {
        world
            .create(&format!("quiet/k{number}"), wire::Protection::Software)
            .await;
        for _ in 0..RECORDS_EXAMINED_PER_PAGE / 2_000 {
            let rows = (0..1_024).map(|it| row("demo/first", it));
            encrypt(&world, rows.collect()).await.unwrap();
        }
    }
    world.create("quiet/k3", wire::Protection::Software).await;
    tokio::time::sleep(2 * AUDIT_INDEX_INTERVAL).await;
    for (page_size, pages) in [(100, 1), (1, 4)] {
        let (mut start, mut keys) = (0, Vec::new());
        for _ in 0..pages {
            let request = wire::ListAuditRequest {
                keyring: "quiet".to_owned(),
                start,
                page_size,
                ..Default::default()
            };
            let page = world
                .audit("admin")
                .list(request)
                .await
                .unwrap()
                .into_inner();
            assert!(page.entries.iter().all(|it| it.personal_data.is_some()));
            keys.extend(page.entries.into_iter().map(|it| it.record.unwrap().key));
            start = page.next;
        }
        assert_eq!(keys, ["quiet/k0", "quiet/k1", "quiet/k2", "quiet/k3"]);
    }
}
