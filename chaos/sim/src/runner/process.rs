//! Runs each seed in its own process. So a seed that panics or hangs does not harm the others, and each can freeze its
//! own clock.

use super::report::{Broken, Report};
use rustix::process::{Pid, Resource, Rlimit, Signal, prlimit};
use std::io::Read as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// CPU time that a process may use for each simulated minute. One that takes more is in an endless loop. Unlike the time of the clock, this
/// hardly depends on what else the machine does.
const CPU_SECONDS_PER_MINUTE: f64 = 30.0;
/// A run with regions goes on after its minutes, for a disaster or a split.
const ENDING_MINUTES: f64 = 4.0;
/// A process that uses no CPU time for this long waits for ever. Beside a compiler, a seed of low priority is slow, but not that slow.
const STALL_MAX: Duration = Duration::from_secs(300);
/// Lines of a process's standard error that are kept.
const ERROR_LINES: usize = 30;

/// Runs `command`, which must print the seed's report as a line of JSON.
pub fn run(mut command: Command, seed: u64, minutes: f64) -> Report {
    command
        .env("RUST_BACKTRACE", "1")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    match command.spawn() {
        Ok(child) => wait(child, seed, minutes.max(1.0)),
        Err(error) => failed(seed, "the_simulator_runs", &error.to_string()),
    }
}

fn failed(seed: u64, invariant: &str, detail: &str) -> Report {
    Report {
        seed,
        violations: vec![Broken {
            invariant: invariant.to_owned(),
            promise: "P7".to_owned(),
            detail: detail.to_owned(),
        }],
        ..Report::default()
    }
}

/// Makes the kernel end the process after this much CPU time.
fn limit_cpu(child: &Child, seconds: u64) {
    let limit = Rlimit {
        current: Some(seconds),
        // The soft limit sends SIGXCPU, which `wait` recognises. The hard limit sends SIGKILL one second later.
        maximum: Some(seconds + 1),
    };
    // The process may have ended already.
    let _ = prlimit(Some(Pid::from_child(child)), Resource::Cpu, limit);
}

/// The CPU time of a process, in clock ticks. `None` if the system does not say.
fn cpu_ticks(child: &Child) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", child.id())).ok()?;
    // `utime` and `stime` in proc_pid_stat(5).
    let fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    fields.map(|it| it.parse::<u64>().ok()).sum()
}

fn wait(mut child: Child, seed: u64, minutes: f64) -> Report {
    let (mut ticks, mut progress) = (None, Instant::now());
    let seconds = CPU_SECONDS_PER_MINUTE * (minutes + ENDING_MINUTES);
    let seconds = Duration::from_secs_f64(seconds).as_secs();
    limit_cpu(&child, seconds);
    let read = |pipe: Option<Box<dyn std::io::Read + Send>>| {
        thread::spawn(move || {
            let mut text = String::new();
            if let Some(mut pipe) = pipe {
                // Output that is not UTF-8 is not a report.
                let _ = pipe.read_to_string(&mut text);
            }
            text
        })
    };
    let out = read(child.stdout.take().map(|pipe| Box::new(pipe) as _));
    let err = read(child.stderr.take().map(|pipe| Box::new(pipe) as _));
    let no_end = loop {
        let earlier = std::mem::replace(&mut ticks, cpu_ticks(&child));
        if ticks != earlier {
            progress = Instant::now();
        }
        match child.try_wait() {
            Ok(None) if progress.elapsed() < STALL_MAX => thread::sleep(Duration::from_millis(10)),
            Ok(None) | Err(_) => {
                // The process may have ended meanwhile.
                let _ = child.kill();
                let _ = child.wait();
                break Some(format!("no progress for {} s", STALL_MAX.as_secs()));
            }
            Ok(Some(status)) if status.signal() == Some(Signal::XCPU.as_raw()) => {
                break Some(format!("no end within {seconds} s of a processor"));
            }
            Ok(Some(_)) => break None,
        }
    };
    let (out, err) = (
        out.join().unwrap_or_default(),
        err.join().unwrap_or_default(),
    );
    if let Some(text) = no_end {
        return failed(seed, "a_seed_ends", &text);
    }
    let report = out
        .lines()
        .rev()
        .find_map(|line| serde_json::from_str(line).ok());
    report.unwrap_or_else(|| {
        let lines: Vec<&str> = err.lines().take(ERROR_LINES).collect();
        failed(seed, "nobody_panics", &lines.join("\n"))
    })
}
