//! A client of a home and its region, with real TLS. `docs/guides/regions.md` has the command line.

use crate::Dev;
use crate::watching::sum;
use anyhow::{Context as _, Result, ensure};
use conclave_client::{Client, ClientConfig, v1};
use std::path::Path;

async fn encrypt(client: &Client, key: &str) -> Result<()> {
    let request = v1::EncryptRequest {
        key: key.to_owned(),
        plaintext: b"x".as_slice().into(),
        ..Default::default()
    };
    client.encrypt(request).await?;
    Ok(())
}

#[tokio::test]
async fn a_client_asks_home_for_what_is_not_shared_and_the_region_while_home_is_sealed()
-> Result<()> {
    let dev = Dev::start(&["--regions", "1"]).await?;
    let [ca, cert, key] = ["CA", "CERT", "CERT_KEY"].map(|it| Path::new(&dev.variables[it]));
    let profiles = std::fs::read_to_string(&dev.variables["CONFIG"])?;
    let (_, profile) = profiles
        .split_once("[profiles.region1]")
        .context("a profile")?;
    let endpoint = profile.split('"').nth(1).context("an endpoint")?;
    let home = dev.client()?;
    let id = hex::encode(&home.get_regions(v1::GetRegionsRequest {}).await?.regions[0].cluster_id);
    let authority = ca.with_file_name("region1").join("ca.pem");
    let region = Client::connect(ClientConfig::for_region(
        &id,
        vec![endpoint.to_owned()],
        &authority,
        cert,
        key,
    )?)?;
    let both = home.with_regions([region.clone()]);

    let metrics = dev.get("/metrics").await?;
    ensure!(
        sum(
            &metrics,
            &["conclave_region_lease_left_seconds{", "region1"]
        ) > 0,
        "{metrics}"
    );
    ensure!(metrics.contains("conclave_region_lag_seconds{"));
    dev.run("conclave key create swiss/accounts").await?;
    ensure!(encrypt(&region, "swiss/accounts").await.is_err());
    encrypt(&both, "swiss/accounts").await?;

    dev.run("conclave region share demo region1 --lease 1h")
        .await?;
    // The change comes with the longer lease.
    dev.run("conclave key rotate demo/first").await?;
    dev.run("conclave custody seal --all").await?;
    ensure!(encrypt(&home, "demo/first").await.is_err());
    encrypt(&both, "demo/first").await
}
