//! Real nodes drop the audit records that the archive has, and go on without them (P5, P8).

use anyhow::{Context as _, Result, ensure};
use conclave_client::v1;
use conclave_harness::{Cluster, NODES, Options, binary, refusal, requests, until};
use std::fs;
use std::process::Command;
use std::time::Duration;

const SEGMENT: u64 = 1 << 16;
const KEY: &str = "demo/old";

fn has_segment(cluster: &Cluster, id: u64, number: u64) -> bool {
    let name = format!("state/segments/{number:010}");
    cluster.layout().data_dir(id).join(name).exists()
}

async fn has_dropped(cluster: &Cluster, number: u64) -> Result<()> {
    let request = v1::ListAuditRequest {
        start: number * SEGMENT,
        ..Default::default()
    };
    for id in NODES {
        let client = cluster.client_at("admin", id)?;
        until("the drop", async || {
            let first = client
                .list_audit(request.clone())
                .await
                .ok()?
                .entries
                .pop()?;
            (first.expired && !has_segment(cluster, id, number)).then_some(())
        })
        .await?;
    }
    Ok(())
}

async fn reads_through(cluster: &Cluster, dir: &str, key: &str) -> Result<()> {
    let said = cluster.admin("audit list --start 65530 --limit 10").await?;
    ensure!(
        said.matches("personal data (expired)").count() == 10,
        "{said}"
    );
    ensure!(
        cluster
            .admin(&format!("key history {KEY} --output json"))
            .await?
            .contains("CreateKey")
    );
    drop(fs::remove_file(format!("{dir}/proof")));
    cluster
        .admin(&format!("audit prove 0 70000 131100 --out {dir}/proof"))
        .await?;
    cluster
        .admin(&format!("audit verify {dir}/proof {key}"))
        .await
        .map(drop)
}

/// The archive begins with two changed files in segment 1. Returns the last entry of the Raft log before they are mended.
async fn drops_only_good_segments(cluster: &Cluster, dir: &str) -> Result<u64> {
    cluster
        .admin(&format!("audit archive --to {dir}/draft"))
        .await?;
    let flip = |path: String| {
        let mut bytes = fs::read(&path)?;
        *bytes.last_mut().context("a byte")? ^= 1;
        anyhow::Ok(fs::write(path, bytes)?)
    };
    let files = [("entries/304", 304 << 8), ("0/400", 400 << 8)];
    files
        .iter()
        .try_for_each(|(name, _)| flip(format!("{dir}/draft/tile/{name}")))?;
    fs::rename(format!("{dir}/draft"), format!("{dir}/archive"))?;
    has_dropped(cluster, 0).await?;
    let before = cluster.catches_up(1).await?.applied_index;
    for (name, record) in files {
        let has_warned = async || {
            cluster
                .nodes()
                .all(|it| it.log().contains(&format!("at record {record}")))
                .then_some(())
        };
        until("the warnings", has_warned).await?;
        ensure!(NODES.into_iter().all(|id| has_segment(cluster, id, 1)));
        flip(format!("{dir}/archive/tile/{name}"))?;
    }
    has_dropped(cluster, 1).await.map(|()| before)
}

/// Without its archive, a cluster serves, takes backups, and takes new members.
async fn goes_on_without_archive(cluster: &mut Cluster, dir: &str) -> Result<()> {
    fs::rename(format!("{dir}/archive"), format!("{dir}/away"))?;
    let request = v1::ListAuditRequest {
        start: 1_000,
        ..Default::default()
    };
    let refused = refusal(cluster.client_at("admin", 1)?.list_audit(request).await)?;
    ensure!(
        refused.reason == "ARCHIVE_FAILED" && !refused.message.contains(dir),
        "{}",
        refused.message
    );
    let said = cluster
        .admin(&format!("cluster backup --to {dir}/backups"))
        .await?;
    // The backup, the record of its confirmation, and the marker. No segment.
    let files = fs::read_dir(format!("{dir}/backups"))?.flatten();
    let is_personal_data = |file: &fs::DirEntry| file.path().extension() == Some("part".as_ref());
    let names = files.filter(|file| !is_personal_data(file)).count();
    ensure!(
        said.contains("archived:      131072") && names == 3,
        "{said}"
    );
    let new = cluster.add("add --learner --name late").await?;
    cluster.unseal(new).await?;
    cluster.encrypt_at(new, KEY, b"x").await?;
    Ok(fs::rename(format!("{dir}/away"), format!("{dir}/archive"))?)
}

/// The newer backup lacks the archived segments, and the archive lacks the last records of this backup.
fn the_archive_joins_two_backups(dir: &str, key: &str) -> Result<()> {
    let line = format!(
        "drill {key} --file {dir}/early-backups --records {dir}/backups --archive {dir}/archive"
    );
    let ran = Command::new(binary("conclaved")?)
        .args(line.split(' '))
        .output()?;
    let said = String::from_utf8([ran.stdout, ran.stderr].concat())?;
    ensure!(
        ran.status.success() && !said.contains("are missing"),
        "{said}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_drop_what_the_archive_has_and_a_restore_needs_none_of_it() -> Result<()> {
    let options = Options {
        has_archive: true,
        ..Options::default()
    };
    let mut cluster = Cluster::start(options).await?;
    let (dir, admin) = (
        cluster.layout().dir().display().to_string(),
        cluster.client("admin")?,
    );
    let root = admin.audit_root(v1::AuditRootRequest::default()).await?;
    let key = format!("--verifier-key {}", root.verifier_key);
    admin.create_key(requests::create_key(KEY)).await?;
    fs::write(format!("{dir}/early"), cluster.admin("audit root").await?)?;
    cluster
        .admin(&format!("cluster backup --to {dir}/early-backups"))
        .await?;
    cluster.fill(KEY, 2 * SEGMENT + 300).await?;
    // Afterwards the leaves are in segments, and a new node needs the snapshot.
    cluster.purge_logs(Duration::from_secs(20)).await?;
    ensure!(NODES.into_iter().all(|id| has_segment(&cluster, id, 0)));

    let (archive, before) = (
        format!("audit archive --to {dir}/archive"),
        drops_only_good_segments(&cluster, &dir).await?,
    );
    reads_through(&cluster, &dir, &key).await?;

    for id in NODES {
        let is_new = |it: &v1::NodeStatus| it.snapshot_index > before;
        cluster.until(id, "has a new snapshot", is_new).await?;
    }
    goes_on_without_archive(&mut cluster, &dir).await?;
    the_archive_joins_two_backups(&dir, &key)?;

    // Only the archive has the record of this suspension.
    cluster.admin(&format!("key suspend {KEY}")).await?;
    cluster.admin(&archive).await?;
    cluster.kill_all()?;
    let line = format!("--file {dir}/backups {key} --checkpoint {dir}/archive/checkpoint");
    let old = format!("{line} --checkpoint {dir}/early --accept-loss");
    for (line, why) in [(&line, "are missing"), (&old, "cannot be compared")] {
        let refused = cluster.restore(line).await.err().context("a refusal")?;
        ensure!(refused.to_string().contains(why), "{refused}");
    }
    let id = cluster
        .restore(&format!("{line} --archive {dir}/archive"))
        .await?;
    cluster.unseal(id).await?;
    ensure!(
        cluster
            .admin(&format!("key get {KEY}"))
            .await?
            .contains("SUSPENDED")
    );
    reads_through(&cluster, &dir, &key).await?;
    cluster.admin(&archive).await?;
    cluster
        .admin(&format!("audit verify {dir}/archive {key}"))
        .await?;
    cluster.finish()
}
