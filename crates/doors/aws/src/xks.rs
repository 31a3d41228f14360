//! The door for an external key store of AWS KMS (XKS Proxy API 1.0). AWS is the caller here: docs/integrations/aws-xks.md.

mod exception;

use crate::account::Account;
use crate::error::DoorError;
use crate::limits::{BODY_BYTES_MAX, XKS_DATA_BYTES, XKS_TEXT_CHARS};
use crate::operations::hand_over;
use crate::parameters::Parameter;
use crate::signature::{Authorization, XKS};
use conclave_door_kit::json::Json;
use conclave_door_kit::{Answer, Crypto, Keys, Proof, Visit, WebDoor, object, uuid};
use conclave_proto::v1::batch_decrypt_response::result::Result as Opened;
use conclave_proto::v1::{self, Algorithm, KeyState};
use conclave_proto::{ERROR_DOMAIN, Presented};
use exception::respond;
use http::Method;
use http::request::Parts;
use sha2::{Digest as _, Sha256};
use std::collections::HashMap;
use std::time::SystemTime;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};
use zeroize::Zeroizing;

const API: &str = "/kms/xks/v1";

pub struct XksDoor {
    crypto: Box<Crypto>,
    keys: Box<Keys>,
}

/// One request of a known caller.
struct Call<'a> {
    door: &'a XksDoor,
    caller: &'a Presented,
    request_id: [u8; 16],
    request: Parameter<'a>,
}

/// A message of Conclave in the fields of XKS: docs/internals/format/foreign.md.
struct Sealed {
    /// The first half of the salt.
    iv: [u8; 16],
    /// The second half of the salt, and the version.
    metadata: [u8; 20],
    ciphertext: Vec<u8>,
    tag: [u8; 16],
}

impl XksDoor {
    pub fn new(crypto: Box<Crypto>, keys: Box<Keys>) -> Self {
        Self { crypto, keys }
    }

    async fn translate(&self, visit: &Visit) -> Result<Json, DoorError> {
        let (keyring, path) = keyring_and_path(visit).ok_or(DoorError::Path)?;
        let account = Account::new(keyring, "");
        let body = Json::parse(&visit.body)?;
        let request = Parameter::new("the body", Some(&body));
        let about = request.member("requestMetadata");
        about.member("kmsOperation").text(XKS_TEXT_CHARS)?;
        // With the id of CloudTrail, an auditor finds the same use in both logs.
        let request_id = uuid::parse(about.member("kmsRequestId").text(XKS_TEXT_CHARS)?);
        let call = Call {
            door: self,
            caller: &visit.caller,
            request_id: request_id.unwrap_or(visit.request_id),
            request,
        };
        let name = |id: &str| {
            let name = account.name_of_alias(&format!("alias/{id}"));
            name.ok_or_else(|| DoorError::NotFound(id.into()))
        };
        match path.split('/').collect::<Vec<_>>()[..] {
            ["", "health"] => call.health(&account).await,
            ["", "keys", id, "metadata"] => call.describe(name(id)?).await,
            ["", "keys", id, "encrypt"] => call.encrypt(name(id)?).await,
            ["", "keys", id, "decrypt"] => call.decrypt(name(id)?).await,
            _ => Err(DoorError::Path),
        }
    }
}

/// Without a keyring in the path, the keyring is that of the credential.
fn keyring_and_path(visit: &Visit) -> Option<(&str, &str)> {
    let (prefix, path) = visit.head.uri.path().split_once(API)?;
    let keyring = match (prefix.strip_prefix('/'), &visit.holder.as_ref()?.keyring) {
        (None, own) => own.as_deref()?,
        (Some(named), Some(own)) => (named == own).then_some(named)?,
        (Some(named), None) => (!named.contains('/')).then_some(named)?,
    };
    Some((keyring, path))
}

#[tonic::async_trait]
impl WebDoor for XksDoor {
    fn takes(&self, head: &Parts) -> bool {
        head.uri.path().contains(API)
    }

    fn proof(&self, head: &Parts, now: SystemTime) -> Result<Proof, Box<Answer>> {
        let signature = if head.method == Method::POST {
            Authorization::parse(head, XKS).and_then(|it| it.check(head, now))
        } else {
            Err(DoorError::Method)
        };
        let refuse = |error| Box::new(respond(Err(error)));
        signature.map(Proof::Signed).map_err(refuse)
    }

