//! What a certificate revocation list says.

use std::collections::BTreeSet;
use x509_parser::prelude::{CertificateRevocationList, FromDer as _};

pub struct RevocationList {
    /// As [`crate::Certificate::issuer_text`] has it.
    pub issuer: String,
    /// In hexadecimal.
    pub serials: BTreeSet<String>,
}

impl RevocationList {
    /// Does not verify the signature.
    pub fn parse(der: &[u8]) -> Option<Self> {
        let (_, list) = CertificateRevocationList::from_der(der).ok()?;
        let revoked = list.iter_revoked_certificates();
        Some(Self {
            issuer: list.issuer().to_string(),
            serials: revoked.map(|it| hex::encode(it.raw_serial())).collect(),
        })
    }
}
