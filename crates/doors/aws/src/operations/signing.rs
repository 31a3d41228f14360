//! Sign and verify.

use super::hand_over;
use crate::call::Call;
use crate::error::DoorError;
use crate::limits::{CIPHERTEXT_BYTES, PLAINTEXT_BYTES};
use conclave_door_kit::json::Json;
use conclave_door_kit::object;
use conclave_proto::v1::{self, SignatureScheme as Scheme, sign_request, verify_request};
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use zeroize::Zeroizing;

/// Our scheme, and the hash if the scheme signs a digest. `None` if no key of Conclave offers the algorithm.
type Method = Option<(Scheme, Option<Hash>)>;

#[rustfmt::skip]
const ALGORITHMS: &[(&str, Method)] = &[
    ("RSASSA_PSS_SHA_256",        Some((Scheme::RsaPssSha256,   Some(Hash::Sha256)))),
    ("RSASSA_PSS_SHA_384",        Some((Scheme::RsaPssSha384,   Some(Hash::Sha384)))),
    ("RSASSA_PSS_SHA_512",        Some((Scheme::RsaPssSha512,   Some(Hash::Sha512)))),
    ("RSASSA_PKCS1_V1_5_SHA_256", Some((Scheme::RsaPkcs1Sha256, Some(Hash::Sha256)))),
    ("RSASSA_PKCS1_V1_5_SHA_384", Some((Scheme::RsaPkcs1Sha384, Some(Hash::Sha384)))),
    ("RSASSA_PKCS1_V1_5_SHA_512", Some((Scheme::RsaPkcs1Sha512, Some(Hash::Sha512)))),
    ("ECDSA_SHA_256",             Some((Scheme::EcdsaDer,       Some(Hash::Sha256)))),
    ("ECDSA_SHA_384",             Some((Scheme::EcdsaDer,       Some(Hash::Sha384)))),
    ("ED25519_SHA_512",           Some((Scheme::Ed25519,        None))),
    ("ML_DSA_SHAKE_256",          Some((Scheme::MlDsa,          None))),
    ("ECDSA_SHA_512",             Some((Scheme::EcdsaDer,       Some(Hash::Sha512)))),
    ("ED25519_PH_SHA_512",        None),
    ("SM2DSA",                    None),
];

#[derive(Clone, Copy)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    fn of(self, message: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(message).to_vec(),
            Self::Sha384 => Sha384::digest(message).to_vec(),
            Self::Sha512 => Sha512::digest(message).to_vec(),
        }
    }

    fn bytes(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha384 => 48,
            Self::Sha512 => 64,
        }
    }
}

/// What a signature is about.
struct Signed {
    algorithm: &'static str,
    scheme: Scheme,
    is_digest: bool,
    bytes: Zeroizing<Vec<u8>>,
}

impl Call<'_> {
    pub(super) async fn sign(&self) -> Result<Json, DoorError> {
        let Signed {
            algorithm,
            scheme,
            is_digest,
            bytes,
        } = self.signed()?;
        let key = self.key_or_alias("KeyId")?;
        let input = if is_digest {
            sign_request::Input::Digest
        } else {
            sign_request::Input::Message
        };
        let request = v1::SignRequest {
            request_id: self.request_id.into(),
            key: key.name(),
            version: 0,
            input: Some(input(hand_over(bytes))),
            scheme: scheme.into(),
        };
        let answer = match self.crypto.sign(self.caller.request(request)).await {
            Ok(answer) => answer.into_inner(),
            Err(refusal) => return Err(self.explain(refusal, &key, algorithm).await),
        };
        Ok(object! {
            "KeyId": self.account.key_arn(&answer.key_id),
            "Signature": Json::blob(&answer.signature),
            "SigningAlgorithm": algorithm,
        })
    }

    pub(super) async fn verify(&self) -> Result<Json, DoorError> {
        let Signed {
            algorithm,
            scheme,
            is_digest,
            bytes,
        } = self.signed()?;
        let signature = self.get("Signature").blob(CIPHERTEXT_BYTES)?;
        let key = self.key_or_alias("KeyId")?;
        let input = if is_digest {
            verify_request::Input::Digest
        } else {
            verify_request::Input::Message
        };
        let request = v1::VerifyRequest {
            request_id: self.request_id.into(),
            key: key.name(),
            version: 0,
            input: Some(input(hand_over(bytes))),
            scheme: scheme.into(),
            signature: hand_over(signature),
            any_salt_length: false,
        };
        let answer = match self.crypto.verify(self.caller.request(request)).await {
            Ok(answer) => answer.into_inner(),
            Err(refusal) => return Err(self.explain(refusal, &key, algorithm).await),
        };
        Ok(object! {
            "KeyId": self.account.key_arn(&answer.key_id),
            "SignatureValid": true,
            "SigningAlgorithm": algorithm,
        })
    }

    fn signed(&self) -> Result<Signed, DoorError> {
        let message = self.get("Message").blob(PLAINTEXT_BYTES)?;
        let kind = self.get("MessageType").choice_or_first(&[
            "RAW",
            "DIGEST",
            "EXTERNAL_MU",
            "PRE_HASH",
        ])?;
        let (algorithm, method) = self.get("SigningAlgorithm").row(ALGORITHMS)?;
        let (scheme, hash) = method.ok_or(DoorError::KeyUsage(algorithm))?;
        let bytes = match (kind, hash) {
            // The scheme for ECDSA does not name a hash. Given the message, a P-384 key would sign for `ECDSA_SHA_256`. Given the
            // digest, the node refuses its length.
            ("RAW", Some(hash)) => Zeroizing::new(hash.of(&message)),
            ("RAW", None) => message,
            ("DIGEST", Some(hash)) if message.len() == hash.bytes() => message,
            ("DIGEST", Some(_)) => {
                return Err(DoorError::Invalid(
                    "the digest must be as long as the hash of the SigningAlgorithm",
                ));
            }
            ("EXTERNAL_MU", _) if scheme == Scheme::MlDsa => {
                return Err(DoorError::Unsupported {
                    what: kind,
                    why: "nodes sign only whole messages with ML-DSA",
                });
            }
            _ => {
                return Err(DoorError::Invalid(
                    "the SigningAlgorithm does not take this MessageType",
                ));
            }
        };
        Ok(Signed {
            algorithm,
            scheme,
            is_digest: hash.is_some(),
            bytes,
        })
    }
}
