//! Runs every attack for a second. The program `siege` runs each for a minute: see docs/internals/abuse-tests.md. This test does not
//! judge how slow the good client becomes, because a machine that runs tests is busy.

use anyhow::{Context as _, Result, ensure};
use conclave_abuse::Report;
use conclave_harness::{binary, run_alone};
use std::process::Command;

#[test]
#[ignore = "slow"]
fn attackers_get_nothing_and_keep_nobody_out() -> Result<()> {
    run_alone();
    let ran = Command::new(binary("siege")?)
        .args(["--seconds", "1", "--json"])
        .output()?;
    let said = || String::from_utf8_lossy(&ran.stderr).into_owned();
    let report: Report = serde_json::from_slice(&ran.stdout).with_context(said)?;
    let violations = report.violations();
    ensure!(violations.is_empty(), "{violations:#?}\n{}", said());
    Ok(())
}
