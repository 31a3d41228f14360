//! Sessions: many uses on one stream.

use crate::world::World;
use conclave_mem::MemStorage;
use conclave_proto::v1 as wire;
use std::time::Duration;
use tonic::Code;

type Replies = std::collections::BTreeMap<u64, wire::use_reply::Result>;

/// Sends all requests on one session, and gathers the replies.
async fn converse(world: &World, principal: &str, requests: Vec<wire::UseRequest>) -> Replies {
    let mut stub = world.crypto(principal);
    let session = stub.session(futures::stream::iter(requests)).await;
    let mut replies = session.unwrap().into_inner();
    let mut by_id = Replies::new();
    while let Some(reply) = replies.message().await.unwrap() {
        assert!(by_id.insert(reply.id, reply.result.unwrap()).is_none());
    }
    by_id
}

pub(crate) fn encryption(id: u64, key: &str) -> wire::UseRequest {
    let request_id = vec![u8::try_from(id).unwrap(); 16];
    let asked = wire::EncryptRequest {
        request_id,
        key: key.to_owned(),
        plaintext: id.to_be_bytes().to_vec(),
        ..wire::EncryptRequest::default()
    };
    wire::UseRequest {
        id,
        traceparent: String::new(),
        attempt: 3,
        timeout_ms: 5_000,
        r#use: Some(wire::use_request::Use::Encrypt(asked)),
    }
}

#[tokio::test]
async fn a_session_answers_every_use_and_each_is_recorded_as_if_alone() {
    let world = World::unsealed().await;
    let before = world.log().await.len();
    let requests = (1..=50).map(|id| encryption(id, "demo/first")).collect();
    let replies = converse(&world, "app", requests).await;
    assert_eq!(replies.len(), 50);
    for (id, reply) in replies {
        let wire::use_reply::Result::Encrypt(sealed) = reply else {
            panic!("{id}: {reply:?}")
        };
        let opened = world.decrypt("app", &sealed.ciphertext).await.unwrap();
        assert_eq!(opened, id.to_be_bytes());
    }
    let log = world.log().await;
    let uses = log[before..].iter().filter(|it| it.operation == "Encrypt");
    let mut ids: Vec<_> = uses
        .inspect(|it| assert_eq!((it.count, it.outcome, it.attempt), (1, 1, 3)))
        .map(|it| it.request_id.clone())
        .collect();
    ids.sort();
    let expected: Vec<_> = (1..=50_u8).map(|id| vec![id; 16]).collect();
    assert_eq!(ids, expected);
}

#[tokio::test]
async fn a_use_of_a_session_fails_as_a_call_does_and_leaves_the_others_alone() {
    let world = World::unsealed().await;
    let mut bad_id = encryption(3, "demo/first");
    let Some(wire::use_request::Use::Encrypt(asked)) = &mut bad_id.r#use else {
        unreachable!("as it was made")
    };
    asked.request_id.truncate(7);
    let nothing = wire::UseRequest {
        id: 4,
        ..wire::UseRequest::default()
    };
    let requests = vec![
        encryption(1, "demo/none"),
        encryption(2, "not a name"),
        bad_id,
        nothing,
        encryption(5, "demo/first"),
    ];
    let replies = converse(&world, "app", requests).await;
    let reason_of = |id: u64| {
        let wire::use_reply::Result::Error(error) = &replies[&id] else {
            panic!("{id}: {:?}", replies[&id])
        };
        (Code::from_i32(error.code), &*error.reason)
    };
    assert_eq!(reason_of(1), (Code::NotFound, "KEY_NOT_FOUND"));
    for id in [2, 3, 4] {
        assert_eq!(reason_of(id), (Code::InvalidArgument, "INVALID_REQUEST"));
    }
    let good = &replies[&5];
    assert!(
        matches!(good, wire::use_reply::Result::Encrypt(_)),
        "{good:?}"
    );

    let refused = converse(&world, "stranger", vec![encryption(1, "demo/first")]).await;
    let wire::use_reply::Result::Error(error) = &refused[&1] else {
        panic!("{refused:?}")
    };
    assert_eq!(error.reason, "PERMISSION_DENIED");
}

/// The reason of a refusal, or nothing.
fn reason(reply: &wire::use_reply::Result) -> &str {
    if let wire::use_reply::Result::Error(error) = reply {
        &error.reason
    } else {
        ""
    }
}

