//! What the attacker knows: addresses, and certificates that it holds.

use super::certificates::Bad;
use super::keys::{self, GOOD_KEY};
use super::{console, ports, region};
use anyhow::Result;
use conclave_harness::{Bearer, Cluster, Credentials, NODES, Options, every_call};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The node whose certificate the attacker has.
pub(crate) const THIEF: u64 = 3;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Target {
    /// The nodes' addresses for clients.
    pub api: Vec<String>,
    /// The nodes' addresses for other nodes.
    pub peer: Vec<String>,
    /// The nodes' addresses for doors.
    pub web: Vec<String>,
    /// The nodes' addresses for browsers.
    pub console: Vec<String>,
    pub kmip: Vec<String>,
    pub metrics: Vec<String>,
    pub cluster_id: [u8; 16],
    /// The authority's certificate.
    pub ca: PathBuf,
    /// A valid certificate of somebody without any role.
    pub stranger: Credentials,
    /// The certificate of an administrator of the keyring `eve`.
    pub tenant: Credentials,
    /// The same administrator's credential.
    pub(crate) tenants_bearer: Bearer,
    /// The same administrator's session in the console.
    pub(crate) tenants_cookie: String,
    /// The good client's credential. The attacker uses it only with a wrong secret.
    pub(crate) good_bearer: Bearer,
    /// The certificate of node 3.
    pub node: Credentials,
    /// Examples of requests that name what belongs to the good client.
    pub(crate) of_others: BTreeMap<String, Vec<u8>>,
    /// Certificates that must be refused.
    pub(crate) bad: Vec<Bad>,
}

impl Target {
    /// Starts a cluster with the good client's key, and with another tenant who has his own keys.
    pub(crate) async fn found() -> Result<(Cluster, Self)> {
        let mut cluster = Cluster::prepare(Options::default())?;
        let layout = cluster.layout();
        let bad = Bad::all(layout)?;
        let crl = format!("[tls]\ncrl = [\"{}\"]", layout.pki().crl().display());
        for id in NODES {
            layout.edit_config(id, "[tls]", &crl)?;
        }
        let console = console::configure(layout)?;
        let (kmip, metrics) = (
            ports::configure(layout, "kmip")?,
            ports::configure(layout, "metrics")?,
        );
        // The authority would bring its own revocation list.
        cluster.boot_by_hand().await?;
        cluster.found().await?;
        cluster.create_key(GOOD_KEY).await?;
        cluster.grant("eve", "eve", "admin").await?;
        cluster.grant("eve", "eve", "user").await?;
        keys::prepare(&cluster).await?;
        ports::prepare(&cluster).await?;
        region::link(&cluster).await?;
        let of_others = every_call::prepare(&cluster, GOOD_KEY).await?.0;
        let layout = cluster.layout();
        let node = layout.dir().join("pki").join(format!("node{THIEF}.pem"));
        let target = Self {
            api: NODES.map(|id| layout.api(id).to_owned()).collect(),
            peer: NODES.map(|id| layout.peer(id).to_owned()).collect(),
            web: NODES.map(|id| layout.web(id).to_owned()).collect(),
            cluster_id: layout.cluster_id(),
            ca: layout.pki().ca(),
            stranger: layout.principal("stranger")?,
            tenant: layout.principal("eve")?,
            tenants_bearer: Bearer::draw(&cluster, "eve", "eve").await?,
            tenants_cookie: console::sign_in(&cluster, &console[0], "eve").await?,
            console,
            kmip,
            metrics,
            good_bearer: Bearer::draw(&cluster, "app", "demo").await?,
            node: Credentials {
                key: node.with_extension("key"),
                cert: node,
            },
            of_others,
            bad,
        };
        Ok((cluster, target))
    }
}
