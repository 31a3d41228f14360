//! Creates certificates for nodes and principals, and others that nodes must refuse.

use super::authority::{Authority, output_of};
use anyhow::Result;
use conclave_core::ClusterId;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SanType, SerialNumber, date_time_ymd,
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
    ca: Issuer<'static, KeyPair>,
}

impl Pki {
    /// Makes a new authority, which no planned cluster trusts.
    pub fn create(dir: &Path, cluster: [u8; 16]) -> Result<Self> {
        let mut params = validity(2099)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params
            .distinguished_name
            .push(DnType::CommonName, "Conclave test authority");
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        Self::open(
            dir,
            cluster,
            &params.self_signed(&key)?.pem(),
            &key.serialize_pem(),
        )
    }

    /// Issues in the name of a planned cluster's authority.
    pub(crate) fn of(dir: &Path, authority: &Authority) -> Result<Self> {
        let (certificate, key) = authority.export()?;
        Self::open(dir, authority.cluster_id, &certificate, &key)
    }

    fn open(dir: &Path, cluster: [u8; 16], certificate: &str, key: &str) -> Result<Self> {
        fs::create_dir_all(dir)?;
        fs::write(dir.join("ca.pem"), certificate)?;
        fs::write(dir.join("ca.key"), key)?;
        Ok(Self {
            dir: dir.to_owned(),
            cluster: ClusterId(cluster),
            ca: Issuer::from_ca_cert_pem(certificate, KeyPair::from_pem(key)?)?,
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
        fs::write(self.dir.join("request.csr"), request)?;
        let line = format!(
            "x509 -req -days 365 -copy_extensions copy -in request.csr -CA ca.pem -CAkey ca.key -out node{id}.pem"
        );
        let mut openssl = Command::new("openssl");
        output_of(openssl.args(line.split(' ')).current_dir(&self.dir)).map(drop)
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
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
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
