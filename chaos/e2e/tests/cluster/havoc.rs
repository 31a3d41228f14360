//! Runs a few trials of the kinds that every machine can do. The program `havoc` can run thousands: see docs/internals/fault-injection.md.

use anyhow::{Context as _, Result, ensure};
use conclave_harness::{binary, run_alone};
use serde_json::Value;
use std::env;
use std::process::Command;

/// If this variable is set, it says how many trials of each kind there are.
const ROUNDS: &str = "CONCLAVE_ROUNDS";

#[test]
fn nothing_acknowledged_is_lost_when_nodes_are_killed() -> Result<()> {
    let counts = havoc("kill", 6)?;
    ensure!(counts["processes killed"].as_u64() >= Some(6), "{counts}");
    Ok(())
}

#[test]
fn nothing_acknowledged_is_lost_with_the_power_and_racing_calls_are_linearizable() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let history = dir.path().join("calls.jsonl").display().to_string();
    let counts = havoc_with("power", 2, &["--racers", "6", "--history", &history])?;
    if counts.is_null() {
        return Ok(());
    }
    ensure!(
        counts["disks that have lost an unsynced write"].as_u64() > Some(0),
        "{counts}"
    );
    let accepted = &counts["racing calls that are linearizable"];
    ensure!(accepted.as_u64() > Some(0), "{counts}");
    let again = Command::new(binary("havoc")?)
        .args(["judge", &history])
        .output()?;
    ensure!(
        again.status.success()
            && again
                .stdout
                .starts_with(format!("{accepted} calls").as_bytes()),
        "{again:?}"
    );
    Ok(())
}

#[test]
#[ignore = "slow"]
fn a_damaged_node_says_so_or_has_all_that_it_had() -> Result<()> {
    havoc("damage", 8).map(drop)
}

#[test]
fn a_node_that_stood_still_is_bound_by_what_happened_meanwhile() -> Result<()> {
    havoc("freeze", 2).map(drop)
}

#[test]
#[ignore = "slow"]
fn nothing_hangs_on_a_clock() -> Result<()> {
    havoc("clock", 3).map(drop)
}

#[test]
fn nodes_that_do_not_reach_each_other_promise_nothing_that_does_not_hold() -> Result<()> {
    havoc_with("partition", 3, &["--racers", "3"]).map(drop)
}

/// This test is short, but `havoc` takes long to build.
#[test]
fn a_wrong_call_is_told_from_a_violation() -> Result<()> {
    run_alone();
    let ran = Command::new(binary("havoc")?)
        .args(["kill", "--trials", "0"])
        .output()?;
    ensure!(ran.status.code() == Some(2), "{ran:?}");
    Ok(())
}

fn havoc(kind: &str, trials: u64) -> Result<Value> {
    havoc_with(kind, trials, &[])
}

/// Returns what was counted in trials that found nothing, or null if this machine cannot do them.
fn havoc_with(kind: &str, trials: u64, options: &[&str]) -> Result<Value> {
    run_alone();
    let trials = env::var(ROUNDS).map_or(Ok(trials), |text| text.parse())?;
    let ran = Command::new(binary("havoc")?)
        .args([kind, "--trials", &trials.to_string(), "--json"])
        .args(options)
        .output()?;
    let said = String::from_utf8_lossy(&ran.stderr);
    ensure!(
        ran.status.code() == Some(0),
        "havoc {kind} ended with {}:\n{said}",
        ran.status
    );
    // It names the parts of a trial that it has skipped.
    eprint!("{said}");
    let mut reports: Value = serde_json::from_slice(&ran.stdout)?;
    let report = reports.get_mut(0).context("a report")?;
    if let Some(why) = report["skipped"].as_str() {
        eprintln!("SKIPPED: {kind}: {why}");
        return Ok(Value::Null);
    }
    ensure!(report["trials"].as_u64() == Some(trials), "{report}");
    Ok(report["counts"].take())
}
