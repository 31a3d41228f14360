//! Translates the three calls of an API server into uses of one key.

use crate::api::{
    DecryptRequest, DecryptResponse, EncryptRequest, EncryptResponse, KeyManagementService,
    StatusRequest, StatusResponse,
};
use crate::error::DoorError;
use crate::key_id::key_id;
use crate::limits::{PLAINTEXT_BYTES_MAX, PROOF_MAX};
use conclave_proto::v1::crypto_service_server::CryptoService;
use conclave_proto::{Presented, v1};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

const VERSION: &str = "v2";
const HEALTHY: &str = "ok";
/// Encrypted only to prove that the key can be used.
const PROBE: &[u8] = b"probe";

type Context = BTreeMap<String, String>;

/// The door of one API server. `S` is a node's own service, or the client library.
pub struct Door<S> {
    service: S,
    /// Name or alias.
    key: String,
    context: Context,
    proof: Mutex<Option<Proof>>,
}

/// The key could be used, in both directions.
#[derive(Clone)]
struct Proof {
    at: Instant,
    message: Vec<u8>,
}

impl<S: CryptoService> Door<S> {
    pub fn new(service: S, key: String, context: Context) -> Self {
        Self {
            service,
            key,
            context,
            proof: Mutex::default(),
        }
    }

    /// Proves that the key encrypts and decrypts, and returns the current key id.
    ///
    /// A node re-encrypts the message of the last proof. This decrypts and encrypts, and costs one audit record. While the
    /// last proof is fresh, it counts again.
    pub async fn prove(&self, caller: &Presented) -> Result<String, Status> {
        let last = self.proof.lock().clone();
        let message = match last {
            Some(proof) if proof.at.elapsed() < PROOF_MAX => return id_of(&proof.message),
            Some(proof) => proof.message,
            None => self.wrap(caller, Vec::new(), PROBE.to_vec()).await?,
        };
        // If this attempt fails, the next one begins with a new message: the version of the old one may be gone.
        *self.proof.lock() = None;
        let message = self.renew(caller, message).await?;
        let key_id = id_of(&message)?;
        let at = Instant::now();
        *self.proof.lock() = Some(Proof { at, message });
        Ok(key_id)
    }

    async fn renew(&self, caller: &Presented, ciphertext: Vec<u8>) -> Result<Vec<u8>, Status> {
        let request = v1::ReEncryptRequest {
            ciphertext,
            context: self.context.clone(),
            destination_key: self.key.clone(),
            ..v1::ReEncryptRequest::default()
        };
        let answer = self.service.re_encrypt(caller.request(request)).await?;
        Ok(answer.into_inner().ciphertext)
    }

    async fn wrap(
        &self,
        caller: &Presented,
        request_id: Vec<u8>,
        plaintext: Vec<u8>,
    ) -> Result<Vec<u8>, Status> {
        let bytes = plaintext.len();
        if bytes > PLAINTEXT_BYTES_MAX {
            return Err(DoorError::PlaintextLength { bytes }.into());
        }
        let request = v1::EncryptRequest {
            request_id,
            key: self.key.clone(),
            plaintext,
            context: self.context.clone(),
            ..v1::EncryptRequest::default()
        };
        let answer = self.service.encrypt(caller.request(request)).await?;
        Ok(answer.into_inner().ciphertext)
    }

    /// Opens a message of any key that the caller may use, because `--key` may have named another key before. The context
    /// keeps messages apart that have nothing to do with Kubernetes.
    async fn open(
        &self,
        caller: &Presented,
        request_id: Vec<u8>,
        asked: DecryptRequest,
    ) -> Result<v1::DecryptResponse, Status> {
        let actual = id_of(&asked.ciphertext)?;
        if actual != asked.key_id {
            return Err(DoorError::OtherKeyId { actual }.into());
        }
        let request = v1::DecryptRequest {
            request_id,
            ciphertext: asked.ciphertext,
            context: self.context.clone(),
            ..v1::DecryptRequest::default()
        };
        let answer = self.service.decrypt(caller.request(request)).await?;
        Ok(answer.into_inner())
    }
}

#[tonic::async_trait]
impl<S: CryptoService> KeyManagementService for Door<S> {
    /// Fails if the key cannot be used. An answer with another `healthz` would not do: if it has a key id, the API server goes
    /// on writing with its seed for as long as it likes.
    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        let proved = self.prove(&Presented::split(request).0).await;
        let key_id =
            proved.map_err(|error| refuse("prove that the key can be used", &[], error))?;
        Ok(Response::new(StatusResponse {
            version: VERSION.to_owned(),
            healthz: HEALTHY.to_owned(),
            key_id,
        }))
    }

    async fn encrypt(
        &self,
        request: Request<EncryptRequest>,
    ) -> Result<Response<EncryptResponse>, Status> {
        let (caller, EncryptRequest { plaintext, uid }) = Presented::split(request);
        let id = request_id(&uid);
        let wrapped = self.wrap(&caller, id.clone(), plaintext).await;
        let wrapped = wrapped.and_then(|ciphertext| Ok((id_of(&ciphertext)?, ciphertext)));
        let (key_id, ciphertext) = wrapped.map_err(|error| refuse("encrypt", &id, error))?;
        Ok(Response::new(EncryptResponse {
            ciphertext,
            key_id,
            ..EncryptResponse::default()
        }))
    }

    async fn decrypt(
        &self,
        request: Request<DecryptRequest>,
    ) -> Result<Response<DecryptResponse>, Status> {
        let (caller, asked) = Presented::split(request);
        let id = request_id(&asked.uid);
        let opened = self.open(&caller, id.clone(), asked).await;
        let opened = opened.map_err(|error| refuse("decrypt", &id, error))?;
        let plaintext = opened.plaintext;
        Ok(Response::new(DecryptResponse { plaintext }))
    }
}

fn id_of(message: &[u8]) -> Result<String, Status> {
    Ok(key_id(message).ok_or(DoorError::NotACiphertext)?)
}

/// The UUID that the API server gave the request, as a request id of Conclave. Empty if it is no UUID: then the client
/// chooses an id.
fn request_id(uid: &str) -> Vec<u8> {
    let mut id = [0; 16];
    match hex::decode_to_slice(uid.replace('-', ""), &mut id) {
        Ok(()) => id.to_vec(),
        Err(_) => Vec::new(),
    }
}

fn refuse(action: &str, request_id: &[u8], error: Status) -> Status {
    tracing::warn!(
        request_id = hex::encode(request_id),
        "cannot {action}: {}",
        error.message()
    );
    error
}
