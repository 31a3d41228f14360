//! The command line speaks to issuers: it fetches keys, and gets tokens from a browser and from GitHub Actions.

use crate::access::add;
use crate::access::logins::World;
use anyhow::{Result, ensure};
use conclave_harness::{free_address, python_with, until};
use tokio::process::Command;

/// `provider.py` signs with RSA and with ECDSA, by another library than ours.
#[tokio::test(flavor = "multi_thread")]
#[expect(clippy::too_many_lines, reason = "one provider, step by step")]
async fn a_person_and_a_workflow_log_in() -> Result<()> {
    let world = World::start().await?;
    let (layout, address) = (world.cluster.layout(), free_address()?);
    let (url, id, pki) = (
        format!("https://{address}"),
        hex::encode(layout.cluster_id()),
        layout.dir().join("pki"),
    );
    let mut provider = Command::new(python_with("cryptography")?);
    provider
        .args(["tests/access/provider.py", &address])
        .args([pki.join("node1.pem"), pki.join("node1.key")]);
    let _provider = provider.kill_on_drop(true).spawn()?;
    let binding = |name, subject| format!("bind {name} to {url} when sub = {subject}");
    let lines = [
        format!("issuer {url}"),
        format!("issuer {url} for cli"),
        binding("ann", "00u1"),
        binding("deploy", "repo:acme/pay"),
    ];
    add(&world.admin, &lines.each_ref().map(String::as_str)).await?;

    let trust = ("SSL_CERT_FILE", layout.pki().ca().display().to_string());
    let timer = world
        .cluster
        .cli("timer", &[1])?
        .with(std::slice::from_ref(&trust));
    let refresh = async || {
        timer
            .run(&["access", "issuer", "refresh", &url])
            .await
            .ok()?
            .must_succeed()
            .ok()
    };
    until("the provider's keys", refresh).await?;
    let untrusting = world
        .cluster
        .run("timer", &format!("access issuer refresh {url}"))
        .await?;
    untrusting.must_fail(1, "SSL_CERT_FILE")?;

    let cli = world.cluster.cli("admin", &[1, 2, 3])?.with(&[
        trust,
        ("CONCLAVE_CERT", String::new()),
        ("CONCLAVE_CERT_KEY", String::new()),
        ("CONCLAVE_WEB", layout.web(2).to_owned()),
        (
            "ACTIONS_ID_TOKEN_REQUEST_URL",
            format!("{url}/actions?api-version=2.0"),
        ),
        ("ACTIONS_ID_TOKEN_REQUEST_TOKEN", "job".to_owned()),
    ]);
    for (line, who, said) in [
        (
            format!("login --issuer {url} --client-id cli"),
            "ann",
            "enter the code WDJB-MJHT",
        ),
        (format!("login --github {id}"), "deploy", ""),
    ] {
        let ran = cli
            .run(&line.split(' ').collect::<Vec<_>>())
            .await?
            .must_succeed()?;
        ensure!(ran.stderr.contains(said), "{}", ran.stderr);
        ensure!(
            cli.run(&["access", "whoami"])
                .await?
                .must_succeed()?
                .stdout
                .starts_with(who.as_bytes())
        );
    }
    let refused = cli
        .run(&["login", "--issuer", &url, "--client-id", "unknown"])
        .await?;
    ensure!(refused.stderr.contains("invalid_client"), "{refused:?}");
    let precious = layout.principal("admin")?.key.display().to_string();
    ensure!(
        cli.run(&["login", "--github", &id, "--out", &precious])
            .await?
            .stderr
            .contains("not overwritten")
    );
    world.cluster.finish()
}
