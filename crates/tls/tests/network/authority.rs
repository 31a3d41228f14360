//! A certificate authority in a temporary directory, and the certificates that it issues.

use conclave_tls::{PrivateKey, TlsFiles, TlsNetwork};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, SanType, SerialNumber,
    date_time_ymd,
};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use tempfile::TempDir;

pub(crate) const CLUSTER: &str = "0123456789abcdef0123456789abcdef";

pub(crate) fn uri(who: &str) -> String {
    format!("conclave://{CLUSTER}/{who}")
}

pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    dir: TempDir,
    issued: AtomicU64,
}

/// A certificate and its key, in PEM.
pub(crate) struct Issued {
    pub(crate) cert: String,
    pub(crate) key: String,
    pub(crate) serial: u64,
}

impl Authority {
    pub(crate) fn new() -> Self {
        Self::with(|_| {})
    }

    pub(crate) fn with(change: impl FnOnce(&mut CertificateParams)) -> Self {
        Self::with_key(
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
            change,
        )
    }

    pub(crate) fn with_key(key: KeyPair, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        let issuer = CertifiedIssuer::self_signed(params, key).unwrap();
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("ca.pem"), issuer.pem()).unwrap();
        Self {
            issuer,
            dir,
            issued: AtomicU64::new(0),
        }
    }

    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn certificate(&self) -> rustls_pki_types::CertificateDer<'static> {
        self.issuer.der().clone()
    }

    /// Adds another authority to the trusted ones.
    pub(crate) fn trust(&self, other: &Self) {
        let both = [self, other].map(|it| it.issuer.pem()).concat();
        replace_file(&self.dir().join("ca.pem"), &both);
    }

    pub(crate) fn issue(&self, uris: &[&str]) -> Issued {
        self.issue_with(uris, |_| {})
    }

    pub(crate) fn issue_with(
        &self,
        uris: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) -> Issued {
        let names = ["localhost".to_owned(), "127.0.0.1".to_owned()];
        let mut params = CertificateParams::new(names).unwrap();
        for uri in uris {
            params
                .subject_alt_names
                .push(SanType::URI((*uri).try_into().unwrap()));
        }
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let serial = self.issued.fetch_add(1, Ordering::Relaxed) + 1;
        params.serial_number = Some(SerialNumber::from(serial));
        change(&mut params);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let cert = params.signed_by(&key, &self.issuer).unwrap();
        Issued {
            cert: cert.pem(),
            key: key.serialize_pem(),
            serial,
        }
    }

    /// Writes new files for a certificate, which any authority may have issued. Their owner trusts this authority.
    pub(crate) fn files(&self, issued: &Issued) -> TlsFiles {
        let number = self.issued.fetch_add(1, Ordering::Relaxed);
        let path = |ending: &str| self.dir().join(format!("{number}.{ending}"));
        let files = TlsFiles {
            ca: self.dir().join("ca.pem"),
            cert: path("pem"),
            key: PrivateKey::File(path("key")),
            crl: Vec::new(),
        };
        replace(&files, issued);
        files
    }

    pub(crate) fn network(&self, who: &str) -> TlsNetwork {
        TlsNetwork::open(self.files(&self.issue(&[&uri(who)]))).unwrap()
    }

    /// Writes the list of revoked certificates.
    pub(crate) fn revoke(&self, serials: &[u64]) -> PathBuf {
        let revoked = |serial: &u64| RevokedCertParams {
            serial_number: SerialNumber::from(*serial),
            revocation_time: date_time_ymd(2024, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(2024, 2, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let path = self.dir().join("revoked.pem");
        let list = list.signed_by(&self.issuer).unwrap();
        replace_file(&path, &list.pem().unwrap());
        path
    }
}

/// Replaces the certificate and its key in the files of a network.
pub(crate) fn replace(files: &TlsFiles, issued: &Issued) {
    let PrivateKey::File(key) = &files.key else {
        panic!("the key is in no file");
    };
    replace_file(key, &issued.key);
    replace_file(&files.cert, &issued.cert);
}

fn replace_file(path: &Path, text: &str) {
    let new = path.with_extension("new");
    fs::write(&new, text).unwrap();
    fs::rename(new, path).unwrap();
}