/// The first bytes of the request ids in the records after `before` with this outcome, sorted.
async fn recorded(world: &World, before: usize, is_allowed: bool) -> Vec<u8> {
    let log = world.log().await;
    let uses = log[before..].iter().filter(|it| it.principal == "app");
    let uses = uses.filter(|it| (it.outcome == 1) == is_allowed);
    let mut ids: Vec<_> = uses.map(|it| it.request_id[0]).collect();
    ids.sort_unstable();
    ids
}

#[tokio::test]
async fn a_bad_message_among_decryptions_is_refused_alone() {
    let world = World::unsealed().await;
    world.create("demo/inside", wire::Protection::Hsm).await;
    for key in ["demo/first", "demo/inside"] {
        let mut requests = Vec::new();
        for id in 1..=20_u8 {
            let mut ciphertext = world.encrypt("app", key, &[id]).await.unwrap();
            *ciphertext.last_mut().unwrap() ^= u8::from(id % 7 == 1);
            let asked = wire::DecryptRequest {
                request_id: vec![id; 16],
                ciphertext,
                ..wire::DecryptRequest::default()
            };
            requests.push(wire::UseRequest {
                r#use: Some(wire::use_request::Use::Decrypt(asked)),
                ..encryption(id.into(), key)
            });
        }
        let before = world.log().await.len();
        let (bad, good): (Vec<u8>, Vec<u8>) = (1..=20).partition(|id| id % 7 == 1);
        let replies = converse(&world, "app", requests).await;
        for id in &good {
            let wire::use_reply::Result::Decrypt(opened) = &replies[&u64::from(*id)] else {
                panic!("{id}: {replies:?}")
            };
            assert_eq!(opened.plaintext, [*id]);
        }
        for id in &bad {
            assert_eq!(reason(&replies[&u64::from(*id)]), "CIPHERTEXT_INVALID");
        }
        assert_eq!(recorded(&world, before, true).await, good);
        assert_eq!(recorded(&world, before, false).await, bad);
    }
}

/// Each use fits into the quota when it is decided. `apply` then counts only some of them.
#[tokio::test(start_paused = true)]
async fn uses_of_one_batch_get_exactly_what_a_quota_has_left() {
    let world = World::unsealed_on(MemStorage::with_sync_delay(Duration::from_millis(5))).await;
    world.add_rule("limit app encrypt 40/day on demo").await;
    let before = world.log().await.len();
    let requests = (1..=45).map(|id| encryption(id, "demo/first")).collect();
    let replies = converse(&world, "app", requests).await;
    let done = replies.iter().filter(|(_, reply)| reason(reply).is_empty());
    let done: Vec<u8> = done.map(|(id, _)| u8::try_from(*id).unwrap()).collect();
    assert_eq!((done.len(), replies.len()), (40, 45));
    assert_eq!(recorded(&world, before, true).await, done);
}

#[tokio::test]
async fn each_use_is_bound_to_its_own_context() {
    let world = World::unsealed().await;
    let context = |id: u64| [("tenant".to_owned(), (id % 3).to_string())].into();
    let mut requests: Vec<_> = (1..=9).map(|id| encryption(id, "demo/first")).collect();
    for request in &mut requests {
        if let Some(wire::use_request::Use::Encrypt(asked)) = &mut request.r#use {
            asked.context = context(request.id);
        }
    }
    for (id, reply) in converse(&world, "app", requests).await {
        let wire::use_reply::Result::Encrypt(sealed) = reply else {
            panic!("{id}: {reply:?}")
        };
        let request = wire::DecryptRequest {
            ciphertext: sealed.ciphertext,
            context: context(id),
            ..wire::DecryptRequest::default()
        };
        let opened = world.crypto("app").decrypt(request).await.unwrap();
        assert_eq!(opened.into_inner().plaintext, id.to_be_bytes());
    }
}

#[tokio::test]
async fn a_session_ends_when_the_node_stops() {
    let mut world = World::unsealed().await;
    let mut stub = world.crypto("app");
    let (requests, outgoing) = tokio::sync::mpsc::channel(1);
    let outgoing = tokio_stream::wrappers::ReceiverStream::new(outgoing);
    let mut replies = stub.session(outgoing).await.unwrap().into_inner();
    requests.send(encryption(1, "demo/first")).await.unwrap();
    let reply = replies.message().await.unwrap().unwrap();
    assert_eq!(reply.id, 1);
    world.stop().await;
    assert_eq!(replies.message().await.unwrap(), None);
}
