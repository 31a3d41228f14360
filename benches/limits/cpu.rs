//! CPU time as the kernel counts it: of threads by their name, of this process, and of all others.

use anyhow::{Context as _, Result, bail};
use conclave_benches::load;
use std::fs;
use std::time::Duration;

/// The unit of CPU times in `/proc`, on every current Linux.
const TICK_MS: u64 = 10;
/// The kernel can return an empty text while it sets the thread up.
const READINGS_MAX: usize = 10;

/// CPU time of all threads of this process whose names begin with `prefix`.
pub(crate) fn of_threads(prefix: &str) -> Result<Duration> {
    let mut sum = Duration::ZERO;
    for task in fs::read_dir("/proc/self/task")? {
        let path = task?.path();
        // The thread has just ended, so it is none of those that work.
        let Ok(name) = fs::read_to_string(path.join("comm")) else {
            continue;
        };
        if name.starts_with(prefix) {
            sum += read_schedstat(&path.join("schedstat").display().to_string())?;
        }
    }
    Ok(sum)
}

fn read_schedstat(path: &str) -> Result<Duration> {
    for _ in 0..READINGS_MAX {
        let text = fs::read_to_string(path).with_context(|| format!("{path} cannot be read"))?;
        if let Some(time) = parse_schedstat(&text) {
            return Ok(time);
        }
    }
    bail!("{path} does not say how long the thread ran: CPU time needs a kernel with SCHED_INFO")
}

/// The fields are: nanoseconds on a CPU, nanoseconds waited for a CPU, time slices.
fn parse_schedstat(text: &str) -> Option<Duration> {
    let nanos = text.split_whitespace().next()?.parse().ok()?;
    Some(Duration::from_nanos(nanos))
}

/// `busy` is the CPU time that the machine used, and `own` is this process's part of it. Both are in ticks.
#[derive(Clone, Copy)]
pub(crate) struct Machine {
    busy: u64,
    own: u64,
}

impl Machine {
    pub(crate) fn now() -> Result<Self> {
        Ok(Self {
            busy: load::Machine::read()?.busy,
            own: load::process_ticks("self").context("read /proc/self/stat")?,
        })
    }

    /// CPU time that other processes (and neighbours of this machine) have used since `before`.
    pub(crate) fn others_since(&self, before: &Self) -> Duration {
        let own = self.own.saturating_sub(before.own);
        let others = self.busy.saturating_sub(before.busy).saturating_sub(own);
        Duration::from_millis(others * TICK_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::TryRecvError;

    #[test]
    fn the_kernels_lines_are_understood() {
        assert_eq!(
            parse_schedstat("547116567 49305196 84\n"),
            Some(Duration::from_nanos(547_116_567))
        );
        assert_eq!(parse_schedstat(""), None);
    }

    #[test]
    fn a_busy_thread_is_seen() {
        let (done, is_done) = std::sync::mpsc::channel::<()>();
        let busy = std::thread::Builder::new().name("busy-one".to_owned());
        let thread = busy
            .spawn(move || while is_done.try_recv() == Err(TryRecvError::Empty) {})
            .unwrap();
        while of_threads("busy-").unwrap() < Duration::from_millis(20) {}
        assert_eq!(of_threads("idle-").unwrap(), Duration::ZERO);
        drop(done);
        thread.join().unwrap();
    }
}
