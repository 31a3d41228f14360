//! The batch calls of `conclave.v1` that Vault's transit engine needs, with borrowed rows instead of messages (docs/adr/0098). They make
//! the same decisions, records and errors. Neighbours with the same version and context are one group.

use conclave_proto::v1::{ItemError, SignatureScheme, VaultHash};
use tonic::{Request, Status};
use zeroize::Zeroizing;

#[derive(Clone, Copy)]
pub struct Row<'a> {
    /// 0 is the primary version. It is also 0 for a message of ours, which names its version.
    pub version: u32,
    /// Vault's `context`, as the caller has sent it.
    pub context: &'a [u8],
    /// A plaintext or a ciphertext.
    pub input: &'a [u8],
    pub aad: &'a [u8],
}

#[derive(Clone, Copy)]
pub struct Rows<'a> {
    pub request_id: &'a [u8],
    /// Empty for [`Transit::re_encrypt`].
    pub key: &'a str,
    pub rows: &'a [Row<'a>],
}

pub struct Encrypted {
    pub version: u32,
    pub ciphertext: Vec<u8>,
}

#[derive(Clone, Copy)]
pub struct SigningRow<'a> {
    /// 0 is the primary version.
    pub version: u32,
    /// A message or a digest.
    pub input: &'a [u8],
    /// The signature or code to verify. Empty for [`Transit::sign`].
    pub proof: &'a [u8],
}

#[derive(Clone, Copy)]
pub struct SigningRows<'a> {
    pub request_id: &'a [u8],
    pub key: &'a str,
    pub method: Method,
    pub rows: &'a [SigningRow<'a>],
}

#[derive(Clone, Copy)]
pub enum Method {
    Signature {
        scheme: SignatureScheme,
        of_digests: bool,
        any_salt_length: bool,
    },
    Mac(VaultHash),
}

/// A signature or a code.
pub struct Proof {
    pub version: u32,
    pub bytes: Vec<u8>,
}

/// One result for each row, in order.
pub type Each<T> = Result<Vec<Result<T, ItemError>>, Status>;

#[tonic::async_trait]
pub trait Transit: Send + Sync {
    /// `BatchEncrypt` with `as_vault`.
    async fn encrypt(&self, request: Request<Rows<'_>>) -> Each<Encrypted>;

    /// `BatchDecrypt`, with the hash of each context.
    async fn decrypt(&self, request: Request<Rows<'_>>) -> Each<Zeroizing<Vec<u8>>>;

    /// `BatchDecryptForeign` in Vault's format.
    async fn decrypt_foreign(&self, request: Request<Rows<'_>>) -> Each<Zeroizing<Vec<u8>>>;

    /// `BatchReEncrypt` to the primary version of the same key, with the hash of each context.
    async fn re_encrypt(&self, request: Request<Rows<'_>>) -> Each<Encrypted>;

    /// `BatchSign` or `BatchGenerateMac`.
    async fn sign(&self, request: Request<SigningRows<'_>>) -> Each<Proof>;

    /// `BatchVerify` or `BatchVerifyMac`.
    async fn verify(&self, request: Request<SigningRows<'_>>) -> Each<()>;
}

impl<'a> Rows<'a> {
    /// No group is empty.
    pub fn groups(self) -> impl Iterator<Item = &'a [Row<'a>]> {
        (self.rows).chunk_by(|one, next| (one.version, one.context) == (next.version, next.context))
    }
}

impl<'a> SigningRows<'a> {
    /// No group is empty.
    pub fn groups(self) -> impl Iterator<Item = &'a [SigningRow<'a>]> {
        self.rows.chunk_by(|one, next| one.version == next.version)
    }
}