    fn body_bytes_max(&self, _head: &Parts) -> usize {
        BODY_BYTES_MAX
    }

    async fn answer(&self, visit: Visit) -> Answer {
        respond(self.translate(&visit).await)
    }

    fn refuse(&self, status: &Status, _request_id: [u8; 16]) -> Answer {
        respond(Err(status.clone().into()))
    }
}

impl Call<'_> {
    /// The node has verified the signature, so it is unsealed. It answers the list only if it reaches a quorum.
    async fn health(&self, account: &Account) -> Result<Json, DoorError> {
        let request = v1::ListKeysRequest {
            prefix: account.name_prefix.clone(),
            page_size: 1,
            ..Default::default()
        };
        let keys = &self.door.keys;
        let page = keys.list_keys(self.caller.request(request)).await?;
        // Unlike a list, a key needs the lease of its keyring.
        if let Some(key) = page.into_inner().keys.pop() {
            let request = v1::GetKeyRequest {
                name: key.name,
                without_waiting: true,
                ..Default::default()
            };
            keys.get_key(self.caller.request(request)).await?;
        }
        let model = concat!("Conclave ", env!("CARGO_PKG_VERSION"));
        let cluster = object! { "id": "cluster", "model": model, "healthStatus": "ACTIVE" };
        Ok(object! {
            "xksProxyFleetSize": 1,
            "xksProxyVendor": "Conclave",
            "xksProxyModel": model,
            "ekmVendor": "Conclave",
            "ekmFleetDetails": Json::List(vec![cluster]),
        })
    }

    async fn describe(&self, name: String) -> Result<Json, DoorError> {
        let request = v1::GetKeyRequest {
            name,
            ..Default::default()
        };
        let key = self.door.keys.get_key(self.caller.request(request)).await?;
        let key = key.into_inner();
        if key.state() == KeyState::Destroyed {
            return Err(DoorError::NotFound(key.name.as_str().into()));
        }
        let (spec, usage): (_, &[&str]) = match (key.algorithm(), key.state()) {
            (Algorithm::Aes256Gcm, KeyState::Suspended) => ("AES_256", &["DECRYPT"]),
            (Algorithm::Aes256Gcm, _) => ("AES_256", &["ENCRYPT", "DECRYPT"]),
            (other, _) => (other.as_str_name().trim_start_matches("ALGORITHM_"), &[]),
        };
        let is_usable = matches!(key.state(), KeyState::Active | KeyState::Suspended)
            && !key.versions.iter().any(|it| it.lacks_material);
        Ok(object! {
            "keySpec": spec,
            "keyUsage": usage.iter().copied().collect::<Json>(),
            "keyStatus": if is_usable { "ENABLED" } else { "DISABLED" },
        })
    }

    async fn encrypt(&self, key: String) -> Result<Json, DoorError> {
        let aad = self.aad()?;
        let plaintext = self.request.member("plaintext").blob(XKS_DATA_BYTES)?;
        let check = self.request.member("ciphertextDataIntegrityValueAlgorithm");
        let check = check
            .given()
            .map(|it| it.choice(&["SHA_256"]))
            .transpose()?;
        let request = v1::EncryptRequest {
            request_id: self.request_id.into(),
            key,
            plaintext: plaintext.to_vec(),
            aad: aad.to_vec(),
            ..Default::default()
        };
        let made = self
            .door
            .crypto
            .encrypt(self.caller.request(request))
            .await?;
        let made = made.into_inner();
        let sealed = Sealed::cut(&made.ciphertext).ok_or(DoorError::KeyUsage("AES_GCM"))?;
        // Appendix C of the specification: hash first, and then prove that what was hashed decrypts.
        let digest = check.map(|_| sealed.digest(&aad));
        if digest.is_some() {
            let opened = self.open(made.key, &sealed, aad).await?;
            if Sha256::digest(&*opened) != Sha256::digest(&*plaintext) {
                return Err(Status::internal("the new ciphertext decrypts to other bytes").into());
            }
        }
        Ok(object! {
            "ciphertext": Json::blob(&sealed.ciphertext),
            "ciphertextMetadata": Json::blob(&sealed.metadata),
            "initializationVector": Json::blob(&sealed.iv),
            "authenticationTag": Json::blob(&sealed.tag),
            "ciphertextDataIntegrityValue": digest.map(|it| Json::blob(&it)),
        })
    }

    async fn decrypt(&self, key: String) -> Result<Json, DoorError> {
        let aad = self.aad()?;
        let blob = |name| self.request.member(name).blob(XKS_DATA_BYTES);
        let (iv, tag) = (blob("initializationVector")?, blob("authenticationTag")?);
        let ciphertext = hand_over(blob("ciphertext")?);
        let foreign = |_| DoorError::ForeignCiphertext;
        let metadata = self.request.member("ciphertextMetadata").given();
        let metadata = metadata.ok_or(DoorError::ForeignCiphertext)?.blob(0..=20)?;
        let sealed = Sealed {
            iv: iv[..].try_into().map_err(foreign)?,
            metadata: metadata[..].try_into().map_err(foreign)?,
            ciphertext,
            tag: tag[..].try_into().map_err(foreign)?,
        };
        Ok(object! { "plaintext": Json::blob(&self.open(key, &sealed, aad).await?) })
    }

    /// Also checks the algorithm, which both directions name.
    fn aad(&self) -> Result<Zeroizing<Vec<u8>>, DoorError> {
        let member = |name| self.request.member(name);
        member("encryptionAlgorithm").choice(&["AES_GCM"])?;
        let aad = member("additionalAuthenticatedData").given();
        aad.map_or(Ok(Zeroizing::default()), |it| it.blob(XKS_DATA_BYTES))
    }

    async fn open(
        &self,
        key: String,
        sealed: &Sealed,
        aad: Zeroizing<Vec<u8>>,
    ) -> Result<Zeroizing<Vec<u8>>, DoorError> {
        let (salt_end, version) = sealed.metadata.split_last_chunk().expect("it has 20 bytes");
        let version = u32::from_be_bytes(*version);
        // To the node, 0 means the primary version.
        if version == 0 {
            return Err(DoorError::ForeignCiphertext);
        }
        let request = v1::BatchDecryptForeignRequest {
            request_id: self.request_id.into(),
            key,
            version,
            format: v1::ForeignFormat::Bare.into(),
            items: vec![v1::batch_decrypt_request::Item {
                ciphertext: [&sealed.iv, salt_end, &sealed.ciphertext, &sealed.tag].concat(),
                aad: hand_over(aad),
            }],
            ..Default::default()
        };
        let answer = self
            .door
            .crypto
            .batch_decrypt_foreign(self.caller.request(request));
        let result = answer.await?.into_inner().results.pop();
        match result.and_then(|it| it.result) {
            Some(Opened::Ok(opened)) => Ok(Zeroizing::new(opened.plaintext)),
            Some(Opened::Error(it)) => {
                let details =
                    ErrorDetails::with_error_info(it.reason, ERROR_DOMAIN, HashMap::new());
                Err(Status::with_error_details(Code::from_i32(it.code), it.message, details).into())
            }
            None => Err(Status::internal("the node gave no result").into()),
        }
    }
}

impl Sealed {
    /// `None` unless AES-GCM has made the message. docs/internals/format/message.md describes its header.
    fn cut(message: &[u8]) -> Option<Self> {
        let ([1, 1 | 2, _key_id @ .., a, b, c, d], rest) = message.split_first_chunk::<22>()?
        else {
            return None;
        };
        let (iv, rest) = rest.split_first_chunk()?;
        let (salt_end, rest) = rest.split_first_chunk::<16>()?;
        let (_commitment, rest) = rest.split_first_chunk::<32>()?;
        let (ciphertext, tag) = rest.split_last_chunk()?;
        Some(Self {
            iv: *iv,
            metadata: [&salt_end[..], &[*a, *b, *c, *d]]
                .concat()
                .try_into()
                .ok()?,
            ciphertext: ciphertext.to_vec(),
            tag: *tag,
        })
    }

    fn digest(&self, aad: &[u8]) -> [u8; 32] {
        let parts = [aad, &self.metadata, &self.iv, &self.ciphertext, &self.tag];
        let hash = parts.iter().fold(Sha256::new(), Sha256::chain_update);
        hash.finalize().into()
    }
}
