//! Reads the files of certificates, keys and revocation lists.

use crate::TlsError;
use crate::certificate_key::CertificateKey;
use crate::identity::time_of;
use conclave_input::{Input, Kind};
use conclave_types::TimeMs;
use rustls_pki_types::CertificateDer;
use std::fmt;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::path::PathBuf;
use x509_parser::prelude::FromDer;
use x509_parser::prelude::Validity;
use x509_parser::prelude::X509Certificate;

/// Files with our certificate and key, and files to check the certificates of others.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// The authorities that sign certificates of nodes and principals.
    pub ca: PathBuf,
    /// Our certificate, and the intermediate ones if there are any.
    pub cert: PathBuf,
    pub key: PrivateKey,
    /// Either no revocation lists, or one of every authority.
    pub crl: Vec<PathBuf>,
}

#[derive(Clone, Debug)]
pub enum PrivateKey {
    File(PathBuf),
    /// In the HSM, which signs. This needs a runtime with several threads.
    InHsm(CertificateKey),
}

/// The name in errors.
impl fmt::Display for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::InHsm(key) => fmt::Debug::fmt(key, f),
        }
    }
}

/// Changes when a file is changed or replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stamp(Option<(u64, u64, u64, i64, i64)>);

impl Stamp {
    fn of(path: &Path) -> Self {
        let metadata = std::fs::metadata(path).ok();
        Self(metadata.map(|it| (it.dev(), it.ino(), it.size(), it.ctime(), it.ctime_nsec())))
    }
}

impl TlsFiles {
    pub(crate) fn stamps(&self) -> Vec<Stamp> {
        let key = match &self.key {
            PrivateKey::File(path) => Some(path),
            PrivateKey::InHsm(_) => None,
        };
        let files = [&self.ca, &self.cert].into_iter().chain(key);
        let files = files.chain(&self.crl);
        files.map(|path| Stamp::of(path)).collect()
    }
}

pub(crate) fn read_authorities(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let all = Input::read(path, Kind::CERTIFICATES)?.certificates()?;
    Ok(all.into_iter().map(CertificateDer::from).collect())
}

/// Our own certificate is the first one.
pub(crate) fn read_chain(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let chain = Input::read(path, Kind::CERTIFICATES)?.chain()?;
    Ok(chain.into_iter().map(CertificateDer::from).collect())
}

pub(crate) fn broken(path: &Path, expected: &'static str) -> TlsError {
    TlsError::Broken {
        path: path.to_owned(),
        expected,
    }
}

pub(crate) fn validity(path: &Path, certificate: &[u8]) -> Result<Validity, TlsError> {
    let (_, certificate) =
        X509Certificate::from_der(certificate).map_err(|_| broken(path, "certificate"))?;
    Ok(certificate.validity().clone())
}

/// A certificate without extended key usages is good for all.
pub(crate) fn is_for_clients(certificate: &[u8]) -> bool {
    let parsed = X509Certificate::from_der(certificate).ok();
    parsed.is_none_or(|(_, it)| {
        let usages = it.extended_key_usage().ok().flatten();
        usages.is_none_or(|it| it.value.client_auth)
    })
}

pub(crate) fn check_valid(path: &Path, validity: &Validity, now: TimeMs) -> Result<(), TlsError> {
    let Validity {
        not_before,
        not_after,
    } = validity;
    if (time_of(*not_before)..=time_of(*not_after)).contains(&now) {
        return Ok(());
    }
    Err(TlsError::Expired {
        path: path.to_owned(),
        not_before: not_before.to_string(),
        not_after: not_after.to_string(),
    })
}
