//! An X.509 certificate that is known to parse.

use crate::error::PkiError;
use crate::limits::{BACKDATED, CERTIFICATE_DAYS_DEFAULT, DAY};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_env::Clock as _;
use conclave_env::RemoteIdentity;
use conclave_env::os::OsClock;
use conclave_input::{Input, Kind};
use conclave_tls::{Subject, common_name_of, subject_of};
use conclave_types::{NodeId, TimeMs, sha256};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use x509_parser::prelude::{
    CertificateRevocationList, FromDer as _, GeneralName, ParsedExtension, X509Certificate,
};
use x509_parser::time::ASN1Time;

/// The common name of a certificate with which an authority names its successor's key. It is no authority's certificate, so no chain
/// leads through it.
pub(crate) const ENDORSEMENT: &str = "Conclave: the next authority";

/// In JSON, it is DER in base64.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Certificate(Vec<u8>);

impl Certificate {
    pub fn parse(der: &[u8]) -> Option<Self> {
        matches!(X509Certificate::from_der(der), Ok(([], _))).then(|| Self(der.to_vec()))
    }

    /// Leaves out what is no certificate.
    pub fn parse_all(all: &[Vec<u8>]) -> Vec<Self> {
        all.iter().filter_map(|der| Self::parse(der)).collect()
    }

    /// There is at least one.
    pub fn read_all(path: &Path) -> Result<Vec<Self>, PkiError> {
        Ok(Self::parse_all(
            &Input::read(path, Kind::CERTIFICATES)?.certificates()?,
        ))
    }

    /// The first one.
    pub fn read(path: &Path) -> Result<Self, PkiError> {
        let first = Self::read_all(path)?.into_iter().next();
        first.ok_or_else(|| PkiError::Ledger(path.to_owned()))
    }

    pub fn der(&self) -> &[u8] {
        &self.0
    }

    pub fn pem(&self) -> String {
        pem("CERTIFICATE", &self.0)
    }

    /// A `SubjectPublicKeyInfo`.
    pub fn public_key(&self) -> &[u8] {
        self.parsed().tbs_certificate.subject_pki.raw
    }

    /// The SHA-256 of the public key, as rules and audit records have it.
    pub fn key_id(&self) -> [u8; 32] {
        sha256(self.public_key())
    }

    /// The SHA-256 of the signed part. Anybody can change the bytes of a signature of ECDSA.
    pub fn digest(&self) -> [u8; 32] {
        sha256(self.parsed().tbs_certificate.as_ref())
    }

    /// `None` unless it names a node or a principal.
    pub fn subject(&self) -> Option<Subject> {
        subject_of(&self.0).ok()
    }

    pub fn identity(&self) -> Option<RemoteIdentity> {
        Some(self.subject()?.identity)
    }

    pub fn is_of_principal(&self) -> bool {
        matches!(self.identity(), Some(RemoteIdentity::Principal(_)))
    }

    /// Returns the id of its owner, if this is a node.
    pub fn node(&self) -> Option<NodeId> {
        match self.identity()? {
            RemoteIdentity::Node(id) => Some(id),
            RemoteIdentity::Principal(_) | RemoteIdentity::Stranger(_) => None,
        }
    }

    pub fn common_name(&self) -> Option<String> {
        Some(common_name_of(&self.0)?.0)
    }

    pub fn begins(&self) -> TimeMs {
        time_of(self.parsed().validity().not_before)
    }

    pub fn ends(&self) -> TimeMs {
        time_of(self.parsed().validity().not_after)
    }

    /// Whether it is still valid, and was not issued long before `old`. Only our own authority backdates.
    pub fn may_replace(&self, old: &Self) -> bool {
        let issued = Duration::from_millis(self.begins().0) + BACKDATED;
        self != old && now() < self.ends() && Duration::from_millis(old.begins().0) <= issued
    }

    /// Whether it was issued for less than the usual time. A certificate that ends with its issuer may have been meant for longer.
    pub fn is_short(&self, issuer: &Self) -> bool {
        self.days() < CERTIFICATE_DAYS_DEFAULT && self.ends() < issuer.ends()
    }

    /// For how many days it was issued, and at least 1.
    pub fn days(&self) -> u16 {
        let life = Duration::from_millis(self.ends().0.saturating_sub(self.begins().0));
        let days = life.as_secs() / DAY.as_secs();
        days.max(1).try_into().unwrap_or(u16::MAX)
    }

    pub fn has_begun(&self) -> bool {
        self.begins() <= now()
    }

    pub fn has_ended(&self) -> bool {
        self.ends() <= now()
    }

    /// The end, for people.
    pub fn end_text(&self) -> String {
        let end = self.parsed().validity().not_after.to_datetime();
        format!("{} {:02}:{:02} UTC", end.date(), end.hour(), end.minute())
    }

