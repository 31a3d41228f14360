//! Creates certificates for nodes and principals, and others that nodes must refuse.

use anyhow::{Result, ensure};
use conclave_core::ClusterId;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams,
    SanType, SerialNumber, date_time_ymd,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A node's certificate can also serve a console in this domain.
pub const CONSOLE_DOMAIN: &str = "console.test";

/// The files of a certificate and its private key, in PEM.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Credentials {
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// A certificate authority for the nodes and principals of one cluster.
pub struct Pki {
    dir: PathBuf,
    cluster: ClusterId,
    ca: CertifiedIssuer<'static, KeyPair>,
}

impl Pki {
    pub fn create(dir: &Path, cluster: [u8; 16]) -> Result<Self> {
        fs::create_dir_all(dir)?;
        let mut params = validity(2099)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params
            .distinguished_name
            .push(DnType::CommonName, "Conclave test authority");
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        fs::write(dir.join("ca.pem"), ca.pem())?;
        Ok(Self {
            dir: dir.to_owned(),
            cluster: ClusterId(cluster),
            ca,
        })
    }

    pub fn ca(&self) -> PathBuf {
        self.dir.join("ca.pem")
    }

    /// The URI in a certificate. `who` is `node/ID` or `principal/NAME`.
    pub fn uri(&self, who: &str) -> String {
        format!("conclave://{}/{who}", self.cluster)
    }

    pub fn node(&self, id: u64, host: Ipv4Addr) -> Result<Credentials> {
        let mut params = named(&self.uri(&format!("node/{id}")), 2099)?;
        for name in ["localhost".to_owned(), format!("node{id}.{CONSOLE_DOMAIN}")] {
            params
                .subject_alt_names
                .push(SanType::DnsName(name.try_into()?));
        }
        // `BareTls` expects the loopback address, whatever it dials.
        let hosts = BTreeSet::from([host, Ipv4Addr::LOCALHOST]);
        let addresses = hosts.into_iter().map(|it| SanType::IpAddress(it.into()));
        params.subject_alt_names.extend(addresses);
        params
            .extended_key_usages
            .push(ExtendedKeyUsagePurpose::ServerAuth);
        self.issue(&params, &format!("node{id}"))
    }

    /// Issues the certificate that the request asks for, as `nodeID.pem`. Needs `openssl`.
    pub fn node_by_request(&self, id: u64, request: &str) -> Result<()> {
        let [request_file, ca_key] = ["request.csr", "ca.key"].map(|name| self.dir.join(name));
        fs::write(&request_file, request)?;
        fs::write(&ca_key, self.ca.key().serialize_pem())?;
        let made = Command::new("openssl")
            .args(["x509", "-req", "-days", "365", "-copy_extensions", "copy"])
            .arg("-in")
            .arg(request_file)
            .arg("-CA")
            .arg(self.ca())
            .arg("-CAkey")
            .arg(ca_key)
            .arg("-out")
            .arg(self.dir.join(format!("node{id}.pem")))
            .output()?;
        let said = String::from_utf8_lossy(&made.stderr);
        ensure!(made.status.success(), "openssl made no certificate: {said}");
        Ok(())
    }

    pub fn principal(&self, name: &str) -> Result<Credentials> {
        self.with_uri(
            &self.uri(&format!("principal/{name}")),
            &format!("principal-{name}"),
        )
    }

    /// A certificate with any URI. `file` is the name of its files, without an extension.
    pub fn with_uri(&self, uri: &str, file: &str) -> Result<Credentials> {
        self.issue(&named(uri, 2099)?, file)
    }

    pub fn expired(&self, name: &str) -> Result<Credentials> {
        self.expired_with_uri(
            &self.uri(&format!("principal/{name}")),
            &format!("expired-{name}"),
        )
    }

    pub fn expired_with_uri(&self, uri: &str, file: &str) -> Result<Credentials> {
        self.issue(&named(uri, 2021)?, file)
    }

    /// A principal's certificate that is revoked. Also writes the list of revoked certificates, [`Pki::crl`].
    pub fn revoked(&self, name: &str) -> Result<Credentials> {
        let serial = SerialNumber::from(1);
        let revoked = RevokedCertParams {
            serial_number: serial.clone(),
            revocation_time: date_time_ymd(2024, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(2099, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        fs::write(self.crl(), list.signed_by(&self.ca)?.pem()?)?;
        let mut params = named(&self.uri(&format!("principal/{name}")), 2099)?;
        params.serial_number = Some(serial);
        self.issue(&params, &format!("revoked-{name}"))
    }

    /// The list of revoked certificates.
    pub fn crl(&self) -> PathBuf {
        self.dir.join("revoked.pem")
    }

    fn issue(&self, params: &CertificateParams, file: &str) -> Result<Credentials> {
        let pair = KeyPair::generate()?;
        let certificate = params.signed_by(&pair, &self.ca)?;
        let cert = self.dir.join(format!("{file}.pem"));
        let key = self.dir.join(format!("{file}.key"));
        fs::write(&cert, certificate.pem())?;
        fs::write(&key, pair.serialize_pem())?;
        Ok(Credentials { cert, key })
    }
}

fn validity(until_year: i32) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.not_before = date_time_ymd(2020, 1, 1);
    params.not_after = date_time_ymd(until_year, 1, 1);
    Ok(params)
}

fn named(uri: &str, until_year: i32) -> Result<CertificateParams> {
    let mut params = validity(until_year)?;
    params.subject_alt_names.push(SanType::URI(uri.try_into()?));
    params.key_usages.push(KeyUsagePurpose::DigitalSignature);
    params
        .extended_key_usages
        .push(ExtendedKeyUsagePurpose::ClientAuth);
    Ok(params)
}
