//! Tests nodes whose certificate keys are in their HSMs: no file on their disks lets anybody pose as them.

use anyhow::{Result, ensure};
use conclave_harness::{Cluster, NODES, Options, requests};
use std::fs;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cluster_runs_without_key_files_of_nodes() -> Result<()> {
    let mut cluster = Cluster::prepare(Options::default())?;
    for id in NODES {
        let key = cluster.layout().dir().join(format!("pki/node{id}.key"));
        fs::remove_file(&key)?;
        let key = key.display().to_string();
        cluster.layout().edit_config(id, &key, "hsm:node")?;

        let exit = cluster.node(id).run_task("check").await?;
        let hint = "conclaved certificate-request";
        ensure!(exit.code == Some(1) && exit.log.contains(hint), exit.log);
        let request = cluster.node(id).request_certificate()?;
        // The existing certificate is for the file that was deleted.
        let exit = cluster.node(id).run_task("check").await?;
        let hint = "does not belong to the key hsm:node";
        ensure!(exit.code == Some(1) && exit.log.contains(hint), exit.log);
        cluster.layout().pki().node_by_request(id, &request)?;
        ensure!(cluster.node(id).run_task("check").await?.code == Some(0));
    }
    cluster.boot_by_hand().await?;
    cluster.found().await?;

    // Other nodes must connect to a sealed node, which has cleared its HSM, and to a node that was killed.
    cluster
        .client_at("admin", 2)?
        .seal(requests::seal())
        .await?;
    cluster.node(3).kill()?;
    cluster.boot(3).await?;
    for id in [2, 3] {
        cluster.unseal(id).await?;
    }
    cluster.finish()
}