    /// Its DNS names and IP addresses.
    pub fn hosts(&self) -> Vec<String> {
        let parsed = self.parsed();
        let names = parsed.subject_alternative_name().ok().flatten();
        let host = |name: &GeneralName<'_>| {
            if let GeneralName::DNSName(host) = name {
                return Some((*host).to_owned());
            }
            let GeneralName::IPAddress(bytes) = name else {
                return None;
            };
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            Some(address.ok()?.to_string())
        };
        names
            .iter()
            .flat_map(|it| &it.value.general_names)
            .filter_map(host)
            .collect()
    }

    /// Checks only the signature.
    pub fn is_signed_by(&self, issuer: &Self) -> bool {
        self.parsed()
            .verify_signature(Some(issuer.parsed().public_key()))
            .is_ok()
    }

    /// Whether one of the `trusted` authorities is this one, or has named it as its successor.
    pub fn is_trusted(&self, trusted: &[Self], endorsements: &[Self]) -> bool {
        let mut known: Vec<_> = trusted.iter().collect();
        for it in endorsements {
            let is_endorsement =
                it.common_name().as_deref() == Some(ENDORSEMENT) && it.subject().is_none();
            if is_endorsement && known.iter().any(|by| it.is_signed_by(by)) {
                known.push(it);
            }
        }
        trusted.contains(self)
            || known[trusted.len()..]
                .iter()
                .any(|it| self.is_signed_by(it) && it.key_id() == self.key_id())
    }

    pub fn is_authority(&self) -> bool {
        self.parsed().is_ca()
    }

    pub(crate) fn signs_lists(&self) -> bool {
        self.parsed()
            .key_usage()
            .ok()
            .flatten()
            .is_none_or(|it| it.value.crl_sign())
    }

    /// The issuer's distinguished name. It can have any characters.
    pub fn issuer_text(&self) -> String {
        self.parsed().issuer().to_string()
    }

    /// Like [`Self::issuer_text`].
    pub fn subject_text(&self) -> String {
        self.parsed().subject().to_string()
    }

    /// In hexadecimal.
    pub fn serial(&self) -> String {
        hex::encode(self.parsed().raw_serial())
    }

    pub(crate) fn key_identifier(&self) -> Option<Vec<u8>> {
        self.parsed().iter_extensions().find_map(|it| {
            let ParsedExtension::SubjectKeyIdentifier(id) = it.parsed_extension() else {
                return None;
            };
            Some(id.0.to_vec())
        })
    }

    pub fn has_signed_list(&self, list: &[u8]) -> bool {
        let list = CertificateRevocationList::from_der(list);
        list.is_ok_and(|(_, it)| it.verify_signature(self.parsed().public_key()).is_ok())
    }

    /// The serial numbers in a revocation list, if this authority has signed it.
    pub(crate) fn revoked_in(&self, list: &[u8]) -> Vec<String> {
        let list = CertificateRevocationList::from_der(list)
            .ok()
            .map(|(_, it)| it);
        let list = list.filter(|it| it.verify_signature(self.parsed().public_key()).is_ok());
        let all = list
            .iter()
            .flat_map(CertificateRevocationList::iter_revoked_certificates);
        all.map(|it| hex::encode(it.raw_serial())).collect()
    }

    fn parsed(&self) -> X509Certificate<'_> {
        X509Certificate::from_der(&self.0)
            .expect("it was parsed before")
            .1
    }
}

impl From<rcgen::Certificate> for Certificate {
    fn from(made: rcgen::Certificate) -> Self {
        Self(made.der().to_vec())
    }
}

impl From<Certificate> for String {
    fn from(certificate: Certificate) -> Self {
        STANDARD.encode(certificate.0)
    }
}

impl TryFrom<String> for Certificate {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let der = STANDARD.decode(text).ok();
        der.and_then(|der| Self::parse(&der))
            .ok_or("not a certificate")
    }
}

/// All in one file.
pub fn bundle<'a>(all: impl IntoIterator<Item = &'a Certificate>) -> String {
    all.into_iter().map(Certificate::pem).collect()
}

pub fn pem(label: &str, content: &[u8]) -> String {
    // Large enough at once, because the content may be a secret.
    let mut text = String::with_capacity(2 * (content.len() + label.len()) + 40);
    text.extend(["-----BEGIN ", label, "-----\n"]);
    for line in content.chunks(48) {
        STANDARD.encode_string(line, &mut text);
        text.push('\n');
    }
    text.extend(["-----END ", label, "-----\n"]);
    text
}

pub(crate) fn now() -> TimeMs {
    OsClock.now()
}

fn time_of(time: ASN1Time) -> TimeMs {
    TimeMs(
        u64::try_from(time.timestamp())
            .unwrap_or(0)
            .saturating_mul(1_000),
    )
}

/// 96 bits of the SHA-256, for people to read to each other.
pub fn fingerprint(bytes: &[u8]) -> String {
    fingerprint_of_digest(&sha256(bytes))
}

pub fn fingerprint_of_digest(sha256: &[u8; 32]) -> String {
    let groups: Vec<_> = sha256[..12].chunks(2).map(hex::encode).collect();
    groups.join("-")
}
