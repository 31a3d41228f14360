//! Opens the ports for KMIP and metrics, and prepares logins and the reports of a bridge.

use anyhow::Result;
use conclave_checker::issuer::{self, Signer};
use conclave_client::v1;
use conclave_harness::{Cluster, Layout, NODES, free_address, requests};

pub(crate) const ISSUER: &str = "https://issuer.example";
pub(crate) const TARGET: &str = "eve/cloud";

/// Opens a port of this section on each node, and returns their addresses.
pub(super) fn configure(layout: &Layout, section: &str) -> Result<Vec<String>> {
    let add = |id| {
        let address = free_address()?;
        layout.edit_config(
            id,
            "[tls]",
            &format!("[{section}]\nlisten = '{address}'\n[tls]"),
        )?;
        Ok(address)
    };
    NODES.map(add).collect()
}

/// Lets the cluster trust an issuer, and gives the tenant a bridge.
pub(super) async fn prepare(cluster: &Cluster) -> Result<()> {
    let admin = cluster.client("admin")?;
    for line in [
        "allow admin refresh on *",
        &format!("issuer {ISSUER}"),
        &format!("bind app to {ISSUER} when sub = app"),
        "allow eve bridge on eve",
    ] {
        admin.change_rules(requests::add_rule(line)).await?;
    }
    admin
        .refresh_issuer(issuer::refresh(ISSUER, &[Signer::of("issuer").jwk()]))
        .await?;
    let target = Some(v1::CloudTarget {
        name: TARGET.to_owned(),
        cloud: Some(v1::cloud_target::Cloud::AzureVault(
            "eve.vault.azure.net".to_owned(),
        )),
        ..Default::default()
    });
    admin
        .add_cloud_target(v1::AddCloudTargetRequest {
            target,
            ..Default::default()
        })
        .await?;
    Ok(())
}
