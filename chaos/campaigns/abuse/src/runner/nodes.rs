//! Measures the most memory that any node takes during a siege.

use anyhow::{Context as _, Result};
use conclave_harness::{Cluster, NODES};
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::sleep;

const LOOK_PACE: Duration = Duration::from_millis(200);

pub(super) struct Watch {
    is_over: Arc<AtomicBool>,
    looking: JoinHandle<u64>,
}

impl Watch {
    pub(super) fn begin(cluster: &mut Cluster) -> Result<Self> {
        let pids = NODES.map(|id| cluster.node(id).pid());
        let pids = pids.collect::<Result<Vec<u32>>>()?;
        let is_over = Arc::new(AtomicBool::new(false));
        let looking = tokio::spawn(look(pids, is_over.clone()));
        Ok(Self { is_over, looking })
    }

    /// In MiB.
    pub(super) async fn end(self) -> Result<u64> {
        self.is_over.store(true, Ordering::Relaxed);
        self.looking.await.context("the watch panicked")
    }
}

async fn look(pids: Vec<u32>, is_over: Arc<AtomicBool>) -> u64 {
    let mut most = 0;
    while !is_over.load(Ordering::Relaxed) {
        for pid in &pids {
            most = most.max(resident_mib(*pid).unwrap_or(0));
        }
        sleep(LOOK_PACE).await;
    }
    most
}

fn resident_mib(pid: u32) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.trim().trim_end_matches(" kB").parse().ok()?;
    Some(kib / 1_024)
}
