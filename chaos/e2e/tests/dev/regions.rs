//! A client of a home and its region, with real TLS. `docs/guides/regions.md` has the command line.

use crate::dev::watching::sum;
use anyhow::{Context as _, Result, ensure};
use conclave_client::v1::batch_encrypt_response::result::Result as Item;
use conclave_client::{Client, ClientConfig, v1};
use conclave_harness::{Dev, binary};
use std::path::Path;
use std::time::Duration;
use tokio::process::Command;

const PACK: &str = "evidence --framework soc2 --from 2020-01-01 --to";

async fn encrypt(client: &Client, key: &str) -> Result<()> {
    let request = v1::EncryptRequest {
        key: key.to_owned(),
        plaintext: b"x".as_slice().into(),
        ..Default::default()
    };
    client.encrypt(request).await?;
    Ok(())
}

/// A region that finds home sealed drops its leases. So a wrong port of home cuts it off first.
async fn seal_home_unnoticed(dev: &Dev, home: &Client) -> Result<()> {
    let status = home.cluster_status(v1::ClusterStatusRequest::default());
    let id = hex::encode(status.await?.cluster_id);
    let region = "conclave --profile region1-admin region";
    let script = format!(
        r#"{region} follow {id} --web "$CONCLAVE_METRICS" --home-ca "$CONCLAVE_CA" &&
        until {region} status --output json | grep '"problem": *"[^"]'; do sleep 0.1; done &&
        conclave custody seal --all"#
    );
    dev.run(&script).await.map(drop)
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

    let batch = v1::BatchEncryptRequest {
        key: "swiss/accounts".to_owned(),
        items: vec![v1::batch_encrypt_request::Item::default()],
        ..Default::default()
    };
    let first = async |client: &Client| {
        anyhow::Ok(
            client
                .batch_encrypt(batch.clone())
                .await?
                .results
                .remove(0)
                .result,
        )
    };
    ensure!(matches!(first(&region).await?, Some(Item::Error(_))));
    ensure!(matches!(first(&both).await?, Some(Item::Ok(_))));

    dev.run("conclave region share demo region1 --lease 1h")
        .await?;
    // The change comes with the longer lease.
    dev.run("conclave key rotate demo/first").await?;
    seal_home_unnoticed(&dev, &home).await?;
    ensure!(encrypt(&home, "demo/first").await.is_err());
    encrypt(&both, "demo/first").await?;
    // Now the region is the nearest. Its refusal of an item is not the last word.
    ensure!(
        first(&both.with_deadline(Duration::from_secs(2)))
            .await
            .is_err()
    );
    Ok(())
}

#[tokio::test]
async fn homes_verifier_key_covers_the_log_of_a_region() -> Result<()> {
    let dev = Dev::start(&["--regions", "2"]).await?;
    let json = async |script: &str| {
        anyhow::Ok(serde_json::from_str::<serde_json::Value>(
            &dev.run(script).await?,
        )?)
    };
    dev.run(&format!(
        "conclave --profile region1-admin {PACK} 2099-01-01 --out early.tar"
    ))
    .await?;
    dev.run("echo x | conclave --profile region1 encrypt demo/first >sealed")
        .await?;
    let list = "conclave audit list --region region1-admin";
    let used = json(&format!("{list} --output json | grep '\"Encrypt\"'")).await?;
    ensure!(used["region"] == "region1", "{used}");
    ensure!(
        dev.run(&format!("{list} 2>&1"))
            .await?
            .contains("lacks region region2")
    );
    dev.must_fail(
        "conclave --profile region2-admin audit list --region region1-admin",
        "has no regions",
    )
    .await?;
    dev.must_fail(
        "conclave audit list --region region1",
        "is a caller of home",
    )
    .await?;
    dev.must_fail(
        "conclave audit prove 99999 --region region1-admin",
        "not record 99999",
    )
    .await?;

    let prove = format!(
        "conclave audit prove {} 0 --region region1-admin --out proof",
        used["sequence"]
    );
    dev.run(&format!("until {prove}; do sleep 0.5; done"))
        .await?;
    let key = json("conclave audit root --output json").await?["verifier_key"].clone();
    let proved = json(&format!(
        "conclave audit verify proof --verifier-key {key} --output json"
    ))
    .await?;
    ensure!(
        proved["records"][1]["region"] == "region1"
            && proved["records"][1]["record"]["operation"] == "Encrypt",
        "{proved}"
    );
    let without_root = "awk '/^c2sp.org.tlog-proof/ { n++ } n > 1' proof >alone";
    dev.must_fail(
        &format!("{without_root}; conclave audit verify alone --verifier-key {key}"),
        "record",
    )
    .await?;
    check_packs(&dev, &key.to_string()).await
}

/// `early.tar` is a pack of the first region from before its use.
async fn check_packs(dev: &Dev, key: &str) -> Result<()> {
    dev.run(&format!("conclave {PACK} 2099-01-01 --out home.tar; conclave --profile region1-admin {PACK} 2099-01-01 --out one.tar")).await?;
    let verify = format!("conclave evidence verify home.tar --verifier-key {key} --region");
    dev.must_fail(
        &format!("{verify} early.tar"),
        "make the region's pack again",
    )
    .await?;
    let text = dev.run(&format!("{verify} one.tar")).await?;
    ensure!(
        text.contains("region1, verified") && text.contains("gap:       region region2"),
        "{text}"
    );
    dev.run(&format!(
        "conclave --profile region2-admin {PACK} 2098-01-01 --out two.tar"
    ))
    .await?;
    dev.must_fail(&format!("{verify} two.tar"), "another period")
        .await
}

/// In a network with few free ports, the system would soon give out a released one again.
#[tokio::test]
async fn no_two_clusters_get_the_same_free_port() -> Result<()> {
    const NARROW: &str = "ip link set lo up && echo 40000 40099 >/proc/sys/net/ipv4/ip_local_port_range && exec \"$@\"";
    let apart = || {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--net", "sh", "-c", NARROW, "sh"]);
        command
    };
    let tried = apart().arg("true").status().await;
    if !tried.is_ok_and(|status| status.success()) {
        eprintln!("SKIPPED: few free ports: there are no network namespaces here");
        return Ok(());
    }
    let mut command = apart();
    command.arg(binary("conclaved")?);
    let mut dev = Dev::start_by(command, &["--regions", "3"]).await?;
    dev.kill().await
}
