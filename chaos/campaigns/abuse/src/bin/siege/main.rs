//! The program `siege` attacks a real cluster while a good client uses it. See docs/internals/abuse-tests.md.

#![expect(clippy::print_stdout, reason = "a program that reports")]

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand, ValueEnum as _};
use conclave_abuse::{Attack, Target, attack, besiege};
use std::process::ExitCode;
use std::time::Duration;

/// Attacks three real nodes in every way, one after the other, while a good client uses its key.
///
/// Ends with 0 if all attackers attacked, nobody was let in or turned away wrongly, all nodes went on, none took more than
/// 512 MiB, and the good client kept half of its rate and a p99 within 5 times that of peace; with 1 if not; with 2 if it was
/// called wrongly.
#[derive(Parser)]
#[command(name = "siege", version, after_help = EXAMPLES)]
struct Arguments {
    /// Only these attacks.
    attacks: Vec<Attack>,
    /// How long each attack lasts.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Report as JSON.
    #[arg(long)]
    json: bool,
    #[command(subcommand)]
    role: Option<Role>,
}

const EXAMPLES: &str = "\
Examples:
  siege                                every attack for a minute each
  siege --seconds 5 rsa-keys own-rules two of them, in short";

#[derive(Subcommand)]
enum Role {
    /// The attacker's process, which `siege` starts by itself.
    #[command(hide = true)]
    Attack {
        attack: Attack,
        #[arg(long)]
        seconds: u64,
    },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let done = match &arguments.role {
        Some(Role::Attack { attack, seconds }) => be_the_attacker(*attack, *seconds),
        None => lay_siege(&arguments),
    };
    done.unwrap_or_else(|error| {
        eprintln!("siege: {error:#}");
        ExitCode::FAILURE
    })
}

/// Runs on one thread, because only the CPU time of the first thread is counted and bounded.
fn be_the_attacker(kind: Attack, seconds: u64) -> Result<ExitCode> {
    let target: Target = serde_json::from_reader(std::io::stdin()).context("the target")?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let attacking = attack(&target, kind, Duration::from_secs(seconds));
    let tally = runtime.block_on(Box::pin(attacking))?;
    println!("{}", serde_json::to_string(&tally)?);
    Ok(ExitCode::SUCCESS)
}

fn lay_siege(arguments: &Arguments) -> Result<ExitCode> {
    let attacks = if arguments.attacks.is_empty() {
        Attack::value_variants()
    } else {
        &arguments.attacks
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let length = Duration::from_secs(arguments.seconds);
    let report = runtime.block_on(Box::pin(besiege(attacks, length)))?;
    if arguments.json {
        println!("{}", serde_json::to_string(&report)?);
    } else {
        println!("{report}");
    }
    let violations = [report.violations(), report.slow()].concat();
    for violation in &violations {
        eprintln!("VIOLATION: {violation}");
    }
    Ok(ExitCode::from(u8::from(!violations.is_empty())))
}
