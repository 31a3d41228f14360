//! An archive with witnesses. The operator of the cluster forks its log with a copy of the disk (P5).

use anyhow::{Context as _, Result, ensure};
use conclave_harness::{Dev, binary, free_address, spawn_until, until};
use conclave_tls::{HttpAnswer, serve_http};
use serde_json::Value;
use std::future::ready;
use std::path::Path;
use tokio::net::TcpListener;
use tokio::process::{Child, Command};

/// The process, the option for `archive`, and the option for `verify`.
async fn witness(dir: &Path, name: &str, log: &str) -> Result<(Child, String, String)> {
    let mut command = Command::new(binary("conclave")?);
    command.args([
        "audit",
        "witness",
        "--output",
        "json",
        "--listen",
        "127.0.0.1:0",
        "--name",
        name,
        "--log",
        log,
        "--dir",
    ]);
    let (process, printed) = spawn_until(command.arg(dir.join(name)), "{").await?;
    let printed: Value = serde_json::from_str(&printed)?;
    Ok((
        process,
        format!("--witness {}@{}", printed["key"], printed["url"]),
        format!("--witness-key {}", printed["key"]),
    ))
}

#[tokio::test]
async fn witnesses_sign_only_one_of_two_histories() -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let dir = temporary.path().display();
    Dev::start(&["--data", &format!("{dir}/true")])
        .await?
        .stop()
        .await?;
    ensure!(
        Command::new("cp")
            .args(["-a", &format!("{dir}/true"), &format!("{dir}/false")])
            .status()
            .await?
            .success()
    );

    let dev = Dev::start(&["--data", &format!("{dir}/true")]).await?;
    let key = dev.verifier_key().await?;
    let (_first, ask_a, trust_a) = witness(temporary.path(), "a", &key).await?;
    let (mut second, ask_b, trust_b) = witness(temporary.path(), "b", &key).await?;
    let archive =
        |place: &str| format!("conclave audit archive --to {dir}/{place} {ask_a} {ask_b}");
    let verify = |place: &str, count: u8| {
        format!(
            "conclave audit verify {dir}/{place} --verifier-key {key} {trust_a} {trust_b} --witnesses {count}"
        )
    };
    for count in [10, 300] {
        dev.encrypt(count).await?;
        dev.run(&archive("archive")).await?;
    }
    dev.run(&format!("conclave audit archive --to {dir}/archive"))
        .await?;
    let said = dev.run(&verify("archive", 2)).await?;
    ensure!(
        said.contains("witness:   a, ") && said.contains("witness:   b, "),
        "{said}"
    );
    dev.run(&format!("conclave audit prove 3 300 --archive {dir}/archive --verifier-key {key} --out {dir}/proof; {}", verify("proof", 2))).await?;
    dev.must_fail(
        &format!(
            "conclave audit prove 3 --out {dir}/live; {}",
            verify("live", 1)
        ),
        "0 of your witnesses",
    )
    .await?;
    dev.must_fail(&format!("conclave audit verify {dir}/proof --verifier-key {key} {trust_a} {trust_a} --witnesses 2"), "only 1 different").await?;
    dev.run(&format!("conclave audit export --cursor {dir}/cursor"))
        .await?;
    dev.stop().await?;

    show_the_fork(&dir.to_string(), &archive, &verify).await?;

    let dev = Dev::start(&["--data", &format!("{dir}/true")]).await?;
    dev.run(&format!(
        "cp {dir}/archive/checkpoint old; {}",
        archive("archive")
    ))
    .await?;
    second.kill().await?;
    dev.must_fail(&archive("archive"), "did not sign").await?;
    dev.run(&(verify("archive", 2) + " --checkpoint old"))
        .await?;
    dev.encrypt(1).await?;
    dev.must_fail(&archive("archive"), "did not sign").await?;
    dev.run(&verify("archive", 1)).await?;
    dev.must_fail(&verify("archive", 2), "1 of your witnesses")
        .await
}

/// `archive` and `verify` make commands for a place, the second one with a number of witnesses.
async fn show_the_fork(
    dir: &str,
    archive: &dyn Fn(&str) -> String,
    verify: &dyn Fn(&str, u8) -> String,
) -> Result<()> {
    let fork = Dev::start(&["--data", &format!("{dir}/false")]).await?;
    fork.must_fail(&archive("forged"), "it has seen").await?;
    fork.encrypt(400).await?;
    fork.must_fail(&archive("archive"), "does not begin with the")
        .await?;
    fork.must_fail(&archive("forged"), "another log of this cluster")
        .await?;
    fork.must_fail(
        &format!("conclave audit export --cursor {dir}/cursor"),
        "as it was exported",
    )
    .await?;
    // Without witnesses, the forged archive looks good.
    fork.run(&verify("forged", 0)).await?;
    fork.must_fail(&verify("forged", 1), "0 of your witnesses")
        .await?;
    let both = format!(
        "{} --checkpoint {dir}/archive/checkpoint",
        verify("forged", 0)
    );
    fork.must_fail(&both, "has signed two histories").await?;
    fork.stop().await.map(drop)
}

#[tokio::test]
async fn an_archive_grows_in_s3() -> Result<()> {
    let (dev, address) = (Dev::start(&[]).await?, free_address()?);
    let (_, port) = address.split_once(':').context("a port")?;
    let _store = Command::new("python3")
        .args(["tests/s3.py", port])
        .arg(dev.work.path())
        .kill_on_drop(true)
        .spawn()?;
    let s3 = format!(
        "export AWS_ENDPOINT=http://{address} AWS_ALLOW_HTTP=true AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b;"
    );
    let archive = format!("{s3} conclave audit archive --to s3://bucket/kms");
    until("the store", async || dev.run(&archive).await.ok()).await?;
    dev.encrypt(600).await?;
    dev.run(&archive).await?;
    let key = dev.verifier_key().await?;
    dev.run(&format!("{s3} for it in s3://bucket/kms bucket/kms; do conclave audit verify $it --verifier-key {key}; done")).await?;
    ensure!(
        dev.run("find bucket -type f -path '*.p/*'")
            .await?
            .lines()
            .count()
            == 3
    );
    // The address of the caller is personal data.
    dev.run("grep -q demo/first bucket/kms/tile/entries/001; ! grep -q 127.0.0.1 bucket/kms/tile/entries/001").await.map(drop)
}

#[tokio::test]
async fn a_hostile_witness_does_not_spoil_the_signatures_of_others() -> Result<()> {
    let dev = Dev::start(&[]).await?;
    let key = dev.verifier_key().await?;
    let (_honest, ask, trust) = witness(dev.work.path(), "a", &key).await?;
    let (_, _, hostile) = witness(dev.work.path(), "b", &key).await?;
    let line = dev
        .run(&format!(
            "conclave audit archive --to it {ask} >&2; tail -n 1 it/checkpoint"
        ))
        .await?;
    // The honest witness's signature of an earlier checkpoint.
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let hostile = format!(
        "{}@http://{}",
        hostile.replace("--witness-key", "--witness"),
        listener.local_addr()?
    );
    let _server = tokio::spawn(serve_http(listener, move |_| {
        ready(HttpAnswer::line(200, line.trim_end()))
    }));
    dev.encrypt(1).await?;
    dev.must_fail(
        &format!("conclave audit archive --to it {ask} {hostile}"),
        "no valid signature",
    )
    .await?;
    dev.run(&format!(
        "conclave audit verify it --verifier-key {key} {trust}"
    ))
    .await
    .map(drop)
}
