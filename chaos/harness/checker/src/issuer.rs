//! An issuer of tokens, and callers who use its tokens or a credential. The issuer's key follows from its name.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_client::v1::crypto_service_client::CryptoServiceClient;
use conclave_client::{Login, Proof, v1};
use conclave_core::sha256;
use futures::FutureExt as _;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// One key of an issuer.
pub struct Signer {
    id: String,
    pair: Ed25519KeyPair,
}

impl Signer {
    pub fn of(id: &str) -> Self {
        let pair = Ed25519KeyPair::from_seed_unchecked(&sha256(id.as_bytes()));
        let (id, pair) = (id.to_owned(), pair.expect("any 32 bytes are a seed"));
        Self { id, pair }
    }

    pub fn jwk(&self) -> Value {
        json!({ "kid": self.id, "kty": "OKP", "crv": "Ed25519", "x": encode(self.pair.public_key()) })
    }

    pub fn header(&self) -> Value {
        json!({ "alg": "EdDSA", "kid": self.id, "typ": "JWT" })
    }

    pub fn token(&self, claims: &Value) -> String {
        self.sign(&self.header(), &claims.to_string())
    }

    /// Signs any text as claims.
    pub fn sign(&self, header: &Value, claims: &str) -> String {
        let body = format!("{}.{}", encode(header.to_string()), encode(claims));
        format!("{body}.{}", encode(self.pair.sign(body.as_bytes())))
    }
}

pub fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Good from ten minutes before `now_ms` to ten minutes after it.
pub fn claims(issuer: &str, audience: &str, subject: &str, now_ms: u64) -> Value {
    let now = now_ms / 1_000;
    json!({ "iss": issuer, "aud": audience, "sub": subject, "iat": now - 600, "exp": now + 600 })
}

pub fn refresh(issuer: &str, keys: &[Value]) -> v1::RefreshIssuerRequest {
    v1::RefreshIssuerRequest {
        request_id: Vec::new(),
        issuer: issuer.to_owned(),
        key_set: json!({ "keys": keys }).to_string(),
    }
}

pub fn login(endpoints: Vec<String>, token: impl Fn() -> String + Send + Sync + 'static) -> Login {
    let proof = Proof::Token(Arc::new(move || std::future::ready(Ok(token())).boxed()));
    Login {
        endpoints,
        proof,
        principal: None,
    }
}

pub fn draw(principal: &str, scope: &str, until_ms: u64) -> v1::DrawCredentialRequest {
    let seconds = (until_ms / 1_000).cast_signed();
    v1::DrawCredentialRequest {
        principal: principal.to_owned(),
        scope: scope.to_owned(),
        expires_at: Some(prost_types::Timestamp { seconds, nanos: 0 }),
    }
}

/// `web` leads to a node's web port.
pub async fn encrypt_with(
    credential: &str,
    web: Channel,
    key: &str,
    time: Duration,
) -> Result<(), Status> {
    let mut request = Request::new(crate::requests::encrypt(key, b"x"));
    let header = format!("Bearer {credential}")
        .parse()
        .expect("a credential is ASCII");
    request.metadata_mut().insert("authorization", header);
    request.set_timeout(time);
    CryptoServiceClient::new(web)
        .encrypt(request)
        .await
        .map(drop)
}
