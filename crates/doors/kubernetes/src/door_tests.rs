//! Tests the door with a cluster that does what the test says.

use crate::api::{DecryptRequest, EncryptRequest, KeyManagementService as _, StatusRequest};
use crate::door::Door;
use crate::limits::{CIPHERTEXT_BYTES_MAX, PLAINTEXT_BYTES_MAX, PROOF_MAX};
use conclave_proto::v1::crypto_service_server::CryptoService;
use conclave_proto::v1::{self, use_reply::Result as Answer, use_request::Use};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Response, Status, Streaming};

const UID: &str = "8f14e45f-ceea-467a-9a36-dedd4bea2543";
const HEADER_BYTES: usize = 86;

#[derive(Default)]
struct Cluster {
    /// The primary version, less one.
    rotations: AtomicU32,
    refuses: AtomicBool,
    /// Each use, with its request id.
    seen: Mutex<Vec<(&'static str, Vec<u8>)>>,
}

impl Cluster {
    fn note(
        &self,
        used: &'static str,
        request_id: Vec<u8>,
        context: &BTreeMap<String, String>,
    ) -> Result<(), Status> {
        assert_eq!(*context, self::context());
        self.seen.lock().push((used, request_id));
        if !self.refuses.load(Ordering::Relaxed) {
            return Ok(());
        }
        Err(Status::permission_denied(
            "the caller may not use this key; what to do: ask an administrator",
        ))
    }

    /// A message with a true header, and with its plaintext in clear.
    fn message(&self, plaintext: &[u8]) -> Vec<u8> {
        let version = self.rotations.load(Ordering::Relaxed) + 1;
        let mut message = vec![1, 1];
        message.extend([7; 16]);
        message.extend(version.to_be_bytes());
        message.resize(HEADER_BYTES, 0);
        message.extend(plaintext);
        message.extend([0; 16]);
        message
    }

    fn uses(&self) -> Vec<&'static str> {
        self.seen.lock().iter().map(|(used, _)| *used).collect()
    }
}

fn context() -> BTreeMap<String, String> {
    [("purpose".to_owned(), "test".to_owned())].into()
}

fn plaintext_of(message: &[u8]) -> Vec<u8> {
    message[HEADER_BYTES..message.len() - 16].to_vec()
}

struct Node(Arc<Cluster>);

impl Node {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the door makes three uses")]
    fn answer(&self, asked: Use) -> Result<Answer, Status> {
        Ok(match asked {
            Use::Encrypt(it) => {
                assert_eq!(it.key, "platform/etcd");
                self.0.note("encrypt", it.request_id, &it.context)?;
                Answer::Encrypt(v1::EncryptResponse {
                    ciphertext: self.0.message(&it.plaintext),
                    ..Default::default()
                })
            }
            Use::Decrypt(it) => {
                self.0.note("decrypt", it.request_id, &it.context)?;
                Answer::Decrypt(v1::DecryptResponse {
                    plaintext: plaintext_of(&it.ciphertext),
                    ..Default::default()
                })
            }
            Use::ReEncrypt(it) => {
                assert_eq!(it.destination_key, "platform/etcd");
                self.0.note("re-encrypt", it.request_id, &it.context)?;
                Answer::ReEncrypt(v1::ReEncryptResponse {
                    ciphertext: self.0.message(&plaintext_of(&it.ciphertext)),
                    ..Default::default()
                })
            }
            other => panic!("{other:?}"),
        })
    }
}

macro_rules! calls {
    ($($call:ident: $Call:ident($Request:ident) -> $Response:ident;)+) => {
        #[tonic::async_trait]
        impl CryptoService for Node {
            $(async fn $call(&self, it: Request<v1::$Request>) -> Result<Response<v1::$Response>, Status> {
                let Answer::$Call(answer) = self.answer(Use::$Call(it.into_inner()))? else {
                    panic!("the answer of another use");
                };
                Ok(Response::new(answer))
            })+

            type SessionStream = BoxStream<v1::UseReply>;

            async fn session(&self, _: Request<Streaming<v1::UseRequest>>) -> Result<Response<Self::SessionStream>, Status> {
                panic!("the door opens no session");
            }
        }
    };
}

