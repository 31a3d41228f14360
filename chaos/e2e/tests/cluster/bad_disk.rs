//! Tests with a disk under the leader that is full, or becomes read-only.

use anyhow::{Result, ensure};
use conclave_client::v1::{self, RaftRole};
use conclave_harness::{
    Cluster, History, LoopDisk, MemoryDisk, NODES, Options, can_mount, requests, run_alone, until,
};
use std::process::Command;
use std::time::Duration;
use tokio::time::Instant;

const DISK_MIB: u64 = 64;
const LAST_ROOM_MIB: u64 = 96;
/// How long the others may take until they serve.
const OUTAGE_MAX: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_takes_its_node_out_until_there_is_room() -> Result<()> {
    run_alone();
    if !can_mount("a full disk") {
        return Ok(());
    }
    let mut cluster = Cluster::prepare(Options::default())?;
    let mut disks = Vec::new();
    for id in NODES {
        disks.push(MemoryDisk::mount(
            &cluster.layout().data_dir(id),
            DISK_MIB << 20,
        )?);
    }
    cluster.boot_all().await?;
    cluster.found().await?;
    cluster.create_key("demo/work").await?;

    let leader = cluster.leader().await?;
    for disk in &disks {
        disk.resize((8 * DISK_MIB) << 20)?;
    }
    let disk = &mut disks[usize::try_from(leader - 1)?];
    disk.resize(DISK_MIB << 20)?;
    let history = History::begin(&cluster, "demo/work", "full")?;
    history.reaches(20).await?;
    disk.fill()?;
    cluster.use_up_disk(leader, "demo/work").await?;
    out_of_the_cluster(&cluster, &history, leader).await?;
    disk.make_room().await?;
    let is_well = |it: &v1::NodeStatus| it.storage_fault.is_empty();
    cluster.until(leader, "takes part again", is_well).await?;
    let done = history.end().await?;
    cluster.catches_up(leader).await?;
    done.must_hold(&cluster).await?;
    // The node was not restarted, so it needs no custodians.
    let (_, plaintext, ciphertext) = done.messages.last().expect("some were encrypted");
    cluster.must_open_at(leader, ciphertext, plaintext).await?;
    drop(disks);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_tenant_cannot_fill_the_disks_of_all() -> Result<()> {
    run_alone();
    if !can_mount("a tenant who fills the disks") {
        return Ok(());
    }
    let mut cluster = Cluster::prepare(Options::default())?;
    let disks =
        NODES.map(|id| MemoryDisk::mount(&cluster.layout().data_dir(id), (16 * DISK_MIB) << 20));
    let mut disks = disks.collect::<Result<Vec<_>>>()?;
    cluster.boot_all().await?;
    cluster.found().await?;
    cluster.create_key("demo/work").await?;
    cluster.create_key("eve/work").await?;
    cluster.grant("eve", "eve", "admin").await?;
    // As if the tenant had taken the rest already.
    for disk in &disks {
        disk.leave(LAST_ROOM_MIB << 20)?;
    }

    let fill = async |id| {
        let eve = cluster
            .client_at("eve", id)?
            .with_deadline(Duration::from_secs(2));
        for number in 0_u32.. {
            let set = (0..31)
                .map(|name| (format!("{name:02}"), format!("{number:0254}")))
                .collect();
            let request = v1::UpdateKeyLabelsRequest {
                name: "eve/work".to_owned(),
                set,
                ..Default::default()
            };
            match eve.update_key_labels(request).await {
                Err(error) if error.to_string().contains("keyring eve has used its share") => break,
                Ok(_) | Err(_) => ensure!(
                    cluster.status(id).await?.storage_fault.is_empty(),
                    "node {id} is out of room"
                ),
            }
        }
        Ok(())
    };
    futures::future::try_join_all(NODES.map(fill)).await?;
    for id in NODES {
        cluster.encrypt_at(id, "demo/work", b"x").await?;
    }
    let admin = cluster.client("admin")?;
    admin.suspend_key(requests::transition("eve/work")).await?;

    for disk in &mut disks {
        disk.make_room().await?;
    }
    cluster
        .client("eve")?
        .resume_key(requests::transition("eve/work"))
        .await?;
    drop(disks);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_goes_read_only_takes_its_node_out() -> Result<()> {
    run_alone();
    if !can_mount("a read-only disk") {
        return Ok(());
    }
    let mut cluster = Cluster::prepare(Options::default())?;
    let mut disks = Vec::new();
    for id in NODES {
        match LoopDisk::mount(&cluster.layout().data_dir(id), DISK_MIB * 2) {
            Ok(disk) => disks.push(disk),
            Err(error) => {
                eprintln!("SKIPPED: a read-only disk: there are no loop devices here ({error})");
                return cluster.finish();
            }
        }
    }
    cluster.boot_all().await?;
    cluster.found().await?;
    cluster.create_key("demo/work").await?;

    let leader = cluster.leader().await?;
    let history = History::begin(&cluster, "demo/work", "read-only")?;
    history.reaches(20).await?;
    let place = usize::try_from(leader - 1)?;
    disks[place].fail()?;
    out_of_the_cluster(&cluster, &history, leader).await?;
    let done = history.end().await?;
    done.must_hold(&cluster).await?;

    // The disk is repaired, and the node comes back with what it had.
    cluster.node(leader).terminate().await?;
    drop(disks.remove(place));
    let path = cluster.layout().data_dir(leader);
    let repair = Command::new("e2fsck")
        .arg("-fy")
        .arg(path.with_extension("image"))
        .output()?;
    ensure!(
        repair.status.code().is_some_and(|code| code < 4),
        "{repair:?}"
    );
    disks.push(LoopDisk::mount(&path, DISK_MIB * 2)?);
    cluster.rejoin(leader).await?;
    done.must_hold(&cluster).await?;
    drop(disks);
    cluster.finish()
}

/// The node must say what is wrong, and must neither lead nor try to. The others must serve.
async fn out_of_the_cluster(cluster: &Cluster, history: &History, node: u64) -> Result<()> {
    let has_failed = |it: &v1::NodeStatus| !it.storage_fault.is_empty();
    let fault = cluster.until(node, "reports a fault", has_failed).await?;
    ensure!(
        fault.role() == RaftRole::Stopped,
        "node {node} is {:?}",
        fault.role()
    );
    let leader = until("another leader", async || {
        cluster.leader().await.ok().filter(|leader| *leader != node)
    })
    .await?;
    let term = cluster.status(leader).await?.term;
    // The node must not disturb the others during several election timeouts.
    let end = Instant::now() + Duration::from_secs(3);
    while Instant::now() < end {
        let served = history.successes();
        history.reaches(served + 5).await?;
        let status = cluster.status(leader).await?;
        ensure!(
            status.term == term,
            "there was an election in term {}",
            status.term
        );
        ensure!(cluster.status(node).await?.role() != RaftRole::Leader);
    }
    let pause = history.longest_pause();
    eprintln!(
        "nobody served for {} ms; {}",
        pause.as_millis(),
        fault.storage_fault
    );
    ensure!(
        pause < OUTAGE_MAX,
        "nobody served for {} ms",
        pause.as_millis()
    );
    Ok(())
}
