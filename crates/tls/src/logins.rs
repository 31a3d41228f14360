//! Trust that does not come from the files: the authority of logins, the bundles of SPIFFE, and the port for strangers
//! (docs/adr/0032).

use super::identity::{is_of_login, subject_of, uri_of};
use crate::home::Home;
use crate::identity::encode;
use crate::identity::login_authority_name;
use crate::provider::provider;
use conclave_env::network::LoginAuthority;
use conclave_types::{Authentication, TimeMs};
use der::asn1::BitStringRef;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use rustls_pki_types::{CertificateDer, TrustAnchor, UnixTime};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The algorithm, in DER.
const ED25519: [u8; 7] = [0x30, 5, 6, 3, 0x2B, 0x65, 0x70];

/// The SHA-256 of each key for which a renewed certificate waits.
pub(crate) type Renewed = Arc<BTreeSet<[u8; 32]>>;

/// The name in a workload's certificate. Nothing is verified yet.
pub fn spiffe_id(certificate: &[u8]) -> Result<String, String> {
    uri_of(certificate).map_err(|error| error.to_string())
}

/// Checks that one of exactly these authorities has signed the chain of a client.
pub fn verify_chain(chain: &[Vec<u8>], authorities: &[Vec<u8>], now: TimeMs) -> Result<(), String> {
    let der = |it: &Vec<u8>| CertificateDer::from(it.clone());
    let chain: Vec<_> = chain.iter().map(der).collect();
    let (certificate, others) = chain.split_first().ok_or("there is no certificate")?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.iter().map(der));
    let now = UnixTime::since_unix_epoch(Duration::from_millis(now.0));
    let verified = verify(roots, certificate, others, now);
    verified.map(drop).map_err(|error| error.to_string())
}

/// Whether a trust domain's bundle can have this certificate.
pub fn is_authority(certificate: &[u8]) -> bool {
    RootCertStore::empty().add(certificate.into()).is_ok()
}

fn verify(
    roots: RootCertStore,
    certificate: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
    now: UnixTime,
) -> Result<ClientCertVerified, Error> {
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider()).build();
    let verifier = verifier.map_err(|_| CertificateError::UnknownIssuer)?;
    verifier.verify_client_cert(certificate, others, now)
}

/// Verifies the callers of the two ports that are not for nodes. In both, a caller with a certificate proves that it has the key.
pub(crate) struct Callers {
    /// The authorities of the files, and the authority of logins. `None` on the port for strangers, where the service verifies.
    trusted: Option<(Arc<dyn ClientCertVerifier>, Option<LoginAuthority>)>,
    homes: Vec<Arc<Home>>,
    renewed: Renewed,
    /// Some clients show a certificate only if its issuer is among these names.
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl fmt::Debug for Callers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Callers")
    }
}

impl Callers {
    pub(crate) fn strangers() -> Self {
        Self {
            trusted: None,
            homes: Vec::new(),
            renewed: Renewed::default(),
            hints: Vec::new(),
            algorithms: provider().signature_verification_algorithms,
        }
    }

    pub(crate) fn principals(
        files: Arc<dyn ClientCertVerifier>,
        logins: Option<LoginAuthority>,
        homes: Vec<Arc<Home>>,
        renewed: Renewed,
    ) -> Self {
        let own = [DistinguishedName::in_sequence(&login_authority_name())];
        let of_homes = homes.iter().flat_map(|it| it.clients.root_hint_subjects());
        let hints = files
            .root_hint_subjects()
            .iter()
            .chain(&own)
            .chain(of_homes);
        let hints = hints.cloned().collect();
        Self {
            hints,
            homes,
            renewed,
            trusted: Some((files, logins)),
            ..Self::strangers()
        }
    }

    /// A certificate that has ended is verified as of its end, if its renewal waits here. The node takes no other call from it.
    fn time_for(&self, certificate: &[u8], now: UnixTime) -> UnixTime {
        let is_renewed = |it: &Authentication| matches!(it, Authentication::Certificate(key) if self.renewed.contains(key));
        let subject = subject_of(certificate)
            .ok()
            .filter(|it| is_renewed(&it.authentication));
        subject.map_or(now, |it| {
            now.min(UnixTime::since_unix_epoch(Duration::from_millis(
                it.until.0,
            )))
        })
    }
}

impl ClientCertVerifier for Callers {
    fn client_auth_mandatory(&self) -> bool {
        self.trusted.is_some()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let Some((files, logins)) = &self.trusted else {
            return Ok(ClientCertVerified::assertion());
        };
        if let Some(home) = self.homes.iter().find(|it| it.is_named_in(certificate)) {
            return home.clients.verify_client_cert(certificate, others, now);
        }
        if !is_of_login(certificate) {
            return files.verify_client_cert(certificate, others, self.time_for(certificate, now));
        }
        let anchor = logins
            .as_ref()
            .and_then(|key| key())
            .map(|key| TrustAnchor {
                subject: login_authority_name().into(),
                subject_public_key_info: [
                    &ED25519[..],
                    &encode(&BitStringRef::from_bytes(&key).expect("it is short")),
                ]
                .concat()
                .into(),
                name_constraints: None,
            });
        // Without intermediate authorities: they could have another name, and make certificates that look like those of the files.
        verify(anchor.into_iter().collect(), certificate, &[], now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
