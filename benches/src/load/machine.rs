//! CPU time, memory and disk writes of processes and of the machine, read from `/proc` only.

use super::real;
use anyhow::{Context as _, Result};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fs;
use std::time::Instant;

/// `USER_HZ`: the unit of CPU times in `/proc`. It is part of the kernel's interface.
const TICKS_PER_SECOND: f64 = 100.0;

/// CPU time since the machine started, in ticks of all its cores together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Machine {
    /// Includes time that the host took away.
    pub busy: u64,
    /// Busy, idle and waiting.
    pub total: u64,
}

impl Machine {
    pub fn read() -> Result<Self> {
        let text = fs::read_to_string("/proc/stat").context("read /proc/stat: this needs Linux")?;
        Self::parse(&text).context("/proc/stat does not begin with a line of CPU times")
    }

    fn parse(text: &str) -> Option<Self> {
        let numbers = text
            .lines()
            .next()?
            .strip_prefix("cpu ")?
            .split_whitespace();
        let ticks: Vec<u64> = numbers.take(8).map_while(|one| one.parse().ok()).collect();
        let [_, _, _, idle, waiting, ..] = ticks.as_slice() else {
            return None;
        };
        let total: u64 = ticks.iter().sum();
        Some(Self {
            busy: total - idle - waiting,
            total,
        })
    }
}

