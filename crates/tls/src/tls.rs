//! Loads certificates, and makes the TLS settings from them: TLS 1.3 unless a port allows old clients, and ring does the cryptography.

use super::identity::{Subject, subject_of, time_of};
use super::logins::{Callers, Renewed};
pub(crate) use super::tls_error::TlsError;
use super::trust::Trust;
use crate::files::PrivateKey;
use crate::files::Stamp;
use crate::files::TlsFiles;
use crate::files::check_valid;
use crate::files::is_for_clients;
use crate::files::read_chain;
use crate::files::validity;
use crate::home::Home;
use crate::provider::{ALPN, provider};
use crate::sessions::AnonymousSessions;
use conclave_env::network::LoginAuthority;
use conclave_env::os::OsClock;
use conclave_env::{Audience, Clock, Credential, CredentialKind, RemoteIdentity};
use conclave_input::{Input, Kind};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{ResolvesClientCert, Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{
    CertificateError, ClientConfig, InconsistentKeys, ServerConfig, SupportedProtocolVersion,
};
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use std::iter;
use std::sync::Arc;
use zeroize::Zeroizing;

/// The role of the other end.
#[derive(Clone, Debug)]
pub(crate) enum Side {
    /// It connected to us.
    Client,
    /// We connected to it, under this name.
    Server(ServerName<'static>),
}

/// The certificates with which the other end proved its identity.
pub(crate) struct Proof {
    /// Its certificate, and the intermediate ones.
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) side: Side,
}

pub(crate) struct Tls {
    pub(crate) own: Arc<Own>,
    pub(crate) client: Arc<ClientConfig>,
    pub(crate) trust: Trust,
    pub(crate) files: TlsFiles,
    /// Taken before the files were read.
    stamps: Vec<Stamp>,
    /// They end with the certificate under which they began.
    sessions: Arc<AnonymousSessions>,
}

/// Our own certificate and key.
pub(crate) struct Own {
    pub(crate) subject: Subject,
    /// Our certificate, and the intermediate ones.
    pub(crate) chain: Vec<CertificateDer<'static>>,
    key: Arc<SingleCertAndKey>,
    credential: Credential,
}

impl Tls {
    pub(crate) fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        Self::load_with(files, false)
    }

    pub(crate) fn load_with(files: &TlsFiles, may_have_ended: bool) -> Result<Self, TlsError> {
        let stamps = files.stamps();
        let provider = provider();
        let own = Arc::new(Own::load(files, &provider, may_have_ended)?);
        let trust = Trust::load(files, &provider)?;
        Self::new(own, trust, (files.clone(), stamps), &provider)
    }

    /// The same settings with the current revocation lists, whatever is wrong with the other files. `None` if nothing is new, or
    /// the lists cannot be used.
    pub(crate) fn with_new_lists(&self) -> Option<Self> {
        let provider = provider();
        let trust = self.trust.with_new_lists(&self.files, &provider)?;
        let files = (self.files.clone(), self.stamps.clone());
        Self::new(self.own.clone(), trust, files, &provider).ok()
    }

    fn new(
        own: Arc<Own>,
        trust: Trust,
        (files, stamps): (TlsFiles, Vec<Stamp>),
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, TlsError> {
        let servers = trust.servers.clone();
        let tls = Self {
            client: Arc::new(client_config(provider, servers, own.key.clone())),
            sessions: Arc::new(AnonymousSessions::new()),
            own,
            trust,
            files,
            stamps,
        };
        tls.check_lists()?;
        Ok(tls)
    }

    pub(crate) fn server(
        &self,
        audience: Audience,
        (logins, homes, renewed): (Option<LoginAuthority>, Vec<Arc<Home>>, Renewed),
        provider: Arc<CryptoProvider>,
    ) -> Arc<ServerConfig> {
        let files = self.trust.clients.clone();
        let callers = match audience {
            Audience::Peers => files,
            Audience::Clients | Audience::KmipClients | Audience::OldClients => {
                Arc::new(Callers::principals(files, logins, homes, renewed))
            }
            Audience::Strangers | Audience::Browsers => Arc::new(Callers::strangers()),
        };
        let versions: &[_] = if audience == Audience::OldClients && provider.kx_groups.len() > 1 {
            &[&TLS13, &TLS12]
        } else {
            &[&TLS13]
        };
        let mut config = server_config(provider, versions, callers, self.own.key.clone());
        if audience == Audience::Strangers {
            config.alpn_protocols.push(b"http/1.1".to_vec());
            config.session_storage = self.sessions.clone();
            config.send_tls13_tickets = 1;
        }
        Arc::new(config)
    }

    /// Whether the files and the set of valid authorities are unchanged.
    pub(crate) fn is_current(&self) -> bool {
        self.stamps == self.files.stamps() && !self.trust.is_outdated()
    }

    pub(crate) fn credentials(&self) -> Vec<Credential> {
        iter::once(&self.own.credential)
            .chain(self.trust.credentials())
            .cloned()
            .collect()
    }

    /// Whether the other end of an open connection would be let in now.
    pub(crate) fn judge(&self, proof: &Proof) -> Result<(), rustls::Error> {
        let (certificate, others) = proof
            .chain
            .split_first()
            .ok_or(rustls::Error::NoCertificatesPresented)?;
        let now = UnixTime::now();
        match &proof.side {
            Side::Client => self
                .trust
                .clients
                .verify_client_cert(certificate, others, now)
                .map(drop),
            Side::Server(name) => self
                .trust
                .servers
                .verify_server_cert(certificate, others, name, &[], now)
                .map(drop),
        }
    }

    /// Refuses lists that do not cover the authority of our own certificate. This authority also signs the others'
    /// certificates, so everybody would be refused.
    fn check_lists(&self) -> Result<(), TlsError> {
        use rustls::Error::{InvalidCertRevocationList, InvalidCertificate};
        let own = Proof {
            chain: self.own.chain.clone(),
            side: Side::Client,
        };
        match self.judge(&own) {
            Err(
                error @ (InvalidCertRevocationList(_)
                | InvalidCertificate(CertificateError::UnknownRevocationStatus)),
            ) => Err(TlsError::Lists {
                detail: error.to_string(),
            }),
            Err(InvalidCertificate(CertificateError::Revoked)) => {
                tracing::error!(
                    "the certificate of this node is revoked, and other nodes refuse it: replace \
                     the certificate"
                );
                Ok(())
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

impl Own {
    fn load(
        files: &TlsFiles,
        provider: &CryptoProvider,
        may_have_ended: bool,
    ) -> Result<Self, TlsError> {
        let chain = read_chain(&files.cert)?;
        let certificate = chain.first().expect("an empty list was refused");
        let validity = validity(&files.cert, certificate)?;
        let (now, ends) = (OsClock.now(), time_of(validity.not_after));
        check_valid(
            &files.cert,
            &validity,
            if may_have_ended { now.min(ends) } else { now },
        )?;
        let subject = subject_of(certificate).map_err(|error| TlsError::Nameless {
            path: files.cert.clone(),
            reason: error.to_string(),
        })?;
        if matches!(subject.identity, RemoteIdentity::Principal(_)) && !is_for_clients(certificate)
        {
            let (path, usage) = (files.cert.clone(), "clientAuth");
            return Err(TlsError::Usage { path, usage });
        }
        Ok(Self {
            credential: Credential {
                kind: CredentialKind::Certificate,
                path: files.cert.display().to_string(),
                ends: subject.until,
            },
            subject,
            key: certified_key(files, &chain, provider)?,
            chain,
        })
    }
}

/// Our chain with the private key of its first certificate.
pub(crate) fn certified_key(
    files: &TlsFiles,
    chain: &[CertificateDer<'static>],
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, TlsError> {
    let keys = signing_keys(&files.key, provider)?.into_iter();
    let mut keys = keys.map(|key| CertifiedKey::new(chain.to_vec(), key));
    let unknown = rustls::Error::InconsistentKeys(InconsistentKeys::Unknown);
    let key = keys.find(|key| key.keys_match().err().is_none_or(|it| it == unknown));
    key.map(|key| Arc::new(key.into()))
        .ok_or_else(|| TlsError::Mismatch {
            cert: files.cert.clone(),
            key: files.key.to_string(),
        })
}

/// A file may have several keys, such as the old and the new one.
fn signing_keys(
    key: &PrivateKey,
    provider: &CryptoProvider,
) -> Result<Vec<Arc<dyn SigningKey>>, TlsError> {
    let path = match key {
        PrivateKey::File(path) => path,
        PrivateKey::InHsm(key) => return Ok(vec![Arc::new(key.clone())]),
    };
    let load = |mut key: Zeroizing<Vec<u8>>| {
        let key = PrivatePkcs8KeyDer::from(std::mem::take(&mut *key));
        provider.key_provider.load_private_key(key.into()).ok()
    };
    let keys = Input::read(path, Kind::KEY)?.private_keys()?;
    let usable: Vec<_> = keys.into_iter().filter_map(load).collect();
    if usable.is_empty() {
        return Err(TlsError::KeyAlgorithm { path: path.clone() });
    }
    Ok(usable)
}

pub(crate) fn client_config(
    provider: &Arc<CryptoProvider>,
    servers: Arc<WebPkiServerVerifier>,
    key: Arc<dyn ResolvesClientCert>,
) -> ClientConfig {
    let mut config = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&TLS13])
        .expect("ring speaks TLS 1.3")
        .with_webpki_verifier(servers)
        .with_client_cert_resolver(key);
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    config
}

/// TLS sessions are not resumed. rustls does not check the certificate of a resumed session, so expired or revoked
/// certificates would go on working.
pub(crate) fn server_config(
    provider: Arc<CryptoProvider>,
    versions: &[&'static SupportedProtocolVersion],
    clients: Arc<dyn ClientCertVerifier>,
    key: Arc<SingleCertAndKey>,
) -> ServerConfig {
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)
        .expect("ring speaks both versions")
        .with_client_cert_verifier(clients)
        .with_cert_resolver(key);
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config
}
