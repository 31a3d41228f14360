//! The program `planted` builds the simulator with planted bugs, in a copy of the source, and proves that the simulator
//! finds each bug. See docs/internals/simulation.md.

mod copy;

use anyhow::{Result, ensure};
use clap::Parser;
use conclave_sim::planted::{Bugs, CHOICE};
use conclave_sim::process;
use copy::Copy;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

/// Plants each bug, and says by which property and after how many seeds it is found.
#[derive(Clone, Debug, Parser)]
#[command(name = "planted", version)]
struct Options {
    /// Only these bugs, with commas between their names. chaos/sim/planted.patch has all names.
    #[arg(long, value_delimiter = ',')]
    bug: Vec<String>,
    /// How often each bug is looked for, each time from other seeds.
    #[arg(long, default_value_t = 10)]
    tries: u64,
    /// Seeds of one try at most.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// Simulated minutes of each seed.
    #[arg(long, default_value_t = 3.0)]
    minutes: f64,
    /// As for `simulate`. `pair` finds the bugs of a pair in fewer seeds.
    #[arg(long, default_value = "drawn")]
    profile: String,
    /// Processes at once.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Builds in this target directory. Never name one in which you build Conclave: your next build would have a bug.
    #[arg(long)]
    target: Option<PathBuf>,
}

/// How one search for a bug ended.
struct Try {
    /// Seeds until the bug was found, or `None` if it was not found.
    after: Option<u64>,
    /// The invariants that the bug broke.
    by: Vec<String>,
}

fn main() -> ExitCode {
    match run(&Options::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("planted: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn print_line(line: &str) {
    // The reader of standard output may be gone.
    let _ = writeln!(std::io::stdout().lock(), "{line}");
}

/// Returns whether every try found its bug.
fn run(options: &Options) -> Result<bool> {
    let checkout = copy::checkout()?;
    let bugs = Bugs::read(&checkout)?;
    let chosen = chosen(&bugs, &options.bug)?;
    bugs.check(&checkout)?;
    let target = options.target.as_deref().map(copy::check_target);
    let copy = Copy::make(&checkout, &copy::folder()?, target.transpose()?)?;
    let simulate = copy.build(&bugs)?;
    let by = violated(options, &simulate, "", 1);
    ensure!(by.is_empty(), "seed 1 fails without any bug: {by:?}");
    print_line("| bug | found | seeds until it is found: median, most | found by |");
    print_line("|---|---|---|---|");
    let mut all_found = true;
    for bug in &chosen {
        all_found &= row(options, bug, &search_often(options, &simulate, bug));
    }
    Ok(all_found)
}

fn chosen(bugs: &Bugs, asked: &[String]) -> Result<Vec<String>> {
    let all: Vec<String> = bugs.names.iter().cloned().collect();
    for name in asked {
        ensure!(
            all.contains(name),
            "there is no bug {name}; there are {}",
            all.join(", ")
        );
    }
    Ok(if asked.is_empty() {
        all
    } else {
        asked.to_vec()
    })
}

fn search_often(options: &Options, simulate: &Path, bug: &str) -> Vec<Try> {
    let (next, done) = (AtomicU64::new(0), Mutex::new(Vec::new()));
    let work = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= options.tries {
                return;
            }
            let outcome = search(options, simulate, bug, number);
            let after = outcome
                .after
                .map_or("not found".to_owned(), |it| it.to_string());
            eprintln!(
                "{bug}, try {}: {after} ({})",
                number + 1,
                outcome.by.join(", ")
            );
            done.lock().expect("no thread panics with it").push(outcome);
        }
    };
    thread::scope(|scope| {
        for _ in 0..options.jobs.max(1) {
            scope.spawn(work);
        }
    });
    done.into_inner().unwrap_or_default()
}

fn search(options: &Options, simulate: &Path, bug: &str, number: u64) -> Try {
    for step in 1..=options.seeds {
        let by = violated(options, simulate, bug, number * 10_000 + step);
        if !by.is_empty() {
            let after = Some(step);
            return Try { after, by };
        }
    }
    Try {
        after: None,
        by: Vec::new(),
    }
}

/// The invariants that break in this seed.
fn violated(options: &Options, simulate: &Path, bug: &str, seed: u64) -> Vec<String> {
    let mut command = Command::new(simulate);
    command.env(CHOICE, bug).arg("--json");
    command.args(["--seed", &seed.to_string()]);
    command.args(["--minutes", &options.minutes.to_string()]);
    command.args(["--profile", &options.profile]);
    let violations = process::run(command, seed, options.minutes).violations;
    let mut by: Vec<String> = violations.into_iter().map(|it| it.invariant).collect();
    by.dedup();
    by
}

/// Prints a bug's row of the table, and returns whether every try found the bug.
fn row(options: &Options, bug: &str, tries: &[Try]) -> bool {
    let mut after = Vec::new();
    let mut by: BTreeMap<&str, u64> = BTreeMap::new();
    for outcome in tries {
        after.push(outcome.after.unwrap_or(u64::MAX));
        for invariant in &outcome.by {
            *by.entry(invariant).or_default() += 1;
        }
    }
    after.sort_unstable();
    let shown = |seeds: Option<&u64>| match seeds {
        Some(&u64::MAX) | None => format!("more than {}", options.seeds),
        Some(seeds) => seeds.to_string(),
    };
    let found = after.iter().filter(|it| **it != u64::MAX).count();
    let mut by: Vec<_> = by.into_iter().collect();
    by.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let by: Vec<String> = by
        .into_iter()
        .map(|(name, count)| format!("`{name}` {count}"))
        .collect();
    print_line(&format!(
        "| {bug} | {found} of {} | {}, {} | {} |",
        after.len(),
        shown(after.get(after.len().saturating_sub(1) / 2)),
        shown(after.last()),
        by.join(", ")
    ));
    found == after.len()
}