/// User and system time of a process with all its threads, in ticks. `None` if the process is gone.
pub fn process_ticks(pid: &str) -> Option<u64> {
    parse_stat(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// The name is in parentheses, and may contain anything. Fields 14 and 15 come after it.
fn parse_stat(text: &str) -> Option<u64> {
    let (_, behind) = text.rsplit_once(')')?;
    let mut fields = behind.split_whitespace().skip(11);
    let (user, system): (u64, u64) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
    Some(user + system)
}

fn number_behind(text: &str, label: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    line.trim().trim_end_matches(" kB").trim().parse().ok()
}

fn rss_kib(pid: u32) -> Option<u64> {
    number_behind(
        &fs::read_to_string(format!("/proc/{pid}/status")).ok()?,
        "VmRSS:",
    )
}

fn disk_bytes(pid: u32) -> Option<u64> {
    number_behind(
        &fs::read_to_string(format!("/proc/{pid}/io")).ok()?,
        "write_bytes:",
    )
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct NodeUsage {
    pub cpu_seconds: f64,
    pub rss_begin_mib: f64,
    /// The highest value that was seen, at two looks a second.
    pub rss_peak_mib: f64,
    /// Bytes written to disks. `None` if the kernel does not tell us.
    pub disk_bytes: Option<u64>,
}

#[derive(Clone, Debug)]
pub struct Usage {
    /// By process id.
    pub nodes: BTreeMap<u32, NodeUsage>,
    /// CPU time of this process.
    pub client_cpu_seconds: f64,
    /// Share of the machine's CPU time that was used.
    pub busy_percent: f64,
    /// Share that neither the nodes nor this process used.
    pub others_percent: f64,
}

#[derive(Debug)]
struct Watched {
    begin_ticks: u64,
    seen_ticks: u64,
    begin_disk_bytes: Option<u64>,
    begin_kib: u64,
    peak_kib: u64,
}

/// Measures the nodes and the machine between [`Self::begin`] and [`Self::end`].
#[derive(Debug)]
pub struct Meter {
    begun: Instant,
    machine: Machine,
    client_ticks: u64,
    nodes: BTreeMap<u32, Watched>,
}

impl Meter {
    pub fn begin(pids: &[u32]) -> Result<Self> {
        let watch = |pid: &u32| {
            let gone = || format!("there is no process {pid}: correct --pid");
            let begin_ticks = process_ticks(&pid.to_string()).with_context(gone)?;
            let begin_kib = rss_kib(*pid).unwrap_or_default();
            let begin_disk_bytes = disk_bytes(*pid);
            let (seen_ticks, peak_kib) = (begin_ticks, begin_kib);
            Ok((
                *pid,
                Watched {
                    begin_ticks,
                    seen_ticks,
                    begin_disk_bytes,
                    begin_kib,
                    peak_kib,
                },
            ))
        };
        Ok(Self {
            begun: Instant::now(),
            machine: Machine::read()?,
            client_ticks: process_ticks("self").context("read /proc/self/stat")?,
            nodes: pids.iter().map(watch).collect::<Result<_>>()?,
        })
    }

    /// Call this in between. It finds peaks of memory, and keeps the CPU time of a node that ends early.
    pub fn look(&mut self) {
        for (pid, node) in &mut self.nodes {
            let ticks = process_ticks(&pid.to_string()).unwrap_or_default();
            node.seen_ticks = node.seen_ticks.max(ticks);
            node.peak_kib = node.peak_kib.max(rss_kib(*pid).unwrap_or_default());
        }
    }

    pub fn end(mut self) -> Result<Usage> {
        self.look();
        let machine = Machine::read()?;
        let client = process_ticks("self").context("read /proc/self/stat")? - self.client_ticks;
        let span = machine.total.saturating_sub(self.machine.total).max(1);
        let busy = machine.busy.saturating_sub(self.machine.busy);
        let nodes_ticks: u64 = self
            .nodes
            .values()
            .map(|node| node.seen_ticks - node.begin_ticks)
            .sum();
        let others = busy.saturating_sub(client + nodes_ticks);
        let percent = |ticks: u64| 100.0 * real(ticks) / real(span);
        let mib = |kib: u64| real(kib) / 1024.0;
        let usage = |(pid, node): (&u32, &Watched)| {
            let written = disk_bytes(*pid).zip(node.begin_disk_bytes);
            let usage = NodeUsage {
                cpu_seconds: real(node.seen_ticks - node.begin_ticks) / TICKS_PER_SECOND,
                rss_begin_mib: mib(node.begin_kib),
                rss_peak_mib: mib(node.peak_kib),
                disk_bytes: written.map(|(end, begin)| end.saturating_sub(begin)),
            };
            (*pid, usage)
        };
        Ok(Usage {
            nodes: self.nodes.iter().map(usage).collect(),
            client_cpu_seconds: real(client) / TICKS_PER_SECOND,
            busy_percent: percent(busy),
            others_percent: percent(others),
        })
    }

    pub fn begun(&self) -> Instant {
        self.begun
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_name_may_look_like_anything() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194560 1 2 3 4 150 25 0 0 20 0 1 0 9";
        assert_eq!(parse_stat(stat), Some(175));
        let own = "7 (a) b) R 1 7 7 0 -1 4194304 2845 6507 1 0 54 6 5 0 20 0 1 0 45731";
        assert_eq!(parse_stat(own), Some(60));
        assert_eq!(parse_stat("7 (x"), None);
    }

    #[test]
    fn idle_and_waiting_are_not_busy() {
        let text = "cpu  10 1 5 100 20 0 2 3 0 0\ncpu0 1 1 1 1 1 1 1 1\n";
        assert_eq!(
            Machine::parse(text),
            Some(Machine {
                busy: 21,
                total: 141
            })
        );
        let text = "cpu  10 1 5 900 30 2 3 4 0 0\ncpu0 5 0 2 450 15 1 1 2 0 0\n";
        assert_eq!(Machine::parse(text).unwrap().busy, 25);
        assert_eq!(Machine::parse("intr 5"), None);
    }

    #[test]
    fn this_process_is_seen() {
        let pid = std::process::id();
        let usage = Meter::begin(&[pid]).unwrap().end().unwrap();
        assert!(usage.nodes[&pid].rss_peak_mib > 0.1);
        assert!(Meter::begin(&[u32::MAX]).is_err());
    }
}
