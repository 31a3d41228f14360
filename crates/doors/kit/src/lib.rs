//! What a node and a door at its web port agree on (docs/adr/0040). The door reads the foreign protocol. The node verifies the
//! caller's proof, and limits the caller. Code that several doors need is here too.

pub mod attempt;
pub mod group;
pub mod json;
pub mod optimistic;
pub mod sieve;
pub mod tokens;
pub mod transit;
pub mod uuid;
mod wiped;

pub use wiped::Wiped;

use conclave_proto::v1::UseReply;
use conclave_proto::v1::crypto_service_server::CryptoService;
use conclave_proto::v1::key_service_server::KeyService;
use conclave_proto::{Presented, Reason};
use http::Response;
use http::request::Parts;
use std::time::SystemTime;
use tonic::Status;
use tonic::codegen::BoxStream;
use tonic_types::StatusExt as _;
use zeroize::Zeroizing;

/// The node's uses of keys. Doors take their services as trait objects, so that a door's code compiles in its own crate.
pub type Crypto = dyn CryptoService<SessionStream = BoxStream<UseReply>>;

/// The node's management of keys.
pub type Keys = dyn KeyService;

/// The node wipes the body after it has sent it.
pub type Answer = Response<Zeroizing<Vec<u8>>>;

/// Marks the calls of a request that uses, creates or lists keys. Its caller takes no answer for the acknowledgement of a revocation, so
/// the node does not wait for a silent region.
#[derive(Clone, Copy)]
pub struct WithoutWaiting;

#[tonic::async_trait]
pub trait WebDoor: Send + Sync + 'static {
    /// Whether a request is in this door's protocol.
    fn takes(&self, head: &Parts) -> bool;

    /// Finds the caller's proof in the headers. The error is the answer to headers that can prove nothing.
    fn proof(&self, head: &Parts, now: SystemTime) -> Result<Proof, Box<Answer>>;

    /// The longest body that the node may read for this request.
    fn body_bytes_max(&self, head: &Parts) -> usize;

    async fn answer(&self, visit: Visit) -> Answer;

    /// Says in the door's protocol why the node has refused a request before [`Self::answer`].
    fn refuse(&self, status: &Status, request_id: [u8; 16]) -> Answer;
}

pub enum Proof {
    /// The request asks for something that strangers may know. The node does not read its body.
    Needless,
    /// A whole credential, or a token from a login.
    Token(Zeroizing<String>),
    /// The signature covers the body, so the node gives the body to this function.
    Signed(SignatureOf),
    /// The caller's certificate of TLS. `web.certificates` in the node's configuration says whom it names.
    Certificate,
    /// The cookie of a session in the console.
    Session(Zeroizing<String>),
    /// The caller has no name yet, and proves one in a short body. The node limits such requests like logins.
    Stranger,
}

pub type SignatureOf = Box<dyn FnOnce(&[u8]) -> Signature + Send>;

/// A chain of HMAC-SHA-256, as in AWS Signature Version 4. The node computes it, so a door never has a credential's secret.
#[derive(Debug)]
pub struct Signature {
    /// Names the credential: its access key, or its short access key.
    pub access_key: String,
    /// The first key is this prefix, followed by the credential's secret access key.
    pub key_prefix: &'static str,
    /// The HMAC of each message is the key for the next message.
    pub messages: Vec<String>,
    /// What the caller says that the last HMAC is.
    pub claimed: [u8; 32],
}

/// A request that the node has admitted. There is no `Debug`, because headers and body can be secret.
pub struct Visit {
    pub head: Parts,
    pub body: Wiped,
    /// For each call that the door makes for this request.
    pub caller: Presented,
    /// `None` unless the proof was a credential or a token.
    pub holder: Option<Holder>,
    /// Random. It is the request id if the foreign protocol has none.
    pub request_id: [u8; 16],
    pub now: SystemTime,
    pub node: NodeState,
}

/// Whose credential or token the caller has proved. Each call decides again whether it still counts.
#[derive(Clone, Debug)]
pub struct Holder {
    pub principal: String,
    /// The id in the credential's rule, or the hash of the token.
    pub credential_id: String,
    /// The keyring of the credential's scope. `None` for the scope `*`.
    pub keyring: Option<String>,
    pub expires_at: SystemTime,
    /// `None` for a credential.
    pub token: Option<tokens::Life>,
}

/// What anybody may know about the node.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct NodeState {
    /// Whether the cluster has a root key.
    pub is_initialized: bool,
    pub is_sealed: bool,
    /// Whether the node can use no shared keyring: it has lost all its leases, or its cluster is fenced.
    pub lacks_lease: bool,
    /// Whether the level of the cluster has Vault's own formats. Without them, nodes of 0.1.0 may get the next request.
    pub has_vault_formats: bool,
}

/// Whether the node refused a call for this reason.
pub fn has_reason(status: &Status, reason: Reason) -> bool {
    status
        .get_details_error_info()
        .is_some_and(|it| it.reason == reason)
}
