//! A copy of the data directories of the whole cluster at one instant. Each trial begins from the same copy, and ends
//! with all nodes killed.
//!
//! Restoring an old directory on one node only would break Raft, because that node would forget what it promised since.
//! Restoring all nodes to the same instant loses nothing, because nothing of what came later is left anywhere.

use crate::arena::Arena;
use crate::draws::Draws;
use anyhow::Result;
use conclave_checker::history::History;
use conclave_harness::{Cluster, NODES};
use std::fs;
use std::path::Path;
use tempfile::TempDir;
use tokio::time::sleep;

/// Calls that are answered between two steps of making an image.
const CALLS: usize = 80;

/// The state of a stopped cluster. What was acknowledged last is on two nodes only.
pub(super) struct Image {
    dir: TempDir,
    /// The node that will be damaged. It has everything that was acknowledged.
    pub(super) victim: u64,
    /// The node that lacks what was acknowledged last.
    pub(super) lagging: u64,
    /// The other node that has everything. It is down at first.
    pub(super) away: u64,
    /// The clients' calls and answers until then.
    pub(super) history: History,
}

impl Image {
    /// Lets clients work, at the end without one node. Then kills all nodes and copies their data.
    pub(super) async fn take(arena: &mut Arena, draws: &mut Draws) -> Result<Self> {
        let leader = arena.cluster.leader().await?;
        let lagging = draws.one(Cluster::others(leader));
        // One of the two nodes that have everything.
        let victim = draws.one(Cluster::others(lagging));
        let away = NODES
            .into_iter()
            .find(|id| *id != lagging && *id != victim)
            .unwrap_or(leader);
        arena.go();
        arena.work.settles(CALLS).await?;
        // Each start flushes the write-ahead log of the run before, and begins new files.
        for _ in 0..draws.one(0..=2) {
            arena.cluster.node(victim).kill()?;
            arena.bring_back(&[victim]).await?;
            arena.work.settles(CALLS).await?;
        }
        arena.cluster.node(lagging).freeze()?;
        sleep(draws.millis(200..=1_200)).await;
        // Half of the time, kill the nodes while clients work: then the last writes may be torn.
        let abrupt = draws.is(1, 2);
        if !abrupt {
            arena.rest().await;
        }
        for id in [victim, away, lagging] {
            arena.cluster.node(id).kill()?;
        }
        arena.rest().await;
        let image = Self {
            dir: TempDir::with_prefix("conclave-image-")?,
            victim,
            lagging,
            away,
            history: arena.work.recorder().history(),
        };
        for id in NODES {
            copy(&arena.cluster.layout().data_dir(id), &image.copy_of(id))?;
        }
        Ok(image)
    }

    /// Gives all nodes their data back. No node may be running.
    pub(super) fn restore(&self, cluster: &Cluster) -> Result<()> {
        for id in NODES {
            let data_dir = cluster.layout().data_dir(id);
            fs::remove_dir_all(&data_dir)?;
            copy(&self.copy_of(id), &data_dir)?;
        }
        Ok(())
    }

    fn copy_of(&self, id: u64) -> std::path::PathBuf {
        self.dir.path().join(format!("node{id}"))
    }
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
