//! Keeps secrets out of core dumps, debuggers and swap.

use rustix::process::{Resource, Rlimit, setrlimit};
use std::fmt;

/// What [`harden_process`] could not do, for the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hardening {
    /// Each measure that failed, and the system's error.
    pub failures: Vec<(&'static str, String)>,
}

impl Hardening {
    fn note(&mut self, measure: &'static str, result: rustix::io::Result<()>) {
        if let Err(error) = result {
            self.failures.push((measure, error.to_string()));
        }
    }
}

impl fmt::Display for Hardening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.failures.is_empty() {
            return f.write_str("complete");
        }
        for (number, (measure, error)) in self.failures.iter().enumerate() {
            let comma = if number == 0 { "" } else { ", " };
            write!(f, "{comma}cannot {measure} ({error})")?;
        }
        Ok(())
    }
}

/// Forbids core dumps. On Linux, also forbids debuggers of the same user, and new privileges. Call this first in `main`, before there are
/// threads: each thread has its own privileges.
pub fn harden_process() -> Hardening {
    let mut done = Hardening::default();
    #[cfg(target_os = "linux")]
    {
        use rustix::process::{DumpableBehavior, set_dumpable_behavior};
        done.note(
            "forbid debuggers",
            set_dumpable_behavior(DumpableBehavior::NotDumpable),
        );
        done.note(
            "forbid new privileges",
            rustix::thread::set_no_new_privs(true),
        );
    }
    let none = Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    done.note("forbid core dumps", setrlimit(Resource::Core, none));
    done
}

/// Keeps the pages of a long-lived secret out of swap until the process ends. Returns whether the system allowed this. The pages
/// are never unlocked, because another secret may lie on the same page.
#[must_use]
pub fn lock_for_life(secret: &[u8]) -> bool {
    let locked = region::lock(secret.as_ptr(), secret.len().max(1));
    locked.map(std::mem::forget).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn locked_kib() -> u64 {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status
            .lines()
            .find(|line| line.starts_with("VmLck:"))
            .unwrap();
        line.split_whitespace().nth(1).unwrap().parse().unwrap()
    }

    #[test]
    fn a_page_stays_locked_when_its_secret_is_gone() {
        let before = locked_kib();
        let secret = vec![7_u8; 10_000];
        assert!(lock_for_life(&secret));
        drop(secret);
        assert!(locked_kib() >= before + 8);
    }

    #[test]
    fn a_hardened_process_leaves_no_core() {
        assert_eq!(harden_process(), Hardening::default());
        let limits = std::fs::read_to_string("/proc/self/limits").unwrap();
        let core = limits
            .lines()
            .find(|line| line.starts_with("Max core file size"))
            .unwrap();
        assert_eq!(core.split_whitespace().nth(4), Some("0"), "{core}");
        let status = std::fs::read_to_string("/proc/thread-self/status").unwrap();
        assert!(status.lines().any(|line| line == "NoNewPrivs:\t1"));
        let rustix = rustix::process::dumpable_behavior().unwrap();
        assert_eq!(rustix, rustix::process::DumpableBehavior::NotDumpable);
    }
}