conclave_proto::for_each_use!(calls);

fn door() -> (Arc<Cluster>, Door<Node>) {
    let cluster = Arc::new(Cluster::default());
    let door = Door::new(
        Node(Arc::clone(&cluster)),
        "platform/etcd".to_owned(),
        context(),
    );
    (cluster, door)
}

async fn status(door: &Door<Node>) -> Result<String, Status> {
    let answer = door
        .status(Request::new(StatusRequest {}))
        .await?
        .into_inner();
    assert_eq!((&*answer.version, &*answer.healthz), ("v2", "ok"));
    Ok(answer.key_id)
}

fn key_id(version: u32) -> String {
    format!("{}/{version}", "07".repeat(16))
}

fn encrypt(plaintext: Vec<u8>) -> Request<EncryptRequest> {
    let uid = UID.to_owned();
    Request::new(EncryptRequest { plaintext, uid })
}

#[tokio::test]
async fn what_was_encrypted_is_decrypted_under_the_ids_of_the_api_server() {
    let (cluster, door) = door();
    let wrapped = door
        .encrypt(encrypt(b"seed".to_vec()))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(wrapped.key_id, key_id(1));
    assert!(wrapped.annotations.is_empty());
    let asked = |uid: &str, key_id: &str| {
        Request::new(DecryptRequest {
            ciphertext: wrapped.ciphertext.clone(),
            uid: uid.to_owned(),
            key_id: key_id.to_owned(),
            ..DecryptRequest::default()
        })
    };
    let opened = door.decrypt(asked(UID, &wrapped.key_id)).await.unwrap();
    assert_eq!(opened.into_inner().plaintext, b"seed");
    // No UUID: the client chooses an id.
    door.decrypt(asked("seven", &wrapped.key_id)).await.unwrap();
    let id = hex::decode(UID.replace('-', "")).unwrap();
    let expected = [
        ("encrypt", id.clone()),
        ("decrypt", id),
        ("decrypt", Vec::new()),
    ];
    assert_eq!(*cluster.seen.lock(), expected);

    let refused = door.decrypt(asked(UID, &key_id(2))).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert_eq!(cluster.seen.lock().len(), expected.len(), "no use was made");
}

#[tokio::test]
async fn kubernetes_can_store_every_ciphertext() {
    let (cluster, door) = door();
    let longest = vec![1; PLAINTEXT_BYTES_MAX];
    let wrapped = door.encrypt(encrypt(longest)).await.unwrap().into_inner();
    assert_eq!(wrapped.ciphertext.len(), CIPHERTEXT_BYTES_MAX);
    let longer = vec![1; PLAINTEXT_BYTES_MAX + 1];
    let refused = door.encrypt(encrypt(longer)).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert_eq!(cluster.uses(), ["encrypt"]);
}

#[tokio::test(start_paused = true)]
async fn a_status_costs_one_use_at_most() {
    let (cluster, door) = door();
    for _ in 0..3 {
        assert_eq!(status(&door).await.unwrap(), key_id(1));
    }
    assert_eq!(cluster.uses(), ["encrypt", "re-encrypt"]);
    cluster.rotations.fetch_add(1, Ordering::Relaxed);
    tokio::time::advance(PROOF_MAX).await;
    for _ in 0..3 {
        assert_eq!(status(&door).await.unwrap(), key_id(2));
    }
    assert_eq!(cluster.uses(), ["encrypt", "re-encrypt", "re-encrypt"]);
}

#[tokio::test(start_paused = true)]
async fn a_status_says_when_the_key_cannot_be_used() {
    let (cluster, door) = door();
    status(&door).await.unwrap();
    cluster.refuses.store(true, Ordering::Relaxed);
    tokio::time::advance(PROOF_MAX).await;
    let refused = status(&door).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    assert_eq!(
        refused.message(),
        "the caller may not use this key; what to do: ask an administrator"
    );
    cluster.refuses.store(false, Ordering::Relaxed);
    status(&door).await.unwrap();
    let expected = [
        "encrypt",
        "re-encrypt",
        "re-encrypt",
        "encrypt",
        "re-encrypt",
    ];
    assert_eq!(cluster.uses(), expected);
}
