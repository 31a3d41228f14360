//! Loses real clusters, and brings them back with the commands of docs/operate/restore-by-hand.md (P6, P8).

use anyhow::{Context as _, Result, bail, ensure};
use conclave_client::v1::{self, KeyState, Protection};
use conclave_crypto::generate_identity;
use conclave_harness::{
    Cluster, NODES, Options, audit_log, free_address, refusal, requests, until,
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::Value;
use std::fs;
use tokio::process::Command;
use tokio::time::Instant;

/// The cluster's directory, and the option that names its verifier key.
async fn papers(cluster: &Cluster) -> Result<(String, String)> {
    let root = cluster
        .client("admin")?
        .audit_root(v1::AuditRootRequest::default())
        .await?;
    Ok((
        cluster.layout().dir().display().to_string(),
        format!("--verifier-key {}", root.verifier_key),
    ))
}

/// Creates a key, and returns a request to decrypt a message under it.
async fn message(cluster: &Cluster, key: &str) -> Result<v1::DecryptRequest> {
    cluster
        .client("admin")?
        .create_key(requests::create_key_with(key, Protection::Hsm))
        .await?;
    Ok(requests::decrypt(&cluster.encrypt(key, b"x").await?))
}

async fn must_refuse(cluster: &mut Cluster, line: &str, hints: &[&str]) -> Result<()> {
    let said = cluster
        .restore(line)
        .await
        .err()
        .context("the restore was not refused")?
        .to_string();
    ensure!(hints.iter().all(|it| said.contains(it)), "{said}");
    let left = fs::read_dir(cluster.layout().data_dir(cluster.members()[0]))
        .into_iter()
        .flatten()
        .count();
    ensure!(left == 0, "the refused restore has left files");
    Ok(())
}

async fn end_things(cluster: &Cluster) -> Result<()> {
    let admin = cluster.client("admin")?;
    for line in [
        "key deactivate demo/gone",
        "key destroy demo/gone --force",
        "key suspend demo/stays",
        "audit forget 3",
    ] {
        cluster.admin(line).await?;
    }
    admin
        .change_rules(requests::revoke("former", "demo", "user"))
        .await?;
    NODES
        .into_iter()
        .try_for_each(|id| cluster.set_clock(id, 31 * 86_400))?;
    let is_erased = |it: &v1::Key| {
        it.destruction
            .as_ref()
            .is_some_and(|it| it.erased_by_nodes.len() == 3)
    };
    until("the erasure", async || {
        admin
            .get_key(requests::get_key("demo/gone"))
            .await
            .ok()
            .filter(is_erased)
    })
    .await?;
    Ok(())
}

async fn restore_with_records(cluster: &mut Cluster, dir: &str, key: &str) -> Result<()> {
    let (file, checkpoint, records) = (
        format!("--file {dir}/old {key}"),
        format!("--checkpoint {dir}/checkpoint"),
        format!("--records {dir}/records"),
    );
    must_refuse(
        cluster,
        &file,
        &["no checkpoint was given", "--accept-loss"],
    )
    .await?;
    must_refuse(
        cluster,
        &format!("{file} {checkpoint}"),
        &["are missing", "2 keys and 3 rules come back"],
    )
    .await?;
    must_refuse(
        cluster,
        &format!("{file} {records} --accept-loss"),
        &["--trust-records"],
    )
    .await?;
    let id = cluster
        .restore(&format!("{file} {checkpoint} {records}"))
        .await?;
    cluster.unseal(id).await?;

    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_destroyed_stays_destroyed() -> Result<()> {
    let mut cluster = Cluster::prepare(Options::default())?;
    cluster.take_clocks().await?;
    cluster.boot_all().await?;
    cluster.found().await?;
    let ((dir, key), admin) = (papers(&cluster).await?, cluster.client("admin")?);
    let (gone, stays) = (
        message(&cluster, "demo/gone").await?,
        message(&cluster, "demo/stays").await?,
    );
    cluster.grant("former", "demo", "user").await?;
    cluster
        .admin(&format!("cluster backup --out {dir}/old"))
        .await?;
    cluster
        .admin(&format!("backup verify {dir}/old {key}"))
        .await?;

    end_things(&cluster).await?;
    fs::write(
        format!("{dir}/checkpoint"),
        cluster.admin("audit root").await?,
    )?;
    fs::write(
        format!("{dir}/records"),
        cluster
            .admin("audit list --local --start 0 --limit 9999 --output json")
            .await?,
    )?;
    let (old_log, drill) = (
        audit_log(&admin).await?,
        cluster.admin(&format!("cluster drill {dir}/old")).await?,
    );
    ensure!(drill.contains("DestroyKey demo/gone"), "{drill}");
    cluster.kill_all()?;

    restore_with_records(&mut cluster, &dir, &key).await?;
    let (admin, app) = (cluster.client("admin")?, cluster.client("app")?);
    ensure!(
        refusal(app.decrypt(gone).await)?
            .message
            .contains("DESTROYED")
    );
    ensure!(
        refusal(cluster.client("former")?.decrypt(stays.clone()).await)?.reason
            == "PERMISSION_DENIED"
    );
    ensure!(app.decrypt(stays).await?.plaintext.expose() == b"x");
    ensure!(
        admin
            .get_key(requests::get_key("demo/stays"))
            .await?
            .state()
            == KeyState::Suspended
    );
    ensure!(audit_log(&admin).await?.starts_with(&old_log));
    cluster
        .admin(&format!(
            "key certificate demo/gone --out {dir}/certificate"
        ))
        .await?;
    ensure!(
        cluster
            .admin(&format!("audit verify {dir}/certificate {key}"))
            .await?
            .contains("destroyed: demo/gone")
    );
    cluster.finish()
}

/// `CONCLAVE_KEYS=100000` measures a large restore.
#[tokio::test(flavor = "multi_thread")]
async fn new_machines_take_over_and_the_old_ones_stay_out() -> Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let ((dir, key), admin) = (papers(&cluster).await?, cluster.client("admin")?);
    let keys = std::env::var("CONCLAVE_KEYS").map_or(Ok(600), |it| it.parse())?;
    let create = async |it: u32| {
        admin
            .create_key(requests::create_key(&format!("demo/k{it}")))
            .await
            .map(drop)
    };
    stream::iter(0..keys)
        .map(create)
        .buffer_unordered(16)
        .try_collect::<()>()
        .await?;
    let (sealed, begun) = (message(&cluster, "demo/hard").await?, Instant::now());
    let line =
        format!("cluster backup --to {dir}/backups --keep 1 --checkpoint-out {dir}/checkpoint");
    eprintln!(
        "{}took {:.2?}\n{}",
        cluster.admin(&line).await?,
        begun.elapsed(),
        cluster.admin(&line).await?
    );
    cluster.kill_all()?;

    let line = format!("--file {dir}/backups {key} --checkpoint {dir}/checkpoint");
    let begun = Instant::now();
    let first = cluster.restore(&line).await?;
    cluster.unseal(first).await?;
    cluster.client("app")?.decrypt(sealed.clone()).await?;
    eprintln!(
        "from the restore to the first decrypt, with {keys} keys: {:.2?}",
        begun.elapsed()
    );

    // An old node comes back, and finds the new node where it expects one of its own.
    let layout = cluster.layout();
    layout.edit_config(1, layout.peer(2), layout.peer(first))?;
    let before = cluster.boot(1).await?;
    for name in ["second", "third"] {
        let id = cluster.add(&format!("add --learner --name {name}")).await?;
        cluster.unseal(id).await?;
    }
    cluster.admin("cluster promote second third").await?;
    eprintln!("to three voters: {:.2?}", begun.elapsed());
    cluster.node(first).kill()?;
    cluster.client("app")?.decrypt(sealed).await?;
    ensure!(cluster.status(1).await?.last_log_index == before.last_log_index);
    ensure!(audit_log(&cluster.client("admin")?).await?.len() > keys as usize);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_outlives_all_voters() -> Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let (dir, key) = papers(&cluster).await?;
    let learner = cluster.add("add --learner --name far").await?;
    let sealed = message(&cluster, "demo/late").await?;
    fs::write(
        format!("{dir}/checkpoint"),
        cluster.admin("audit root --output json").await?,
    )?;
    cluster.catches_up(learner).await?;
    for id in NODES {
        cluster.node(id).kill()?;
    }
    let read = cluster
        .cli("admin", &[learner])?
        .run(&["audit", "list", "--local"])
        .await?;
    ensure!(String::from_utf8(read.must_succeed()?.stdout)?.contains("demo/late"));

    let line = format!(
        "--survivor {} {key} --checkpoint {dir}/checkpoint",
        cluster.layout().data_dir(learner).display()
    );
    must_refuse(&mut cluster, &line, &["stop that one first"]).await?;
    cluster.node(learner).kill()?;
    let id = cluster.restore(&line).await?;
    cluster.unseal(id).await?;
    ensure!(
        cluster
            .client("app")?
            .decrypt(sealed)
            .await?
            .plaintext
            .expose()
            == b"x"
    );
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_keeps_the_later_records_in_s3() -> Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let ((dir, key), address, (identity, recipient)) = (
        papers(&cluster).await?,
        free_address()?,
        generate_identity(),
    );
    fs::write(format!("{dir}/identity"), identity.expose())?;
    let (_, port) = address.split_once(':').context("a port")?;
    let _store = Command::new("python3")
        .args(["tests/s3.py", port, &dir])
        .kill_on_drop(true)
        .spawn()?;
    let cli = cluster.cli("admin", &[1, 2, 3])?.with(&variables(&address));
    let with_s3 = async |line: String| cli.run(&line.split(' ').collect::<Vec<_>>()).await;
    let verify = async || {
        with_s3(format!(
            "backup verify s3://bucket/kms {key} --identity {dir}/identity --output json"
        ))
        .await
        .ok()
    };
    let has_later = async |count: u64| {
        let shown: Value = serde_json::from_slice(&verify().await?.stdout).ok()?;
        (shown["later_records"] == count).then_some(())
    };
    until("the store", async || {
        verify()
            .await
            .filter(|it| it.stderr.contains("no repository with a backup"))
    })
    .await?;

    let sealed = message(&cluster, "demo/one").await?;
    let work = async {
        until("the backup and its confirmation", async || {
            has_later(1).await
        })
        .await?;
        cluster.admin("key rotate demo/one").await?;
        until("the record", async || has_later(2).await).await
    };
    let schedule = format!(
        "cluster backup --to s3://bucket/kms --every 1d --records-every 1s --no-early-backups --recipient {recipient} --checkpoint-out {dir}/checkpoint"
    );
    tokio::select! {
        ended = with_s3(schedule.clone()) => bail!("{ended:?}"),
        done = work => done?,
    }

    // The schedule starts again, and its first backup never ends.
    fs::write(format!("{dir}/stall"), "")?;
    let work = async {
        until("the record of the backup", async || has_later(3).await).await?;
        cluster.admin("key label demo/one a=b").await?;
        until("a record during the backup", async || has_later(4).await).await
    };
    tokio::select! {
        ended = with_s3(schedule) => bail!("{ended:?}"),
        done = work => done?,
    }
    cluster.kill_all()?;

    restore_without_the_rotation(cluster, &dir, &key, sealed).await
}

async fn restore_without_the_rotation(
    mut cluster: Cluster,
    dir: &str,
    key: &str,
    sealed: v1::DecryptRequest,
) -> Result<()> {
    let line = format!("--file {dir}/bucket/kms {key} --checkpoint {dir}/checkpoint");
    must_refuse(&mut cluster, &line, &["add --identity"]).await?;
    let line = format!("{line} --identity {dir}/identity");
    must_refuse(&mut cluster, &line, &["LOST", "RotateKey demo/one v2"]).await?;
    let id = cluster.restore(&format!("{line} --accept-loss")).await?;
    cluster.unseal(id).await?;
    cluster.client("app")?.decrypt(sealed).await?;
    cluster.admin("key rotate demo/one").await?;
    ensure!(
        cluster
            .client("app")?
            .encrypt(requests::encrypt("demo/one", b"x"))
            .await?
            .version
            == 3
    );
    cluster.finish()
}

fn variables(address: &str) -> [(&'static str, String); 4] {
    [
        ("AWS_ENDPOINT", &*format!("http://{address}")),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", "a"),
        ("AWS_SECRET_ACCESS_KEY", "b"),
    ]
    .map(|(name, it)| (name, it.to_owned()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_loses_records_costs_no_evidence() -> Result<()> {
    let mut cluster = Cluster::start(Options::default()).await?;
    let (dir, key) = papers(&cluster).await?;
    cluster
        .admin(&format!("cluster backup --out {dir}/old"))
        .await?;
    let line =
        format!("cluster backup --to {dir}/backups --keep 1 --checkpoint-out {dir}/checkpoint");
    cluster.admin(&line).await?;
    let checkpoint = fs::read(format!("{dir}/checkpoint"))?;

    let id = cluster
        .restore(&format!("--file {dir}/old {key} --accept-loss"))
        .await?;
    cluster.unseal(id).await?;
    let said = cluster.run("admin", &line).await?;
    said.must_fail(1, "does not begin with")?;
    ensure!(fs::read(format!("{dir}/checkpoint"))? == checkpoint);
    // The old backup with the record of its confirmation, the new one, and the marker.
    ensure!(fs::read_dir(format!("{dir}/backups"))?.count() == 4);
    cluster.finish()
}
