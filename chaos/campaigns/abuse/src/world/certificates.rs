//! Certificates that must not let anybody in.

use anyhow::Result;
use conclave_harness::{Credentials, Layout, Pki};
use serde::{Deserialize, Serialize};

pub(crate) const CLOSED: &str = "closed";

/// A certificate that must be refused.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Bad {
    pub(crate) credentials: Credentials,
    /// The node's alert in the words of rustls, or [`CLOSED`].
    pub(crate) refusal: String,
}

impl Bad {
    /// All certificates name an administrator.
    pub(super) fn all(layout: &Layout) -> Result<Vec<Self>> {
        let elsewhere = Pki::create(&layout.dir().join("elsewhere"), layout.cluster_id())?;
        let twin = format!("conclave://{}/principal/admin", "00".repeat(16));
        let all = [
            (layout.pki().expired("admin")?, "CertificateExpired"),
            (layout.pki().revoked("admin")?, "CertificateRevoked"),
            (elsewhere.principal("admin")?, "UnknownCA"),
            (layout.pki().with_uri(&twin, "twin")?, CLOSED),
        ];
        let all = all.map(|(credentials, refusal)| Self {
            credentials,
            refusal: refusal.to_owned(),
        });
        Ok(all.into())
    }
}
