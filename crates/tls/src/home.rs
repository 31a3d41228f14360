//! A region's trust in its home. It comes from the replicated state, and holds only for certificates that name home's cluster
//! (docs/adr/0061).

use crate::identity::subject_of;
use crate::provider::{ALPN, provider};
use conclave_types::ClusterId;
use conclave_types::Trust;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer};
use std::io;
use std::sync::Arc;

pub(crate) struct Home {
    pub(crate) cluster: ClusterId,
    pub(crate) trust: Trust,
    pub(crate) clients: Arc<dyn ClientCertVerifier>,
    /// Without a certificate: the region signs its requests.
    pub(crate) dialing: Arc<ClientConfig>,
}

impl Home {
    pub(crate) fn new(cluster: ClusterId, trust: &Trust) -> io::Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trust.authorities.iter().map(|it| it.as_slice().into()));
        let roots = Arc::new(roots);
        let lists = || {
            trust
                .revocation_lists
                .iter()
                .cloned()
                .map(CertificateRevocationListDer::from)
        };
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider())
            .with_crls(lists());
        let servers =
            WebPkiServerVerifier::builder_with_provider(roots, provider()).with_crls(lists());
        let mut dialing = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .expect("ring speaks TLS 1.3")
            .with_webpki_verifier(servers.build().map_err(io::Error::other)?)
            .with_no_client_auth();
        dialing.alpn_protocols = vec![ALPN.to_vec()];
        dialing.resumption = Resumption::disabled();
        Ok(Self {
            cluster,
            trust: trust.clone(),
            clients: clients.build().map_err(io::Error::other)?,
            dialing: Arc::new(dialing),
        })
    }

    /// Whether the certificate claims to be of home. Nothing is verified yet.
    pub(crate) fn is_named_in(&self, certificate: &CertificateDer<'_>) -> bool {
        subject_of(certificate).is_ok_and(|it| it.cluster == Some(self.cluster))
    }
}
