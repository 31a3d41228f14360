//! Exchanges a token for a certificate. [`crate::client::renewal`] repeats this for a client that runs for longer than an hour.

use super::proof::{Login, Proof};
use crate::client::Client;
use crate::client::config::ClientConfig;
use crate::error::ClientError;
use crate::v1;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_crypto::sign::{self, SigningKey, SigningKind};
use conclave_crypto::{CryptoError, PrivateMaterial, Secret};
use conclave_env::{Entropy, Network};
use conclave_input::{Input, InputError, Kind};
use conclave_proto::methods;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use zeroize::Zeroizing;

/// Characters of a line in PEM (RFC 7468).
const PEM_LINE: usize = 64;

/// The result of a login: a certificate and its private key.
pub struct LoggedIn {
    /// The name in the certificate.
    pub principal: String,
    /// How long the certificate is valid after the login.
    pub lifetime: Duration,
    certificate: Vec<u8>,
    /// PKCS#8.
    key: PrivateMaterial,
}

impl Login {
    /// Logs in once, with a new key. `network` needs no certificate. A [`Client`] does this by itself if its configuration has a
    /// login.
    ///
    /// # Errors
    /// [`ClientError::Proof`] if the proof cannot be read, and [`ClientError::Call`] if the cluster refuses it.
    pub async fn once(
        &self,
        network: Arc<dyn Network>,
        entropy: Arc<dyn Entropy>,
        deadline: Duration,
    ) -> Result<LoggedIn, ClientError> {
        self.ask(&ClientConfig::new(Vec::new(), network, entropy).with_deadline(deadline))
            .await
    }

    /// Logs in with the network and the times of a client.
    pub(crate) async fn ask(&self, of: &ClientConfig) -> Result<LoggedIn, ClientError> {
        let (key, public_key) = new_key(&*of.entropy).map_err(ClientError::Crypto)?;
        let (network, token) = self.proof.prepare(of.network.clone()).await?;
        let client = Client::connect(ClientConfig {
            // The web port does not list the members.
            learns_members: false,
            deadline: of.deadline,
            attempt: of.attempt,
            ..ClientConfig::new(self.endpoints.clone(), network, of.entropy.clone())
        })?;
        let request = v1::LoginRequest {
            // Mail and terminals wrap long lines.
            token: token.split_whitespace().collect(),
            public_key,
            principal: self.principal.clone().unwrap_or_default(),
        };
        let answer = client.call(methods::login::LOGIN, request).await?;
        let lifetime = answer.lifetime.and_then(|it| it.try_into().ok());
        let lifetime =
            lifetime.filter(|it: &Duration| (1..=u32::MAX.into()).contains(&it.as_secs()));
        let what = "the certificate has no lifetime";
        Ok(LoggedIn {
            principal: answer.principal,
            lifetime: lifetime.ok_or(ClientError::BadAnswer { what })?,
            certificate: answer.certificate,
            key,
        })
    }
}

impl Proof {
    /// The network for the login, and the token.
    async fn prepare(
        &self,
        network: Arc<dyn Network>,
    ) -> Result<(Arc<dyn Network>, Zeroizing<String>), ClientError> {
        match self {
            Self::TokenFile(path) => Ok((network, read(path, Kind::TOKEN, Input::lines)?)),
            Self::Token(fetch) => {
                let token = fetch().await.map_err(|error| ClientError::Proof {
                    problem: format!("there is no token: {error}"),
                })?;
                Ok((network, Zeroizing::new(token)))
            }
            Self::Svid { cert, key } => {
                let unusable = || ClientError::Proof {
                    problem: format!(
                        "{} and {} are not a certificate and its private key",
                        cert.display(),
                        key.display()
                    ),
                };
                let chain = read(cert, Kind::CERTIFICATES, Input::chain)?;
                let keys = read(key, Kind::KEY, Input::private_keys)?;
                let shown = keys
                    .iter()
                    .find_map(|key| network.presenting(&chain, key).ok());
                Ok((shown.ok_or_else(unusable)?, Zeroizing::default()))
            }
        }
    }
}

impl LoggedIn {
    /// The certificate and the private key, for one file.
    pub fn pem(&self) -> Zeroizing<String> {
        let parts = [
            ("CERTIFICATE", &self.certificate[..]),
            ("PRIVATE KEY", self.key.expose()),
        ];
        // Large enough, so that growing leaves no copy of the key behind.
        let mut pem = Zeroizing::new(String::with_capacity(2 * self.certificate.len() + 1_024));
        for (label, der) in parts {
            pem.extend(["-----BEGIN ", label, "-----\n"]);
            for line in der.chunks(PEM_LINE / 4 * 3) {
                STANDARD.encode_string(line, &mut pem);
                pem.push('\n');
            }
            pem.extend(["-----END ", label, "-----\n"]);
        }
        pem
    }

    /// `network`, with this certificate.
    ///
    /// # Errors
    /// [`ClientError::BadAnswer`] if the certificate does not belong to the key.
    pub fn network(&self, network: &dyn Network) -> Result<Arc<dyn Network>, ClientError> {
        let shown = network.presenting(std::slice::from_ref(&self.certificate), self.key.expose());
        let what = "the certificate of the login cannot be used";
        shown.map_err(|_| ClientError::BadAnswer { what })
    }
}

fn read<T>(
    path: &Path,
    kind: Kind,
    content: fn(&Input) -> Result<T, InputError>,
) -> Result<T, ClientError> {
    let read = Input::read(path, kind).and_then(|file| content(&file));
    read.map_err(|error| ClientError::Proof {
        problem: error.to_string(),
    })
}

/// A key of P-256, which all TLS libraries can use: the private key in PKCS#8, and the public key.
fn new_key(entropy: &dyn Entropy) -> Result<(PrivateMaterial, Vec<u8>), CryptoError> {
    let kind = SigningKind::EcdsaP256;
    let draw = || {
        sign::generate(
            kind,
            Secret::<32>::from_fn(|seed| entropy.fill(seed)).expose(),
        )
    };
    // One draw in 2^32 is no key.
    let key = draw().or_else(|_| draw())?;
    Ok((
        sign::export(kind, &key)?,
        SigningKey::new(kind, &key)?.public_key().spki(),
    ))
}
