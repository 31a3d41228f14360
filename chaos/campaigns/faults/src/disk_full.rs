//! Trials in which one node's disk is full. The node must say so and stay out until there is room, while the others
//! serve.

use super::arena::Arena;
use super::draws::Draws;
use super::report::Report;
use super::settings::{Kind, Settings};
use super::trials::trials;
use anyhow::{Context as _, Result, ensure};
use conclave_client::v1::{NodeStatus, RaftRole};
use conclave_harness::{Cluster, MemoryDisk, NODES, Options, can_mount, until};
use tokio::time::sleep;

const DISK_BYTES: u64 = 64 << 20;
/// For disks that must not become full.
const LARGE_DISK_BYTES: u64 = 2 << 30;
/// Calls that must be answered while the node is out.
const SERVED: usize = 20;
const FILLER: &str = "demo/filler";

pub(super) async fn run(settings: Settings) -> Result<Report> {
    if !can_mount("full disks") {
        let why = "this process may not mount file systems";
        return Ok(Report::skipped(Kind::DiskFull, settings.seed, why));
    }
    let mut cluster = Cluster::prepare(Options::default())?;
    let mut disks = Vec::new();
    for id in NODES {
        disks.push(MemoryDisk::mount(
            &cluster.layout().data_dir(id),
            LARGE_DISK_BYTES,
        )?);
    }
    cluster.boot_all().await?;
    cluster.found().await?;
    cluster.create_key(FILLER).await?;
    let arena = Arena::with(cluster, settings.seed).await?;
    let disks = &mut disks;
    let trial = async |arena: &mut Arena, draws: &mut Draws, report: &mut Report| {
        one(arena, disks, draws, report).await
    };
    trials(Kind::DiskFull, settings, arena, trial).await
}

async fn one(
    arena: &mut Arena,
    disks: &mut [MemoryDisk],
    draws: &mut Draws,
    report: &mut Report,
) -> Result<Vec<String>> {
    let leader = arena.cluster.leader().await?;
    let victim = if draws.is(1, 2) {
        leader
    } else {
        draws.one(NODES)
    };
    report.count(if victim == leader {
        "leader's disk full"
    } else {
        "follower's disk full"
    });
    let place = usize::try_from(victim - 1)?;
    let disk = disks.get_mut(place).context("a disk for each node")?;
    arena.go();
    sleep(draws.millis(100..=1_000)).await;
    disk.resize(used_bytes(&arena.cluster, victim)? + DISK_BYTES)?;
    disk.fill()?;
    let fault = arena.cluster.use_up_disk(victim, FILLER).await;
    let served = match fault {
        Ok(()) => out_of_the_cluster(arena, victim).await,
        Err(error) => Err(error),
    };
    disk.make_room().await?;
    disk.resize(LARGE_DISK_BYTES)?;
    served?;
    let is_well = |it: &NodeStatus| it.storage_fault.is_empty();
    arena.cluster.until(victim, "is back", is_well).await?;
    arena.rest().await;
    arena.cluster.catches_up(victim).await?;
    // The node did not restart, so it needs no custodians. If its keys were gone, that would be wrong.
    arena.bring_back(&[]).await?;
    Ok(Vec::new())
}

fn used_bytes(cluster: &Cluster, id: u64) -> Result<u64> {
    let stat = rustix::fs::statvfs(cluster.layout().data_dir(id))?;
    Ok((stat.f_blocks - stat.f_bfree) * stat.f_frsize)
}

/// The node must say what is wrong and take no part. The others must have a leader and serve.
async fn out_of_the_cluster(arena: &mut Arena, node: u64) -> Result<()> {
    let status = arena.cluster.status(node).await?;
    ensure!(
        status.role() == RaftRole::Stopped,
        "node {node} has no room and is {:?}",
        status.role()
    );
    until("another leader", async || {
        arena
            .cluster
            .leader()
            .await
            .ok()
            .filter(|leader| *leader != node)
    })
    .await?;
    arena.work.settles(SERVED).await?;
    let status = arena.cluster.status(node).await?;
    ensure!(
        status.role() != RaftRole::Leader,
        "node {node} leads without room"
    );
    Ok(())
}
