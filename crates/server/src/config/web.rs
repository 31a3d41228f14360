//! The configuration of the ports for doors: the web port, and those for KMIP and for the console.

use conclave_core::PrincipalName;
use conclave_core::limits::TOKEN_TTL_MAX_MS;
use conclave_core::members::Member;
use conclave_input::{Input, Kind, locate};
use conclave_tls::is_authority;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Web {
    /// `host:port`.
    pub listen: String,
    #[serde(default)]
    pub doors: BTreeSet<DoorName>,
    #[serde(default)]
    pub certificates: Vec<WebCertificate>,
    /// How long a token of Vault's API lasts after a login or a renewal.
    #[serde(default = "vault_token_minutes_default")]
    pub vault_token_minutes: u64,
}

fn vault_token_minutes_default() -> u64 {
    TOKEN_TTL_MAX_MS / 60_000
}

/// Doors look at a request in this order. Vault's comes last, because a path of the others can begin like its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DoorName {
    Aws,
    Xks,
    Azure,
    Jwks,
    Vault,
}

/// A caller of a door who can show only a certificate of its own authority.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebCertificate {
    pub principal: PrincipalName,
    pub common_name: String,
    pub ca: PathBuf,
    /// In a region: the principal is a caller of home.
    #[serde(default)]
    pub of_home: bool,
    /// The certificates in this file, in DER.
    #[serde(skip)]
    pub authorities: Vec<Vec<u8>>,
}

impl Web {
    /// Reads the files of the authorities.
    pub(super) fn complete(mut self, base: &Path) -> Result<Self, String> {
        if self.doors.contains(&DoorName::Azure) && self.certificates.is_empty() {
            return Err("the door for Azure needs an entry in `web.certificates`".to_owned());
        }
        for it in &mut self.certificates {
            it.ca = locate(base, &it.ca);
            let all = Input::read(&it.ca, Kind::CERTIFICATES).and_then(|it| it.certificates());
            it.authorities = all.map_err(|error| error.to_string())?;
            if !it.authorities.iter().all(|it| is_authority(it)) {
                return Err(format!(
                    "{} must hold only certificates of authorities",
                    it.ca.display()
                ));
            }
        }
        Ok(self)
    }
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kmip {
    /// `host:port`.
    pub listen: String,
    /// For appliances that lack TLS 1.3.
    #[serde(default)]
    pub allow_tls_1_2: bool,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Console {
    /// `host:port`.
    pub listen: String,
    /// The port that browsers use, if it differs from that of `listen`.
    pub public_port: Option<NonZeroU16>,
    /// Passkeys are made for this domain. It is the same on all nodes.
    pub domain: String,
    /// Files with a certificate that browsers trust, and its key.
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl Console {
    pub fn port(&self) -> u16 {
        let own = || self.listen.rsplit_once(':')?.1.parse().ok();
        self.public_port.map(u16::from).or_else(own).unwrap_or(0)
    }

    /// Checks that passkeys can work on this member's host.
    pub(super) fn complete(self, base: &Path, member: &Member) -> Result<Self, String> {
        let (domain, host) = (&self.domain, member.console_host(&self.domain));
        let is_label = |it: &str| {
            !it.is_empty()
                && it
                    .bytes()
                    .all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        };
        if !domain.split('.').all(is_label) || domain.parse::<Ipv4Addr>().is_ok() {
            return Err("write a DNS name in small letters, such as kms.example.com: passkeys do not work on IP addresses".to_owned());
        }
        if !member.is_in_domain(domain) {
            return Err(format!(
                "this node's console is at {host}, which must be a DNS name in small letters below {domain}: see the manual (Console)"
            ));
        }
        Ok(Self {
            cert: locate(base, &self.cert),
            key: locate(base, &self.key),
            ..self
        })
    }
}
