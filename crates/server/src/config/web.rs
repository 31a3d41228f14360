//! The configuration of the ports for doors: the web port, and the port for KMIP.

use conclave_core::PrincipalName;
use conclave_env::os::is_authority;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde::Deserialize;
use std::collections::BTreeSet;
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
}

/// Doors look at a request in this order. Vault's comes last, because a path of the others can begin like its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DoorName {
    Aws,
    Xks,
    Azure,
    Vault,
}

/// A caller of a door who can show only a certificate of its own authority.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebCertificate {
    pub principal: PrincipalName,
    pub common_name: String,
    /// A PEM file.
    pub ca: PathBuf,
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
            it.ca = base.join(&it.ca);
            let unreadable = |why| format!("{} cannot be read: {why}", it.ca.display());
            let all = CertificateDer::pem_file_iter(&it.ca).and_then(Iterator::collect);
            let all: Vec<CertificateDer<'_>> = all.map_err(unreadable)?;
            it.authorities = all.iter().map(|it| it.to_vec()).collect();
            if all.is_empty() || !all.iter().all(|it| is_authority(it)) {
                return Err(format!(
                    "{} must hold certificates of authorities, in PEM",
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
