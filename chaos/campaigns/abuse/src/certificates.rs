//! Attacks with certificates that must not let anybody in.

use super::Target;
use super::attacker::{Attacker, NO_ANSWER};
use anyhow::Result;
use conclave_env::{Expect, Network as _};
use conclave_harness::{BareTls, Credentials, Layout, Pki};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;

const KNOCK_MAX: Duration = Duration::from_secs(5);
const CLOSED: &str = "closed";

/// A certificate that must be refused.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Bad {
    credentials: Credentials,
    /// The node's alert in the words of rustls, or [`CLOSED`].
    refusal: String,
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

/// The first thing that a node says to a newcomer: a refusal, or `None` if it is the beginning of HTTP/2. With TLS 1.3,
/// a client believes that it is connected until it reads.
async fn greeting(target: &Target, who: &Credentials, address: &str) -> Result<Option<String>> {
    let network = BareTls::new(&target.ca, Some(who))?;
    let mut io = network.connect(address, Expect::AnyNode).await?;
    Ok(match io.read(&mut [0]).await {
        Ok(0) => Some(CLOSED.to_owned()),
        Ok(_) => None,
        Err(error) => Some(error.to_string()),
    })
}

pub(super) async fn knock(attacker: &mut Attacker<'_>) -> Result<()> {
    let target = attacker.target;
    let mut all = target.bad.iter().cycle();
    while let Some(bad) = all.next()
        && attacker.goes_on().await?
    {
        let address = &target.api[attacker.count() / target.bad.len() % target.api.len()];
        match timeout(KNOCK_MAX, greeting(target, &bad.credentials, address)).await {
            Ok(Ok(None)) => attacker.was_let_in(&bad.credentials.cert.display().to_string()),
            Ok(Ok(Some(refusal))) if refusal.contains(&bad.refusal) => attacker.note("refused"),
            Ok(Ok(Some(other))) => attacker.note(other),
            Ok(Err(error)) => attacker.note(error.to_string()),
            Err(_) => attacker.note(NO_ANSWER),
        }
    }
    Ok(())
}
