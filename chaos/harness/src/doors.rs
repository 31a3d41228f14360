//! Calls the doors of the web port in HTTP/1.1. Tests write the bytes themselves, because no client sends half a request.

use super::cluster::Cluster;
use super::network::BareTls;
use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_client::v1;
use conclave_crypto::credential::access_keys;
use conclave_env::os::OsClock;
use conclave_env::{Clock as _, Expect, Io, Network};
use prost_types::Timestamp;
use ring::hmac;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::path::Path;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

const CREDENTIAL_LIFE_S: i64 = 86_400;

#[derive(Clone, Copy, Debug)]
pub enum Door {
    Aws,
    Vault,
}

impl Door {
    pub const ALL: [Self; 2] = [Self::Aws, Self::Vault];
}

/// A credential: a token for Vault's door, and an access key for the door of AWS.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Bearer(pub String);

impl Bearer {
    pub async fn draw(cluster: &Cluster, principal: &str, keyring: &str) -> Result<Self> {
        let admin = cluster.client("admin")?;
        let request = v1::DrawCredentialRequest {
            principal: principal.to_owned(),
            scope: keyring.to_owned(),
            expires_at: Some(in_seconds(CREDENTIAL_LIFE_S)),
        };
        let drawn = admin.draw_credential(request).await?;
        let change = v1::ChangeRulesRequest {
            add: vec![drawn.rule],
            ..v1::ChangeRulesRequest::default()
        };
        admin.change_rules(change).await?;
        Ok(Self(drawn.credential))
    }

    /// The same name and principal, with another secret. Anybody who has seen the access key can make this.
    #[must_use]
    pub fn forged(&self) -> Self {
        let (_, secret) = access_keys(&self.0).expect("a node drew it");
        Self(self.0.replace(&*secret, &"0".repeat(secret.len())))
    }

    /// A whole request that encrypts `plaintext` with the key `KEYRING/NAME`.
    pub fn encrypt(&self, door: Door, key: &str, plaintext: &[u8]) -> String {
        self.encrypt_at(door, key, plaintext, in_seconds(0))
    }

    /// The same, for a caller with another clock.
    pub fn encrypt_at(&self, door: Door, key: &str, plaintext: &[u8], now: Timestamp) -> String {
        let (keyring, name) = key.split_once('/').expect("a key has a keyring");
        let plaintext = STANDARD.encode(plaintext);
        match door {
            Door::Aws => self.aws_at(
                "Encrypt",
                &json!({ "KeyId": format!("alias/{name}"), "Plaintext": plaintext }),
                now,
            ),
            Door::Vault => self.vault(
                &format!("{keyring}/encrypt/{name}"),
                &json!({ "plaintext": plaintext }),
            ),
        }
    }

    pub fn vault(&self, path: &str, body: &Value) -> String {
        with_body(&self.vault_head(path), &body.to_string())
    }

    pub fn vault_get(&self, path: &str) -> String {
        self.vault_head(path).replacen("POST", "GET", 1) + "\r\n"
    }

    /// The headers, without the length of the body and without the empty line.
    pub fn vault_head(&self, path: &str) -> String {
        let token = &self.0;
        format!("POST /v1/{path} HTTP/1.1\r\nhost: node\r\nx-vault-token: {token}\r\n")
    }

    pub fn aws(&self, operation: &str, body: &Value) -> String {
        self.aws_at(operation, body, in_seconds(0))
    }

    /// Signs with Signature Version 4.
    fn aws_at(&self, operation: &str, body: &Value, now: Timestamp) -> String {
        let (access_key, secret) = access_keys(&self.0).expect("a node drew it");
        let (body, time) = (body.to_string(), now.to_string());
        let time = time.replace(['-', ':'], "");
        let scope = format!("{}/eu-west-1/kms/aws4_request", &time[..8]);
        let names = "host;x-amz-date;x-amz-target";
        let headers =
            format!("host:node\nx-amz-date:{time}\nx-amz-target:TrentService.{operation}\n");
        let hash = |text: &str| hex::encode(Sha256::digest(text));
        let request = hash(&format!("POST\n/\n\n{headers}\n{names}\n{}", hash(&body)));
        let signed = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{request}");
        let messages = scope.split('/').chain([signed.as_str()]);
        let signature = messages.fold(format!("AWS4{}", *secret).into_bytes(), |key, message| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
            hmac::sign(&key, message.as_bytes()).as_ref().to_vec()
        });
        let head = format!(
            "POST / HTTP/1.1\r\n{}content-type: application/x-amz-json-1.1\r\nauthorization: AWS4-HMAC-SHA256 \
             Credential={access_key}/{scope}, SignedHeaders={names}, Signature={}\r\n",
            headers.replace('\n', "\r\n"),
            hex::encode(signature)
        );
        with_body(&head, &body)
    }
}

fn with_body(head: &str, body: &str) -> String {
    format!("{head}content-length: {}\r\n\r\n{body}", body.len())
}

fn in_seconds(seconds: i64) -> Timestamp {
    let now = i64::try_from(OsClock.now().0 / 1_000).expect("a time of our age");
    Timestamp {
        seconds: now + seconds,
        nanos: 0,
    }
}

/// A connection to the web port, without a certificate.
pub struct WebConnection(BufReader<Io>);

#[derive(Debug)]
pub struct WebAnswer {
    pub status: u16,
    pub body: String,
    /// The name and the value of the cookie that the answer sets.
    pub cookie: Option<String>,
}

impl WebConnection {
    pub async fn open(ca: &Path, address: &str) -> Result<Self> {
        let network = BareTls::new(ca, None)?.with_protocol(b"http/1.1");
        Self::over(&network, address).await
    }

    pub async fn over(network: &dyn Network, address: &str) -> Result<Self> {
        let io = network.connect(address, Expect::AnyNode).await?;
        Ok(Self(BufReader::new(io)))
    }

    pub async fn send(&mut self, text: &str) -> Result<()> {
        self.0.write_all(text.as_bytes()).await?;
        Ok(self.0.flush().await?)
    }

    pub async fn ask(&mut self, request: &str) -> Result<WebAnswer> {
        self.send(request).await?;
        let status = self.status().await?;
        let (mut line, mut length, mut cookie) = (String::new(), 0, None);
        while self.0.read_line(&mut line).await? > "\r\n".len() {
            if let Some(value) = line.strip_prefix("Content-Length:") {
                length = value.trim().parse()?;
            }
            if let Some(value) = line.strip_prefix("Set-Cookie: ") {
                cookie = value.split(';').next().map(str::to_owned);
            }
            line.clear();
        }
        let mut body = vec![0; length];
        self.0.read_exact(&mut body).await?;
        let body = String::from_utf8(body)?;
        Ok(WebAnswer {
            status,
            body,
            cookie,
        })
    }

    /// Reads only the first line of an answer.
    pub async fn status(&mut self) -> Result<u16> {
        let mut line = String::new();
        self.0.read_line(&mut line).await?;
        let status = line.split(' ').nth(1).context("the node has hung up")?;
        Ok(status.parse()?)
    }
}
