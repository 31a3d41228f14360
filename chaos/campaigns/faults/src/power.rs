//! Trials in which all nodes lose their power at once. Each has ext4 on a loop device, and loses all writes that it has not synced.

use super::arena::Arena;
use super::draws::Draws;
use super::report::Report;
use super::settings::{Kind, Settings};
use super::trials::trials;
use anyhow::Result;
use conclave_harness::{Cluster, LoopDisk, NODES, Options};
use tokio::time::sleep;

const LOST: &str = "disks that have lost an unsynced write";
/// The images are sparse.
const DISK_MIB: u64 = 2_048;

pub(super) async fn run(settings: Settings) -> Result<Report> {
    let mut cluster = Cluster::prepare(Options {
        snapshot: settings.snapshots_every(400),
        ..Options::default()
    })?;
    let disks = NODES.map(|id| LoopDisk::mount(&cluster.layout().data_dir(id), DISK_MIB));
    let disks = match disks.collect::<Result<Vec<_>>>() {
        Ok(disks) => disks,
        Err(error) => {
            cluster.finish()?;
            let why = format!("there are no loop devices here ({error})");
            return Ok(Report::skipped(Kind::Power, settings.seed, why));
        }
    };
    cluster.boot_all().await?;
    cluster.found().await?;
    let mut arena = Arena::with(cluster, settings.seed).await?;
    arena.disks = disks;
    let mut report = trials(Kind::Power, settings, arena, one).await?;
    if report.times(LOST) == 0 {
        report.blame_all("no unsynced write was lost, so these trials prove nothing");
    }
    Ok(report)
}

async fn one(arena: &mut Arena, draws: &mut Draws, report: &mut Report) -> Result<Vec<String>> {
    arena.go();
    sleep(draws.millis(50..=1_200)).await;
    cut(arena, report)?;
    if draws.is(1, 4) {
        // This can destroy a token of SoftHSM, which is not under test here.
        let tokens = NODES.map(|id| arena.cluster.layout().token(id).description());
        let tokens = tokens.collect::<Result<Vec<_>>>()?;
        for id in NODES {
            arena.cluster.node(id).spawn()?;
        }
        sleep(draws.millis(0..=600)).await;
        cut(arena, report)?;
        tokens
            .into_iter()
            .try_for_each(|(path, it)| std::fs::write(path, it))?;
        report.count("power lost again during the recovery");
    }
    arena.bring_back(&NODES.collect::<Vec<_>>()).await?;
    sleep(draws.millis(0..=150)).await;
    Ok(Vec::new())
}

fn cut(arena: &mut Arena, report: &mut Report) -> Result<()> {
    // A kill waits for the end of its process, and meanwhile the others would go on.
    arena
        .cluster
        .nodes()
        .try_for_each(conclave_harness::Node::freeze)?;
    arena.cluster.kill_all()?;
    report.count("power losses");
    for disk in &arena.disks {
        report.count_many(LOST, disk.lose_power()?.into());
    }
    Ok(())
}
