//! Decoded TTLV encodes as before, and the door answers any bytes with a well-formed message. A batch can make objects and use them.

pub(crate) mod tree;

use crate::input::{occurrences, shows};
use crate::node::{Cluster, NOW};
use conclave_door_kit::{Crypto, Keys};
use conclave_door_kmip::ttlv::{Item, Kind};
use conclave_door_kmip::{Memory, Node, Work, answer};
use conclave_proto::Presented;
use conclave_proto::v1::{Algorithm, KeyState};
use futures::executor::block_on;
use tonic::Status;
use tree::Tree;

const BATCH_COUNT: u32 = 0x42_000D;
const BATCH_ITEM: u32 = 0x42_000F;
const ITERATION_COUNT: u32 = 0x42_003C;
const KEY_MATERIAL: u32 = 0x42_0043;
const RESPONSE_PAYLOAD: u32 = 0x42_007C;
const RESULT_MESSAGE: u32 = 0x42_007D;
const RESULT_STATUS: u32 = 0x42_007F;
/// The seeds have this in their key material.
const SECRET: &[u8] = b"CANARY";
/// More iterations of PBKDF2 only take the fuzzer's time.
const ITERATIONS_MAX: i64 = 16;
/// The answer with a wrapped key repeats the request's parameters two levels deeper, and our decoder reads only 16 levels.
const JUDGED_DEPTH_MAX: usize = 14;

pub(crate) fn run(input: &[u8]) {
    let request = Item::decode(input).ok();
    if let Some(request) = request {
        let again = Tree::of(request).encode();
        assert_eq!(again.len(), input.len());
        let is_same_or_padding = |(again, given): (&u8, &u8)| again == given || *again == 0;
        assert!(again.iter().zip(input).all(is_same_or_padding));
    }
    let asked = |tag| {
        request
            .into_iter()
            .flat_map(move |request| find(request, tag))
    };
    let mut cluster = Cluster::new(Algorithm::Aes256Gcm.into(), KeyState::Active.into(), 0);
    let node = StandIn {
        services: conclave_examples::Node::default()
            .otherwise(move |call, request| cluster.answer(call, request)),
        is_busy: asked(ITERATION_COUNT).any(|count| count.number() > ITERATIONS_MAX),
    };
    let (response, _) = block_on(answer(&node, "t.app", &Presented::default(), input));
    let response = Item::decode(response.bytes());
    if response.is_err() && request.is_some_and(|request| depth(request) > JUDGED_DEPTH_MAX) {
        return;
    }
    let response = response.unwrap();

    let material = asked(KEY_MATERIAL).filter(|item| item.kind() == Kind::ByteString);
    let in_material: usize = material.map(|item| occurrences(item.bytes(), SECRET)).sum();
    let is_secret = in_material == occurrences(input, SECRET);
    let items: Vec<_> = children(response, BATCH_ITEM).collect();
    assert_eq!(
        find(response, BATCH_COUNT)[0].number().try_into(),
        Ok(items.len())
    );
    assert!((1..=asked(BATCH_ITEM).count().max(1)).contains(&items.len()));
    for item in items {
        let field = |tag| children(item, tag).next();
        let has_failed = field(RESULT_STATUS).unwrap().number() != 0;
        assert_eq!(field(RESPONSE_PAYLOAD).is_none(), has_failed);
        if has_failed && is_secret {
            assert!(!shows(field(RESULT_MESSAGE).unwrap().bytes(), SECRET));
        }
    }
}

fn children(item: Item<'_>, tag: u32) -> impl Iterator<Item = Item<'_>> {
    item.children().filter(move |child| child.tag() == tag)
}

fn depth(item: Item<'_>) -> usize {
    if item.kind() == Kind::Structure {
        1 + item.children().map(depth).max().unwrap_or(0)
    } else {
        0
    }
}

/// At any depth, the outer items first.
fn find(item: Item<'_>, tag: u32) -> Vec<Item<'_>> {
    let deeper = item
        .children()
        .filter(|child| child.kind() == Kind::Structure);
    children(item, tag)
        .chain(deeper.flat_map(|child| find(child, tag)))
        .collect()
}

struct StandIn {
    services: conclave_examples::Node,
    is_busy: bool,
}

#[tonic::async_trait]
impl Node for StandIn {
    fn crypto(&self) -> &Crypto {
        &self.services
    }

    fn keys(&self) -> &Keys {
        &self.services
    }

    fn now(&self) -> i64 {
        NOW.seconds
    }

    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill(9);
    }

    fn is_stopping(&self) -> bool {
        false
    }

    fn hold(&self, _bytes: usize) -> Result<Memory, Status> {
        Ok(Box::new(()))
    }

    fn place_ahead(&self, _keyring: &str) -> Option<Memory> {
        Some(Box::new(()))
    }

    async fn sift_data_keys(
        &self,
        request: tonic::Request<conclave_proto::v1::ListDataKeysRequest>,
        _: &mut conclave_door_kit::sieve::Sieve<'_>,
    ) -> Result<conclave_proto::v1::ListDataKeysResponse, Status> {
        Ok(self.keys().list_data_keys(request).await?.into_inner())
    }

    async fn end_failed_attempt(
        &self,
        _: &conclave_door_kit::attempt::Attempt,
    ) -> Result<(), Status> {
        Ok(())
    }

    async fn run_slow(&self, work: Work<'_>) -> Result<(), Status> {
        (!self.is_busy)
            .then(work)
            .ok_or_else(|| Status::resource_exhausted("busy"))
    }

    async fn run_quick(&self, work: Work<'_>) -> Result<(), Status> {
        work();
        Ok(())
    }
}
