//! The certificate that a node shows to browsers. It comes from an authority that browsers trust, and proves nothing in the cluster.

use super::identity::time_of;
use super::tls::{certified_key, server_config};
use crate::files::{PrivateKey, Stamp, TlsFiles, check_valid, read_chain, validity};
use crate::identity::server_name;
use crate::provider::provider;
use crate::tls_error::TlsError;
use conclave_env::os::OsClock;
use conclave_env::{Clock as _, Credential, CredentialKind};
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::client::verify_server_name;
use rustls::crypto::CryptoProvider;
use rustls::server::{NoClientAuth, ParsedCertificate};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use std::path::Path;
use std::sync::Arc;

pub struct Site {
    files: TlsFiles,
    host: String,
    loaded: Mutex<Loaded>,
}

struct Loaded {
    stamps: Vec<Stamp>,
    key: Arc<SingleCertAndKey>,
    credential: Credential,
}

impl Site {
    /// The certificate must be for `host`.
    pub fn open(cert: &Path, key: &Path, host: &str) -> Result<Self, TlsError> {
        let files = TlsFiles {
            ca: cert.to_owned(),
            cert: cert.to_owned(),
            key: PrivateKey::File(key.to_owned()),
            crl: Vec::new(),
        };
        let loaded = Mutex::new(Loaded::read(&files, host)?);
        Ok(Self {
            files,
            host: host.to_owned(),
            loaded,
        })
    }

    pub(crate) fn config(&self, provider: Arc<CryptoProvider>) -> Arc<ServerConfig> {
        let key = self.current(|it| it.key.clone());
        let mut config = server_config(provider, &[&TLS13], Arc::new(NoClientAuth), key);
        config.alpn_protocols.push(b"http/1.1".to_vec());
        Arc::new(config)
    }

    pub(crate) fn credential(&self) -> Credential {
        self.current(|it| it.credential.clone())
    }

    /// Reads the files again if they have changed. If the new ones cannot be used, the old ones stay.
    fn current<R>(&self, look: impl FnOnce(&Loaded) -> R) -> R {
        let (stamps, mut loaded) = (self.files.stamps(), self.loaded.lock());
        if loaded.stamps != stamps {
            loaded.stamps = stamps;
            match Loaded::read(&self.files, &self.host) {
                Ok(new) => *loaded = new,
                Err(error) => tracing::warn!(%error, "the console keeps its old certificate"),
            }
        }
        look(&loaded)
    }
}

impl Loaded {
    fn read(files: &TlsFiles, host: &str) -> Result<Self, TlsError> {
        let (stamps, path) = (files.stamps(), &files.cert);
        let chain = read_chain(path)?;
        let own = chain.first().expect("an empty list was refused");
        let validity = validity(path, own)?;
        check_valid(path, &validity, OsClock.now())?;
        let named = ParsedCertificate::try_from(own)
            .ok()
            .zip(server_name(&format!("{host}:443")).ok());
        if named.is_none_or(|(own, name)| verify_server_name(&own, &name).is_err()) {
            return Err(TlsError::OtherHost {
                path: path.clone(),
                host: host.to_owned(),
            });
        }
        let credential = Credential {
            kind: CredentialKind::Console,
            path: path.display().to_string(),
            ends: time_of(validity.not_after),
        };
        Ok(Self {
            stamps,
            key: certified_key(files, &chain, &provider())?,
            credential,
        })
    }
}
