//! What the people of two sites type and read, from the proposal of a pair to its end. `docs/guides/regions.md` has the switchover.

use anyhow::{Context as _, Result, ensure};
use conclave_harness::Dev;
use serde_json::Value;

const MAIN: &str = "conclave";
const OTHER: &str = "conclave --profile region1-admin";
/// The web port of the region's node.
const OTHER_WEB: &str = r#"$(sed -n '/^\[web\]/,/^listen/s/^listen = .\(.*\)./\1/p' "${CONCLAVE_CA%/*}/region1/node1.toml")"#;

async fn json(dev: &Dev, line: &str) -> Result<Value> {
    Ok(serde_json::from_str(
        &dev.run(&format!("{line} --output json")).await?,
    )?)
}

/// Waits until the status of a site has these words.
async fn shows(dev: &Dev, site: &str, words: &str) -> Result<()> {
    let wait = format!("until [[ $({site} region status) == *'{words}'* ]]; do sleep 0.1; done");
    dev.run(&wait).await.map(drop)
}

/// `name` is `alice`, or `region1-alice`.
fn custodian(name: &str, command: &str) -> String {
    let files = format!("\"${{CONCLAVE_CA%/*}}\"/{}", name.replace('-', "/"));
    format!("conclave --profile {name} {command} --share {files}.share --identity {files}.identity")
}

async fn fingerprint(dev: &Dev, site: &str) -> Result<String> {
    let status = json(dev, &format!("{site} region status")).await?;
    Ok(status["pair"]["fingerprint"]
        .as_str()
        .context("a proposal")?
        .to_owned())
}

#[tokio::test]
async fn custodians_approve_only_the_site_that_they_name_and_each_step_says_the_next() -> Result<()>
{
    let dev = Dev::start(&["--regions", "1"]).await?;
    let approve =
        |name, fingerprint: &str| custodian(name, &format!("region approve-pair {fingerprint}"));
    let wrong = "ab".repeat(16);
    dev.must_fail(&approve("alice", &wrong), "knows of no proposal")
        .await?;

    dev.run(&format!("{OTHER} access add 'allow zoe operator on *'"))
        .await?;
    let said = dev
        .run(&format!(
            "{OTHER} region pair --web {OTHER_WEB} --other-name main --timeout 60s"
        ))
        .await?;
    let (of_main, of_other) = (
        fingerprint(&dev, MAIN).await?,
        fingerprint(&dev, OTHER).await?,
    );
    ensure!(
        said.contains(&format!("approve-pair {of_other}"))
            && said.contains("allow zoe operator on *"),
        "{said}"
    );
    ensure!(!said.contains(&of_main), "{said}");
    dev.must_fail(&approve("alice", &of_main), "your own site")
        .await?;
    dev.must_fail(&approve("alice", &wrong), "another fingerprint")
        .await?;
    let said = dev
        .run(&format!("{} 2>&1", custodian("alice", "custody attend")))
        .await?;
    ensure!(
        said.contains("a pair with site region1 waits for approval"),
        "{said}"
    );

    let said = dev
        .run(&format!("{} 2>&1", approve("alice", &of_other)))
        .await?;
    ensure!(
        said.contains("allow zoe operator on *") && said.contains("must still decide: 1"),
        "{said}"
    );
    let said = dev.run(&approve("bob", &of_other)).await?;
    ensure!(
        said.contains("when those of the other site have, too"),
        "{said}"
    );
    for name in ["region1-alice", "region1-bob"] {
        dev.run(&approve(name, &of_main)).await?;
    }
    shows(&dev, MAIN, "This site, main, is home").await?;
    shows(&dev, OTHER, "This site, region1, is the standby").await?;
    dev.must_fail(&format!("{OTHER} region wait"), "run the command at home")
        .await?;

    let leave = format!("conclave region leave {wrong}");
    dev.must_fail(&leave, "region remove region1").await?;
    let said = dev.run("conclave region remove region1").await?;
    ensure!(
        said.contains("callers still count here") && said.contains("conclave region leave"),
        "{said}"
    );
    Ok(())
}

#[tokio::test]
async fn a_development_cluster_starts_again_after_a_switchover() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let data = dir.path().join("data").display().to_string();
    let options = ["--regions", "1", "--pair", "--data", &data];
    let dev = Dev::start(&options).await?;
    let moved = json(&dev, "conclave region switch-over region1").await?;
    ensure!(
        moved["is_home"] == false && moved["took_ms"].is_u64(),
        "{moved}"
    );
    dev.stop().await?;

    let dev = Dev::start(&options).await?;
    shows(&dev, MAIN, "Site region1 is home").await
}
