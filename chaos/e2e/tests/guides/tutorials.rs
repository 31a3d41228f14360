//! Follows the pages of `docs/tutorials`, which are written like guides. A tutorial gets no cluster and no settings: it starts
//! its own nodes, and must leave nothing behind.

use crate::guides::guide::Guide;
use crate::guides::shell::{compare, new_shell, write_script};
use anyhow::{Context as _, Result, ensure};
use conclave_harness::{binary, free_address, prerequisite};
use rustix::process::{Pid, Signal, kill_process_group};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tokio::process::Command;

/// Only ends a tutorial that hangs.
const TUTORIAL_MAX: Duration = Duration::from_secs(200);
/// A little more than the free part of a disk below which status warns.
const DISK_NEARLY_FULL_PARTS: u64 = 9;
/// The addresses of the operator's nodes begin with this.
const NETWORK: &str = "127.100.100.";

#[tokio::test]
async fn developer() -> Result<()> {
    let (python, packages) = (prerequisite(&["venv"])?, tempfile::tempdir()?);
    let installed = Command::new(&python)
        .args([
            "-m",
            "pip",
            "install",
            "--quiet",
            "--disable-pip-version-check",
        ])
        .args([
            "--no-index",
            "--no-deps",
            "--no-build-isolation",
            "--target",
        ])
        .arg(packages.path())
        .arg("../../crates/client/python")
        .output()
        .await?;
    ensure!(
        installed.status.success(),
        "{}",
        String::from_utf8_lossy(&installed.stderr)
    );
    let client = PythonClient {
        interpreter: Path::new(&python),
        packages: packages.path(),
    };
    follow(&Guide::read("tutorials", "developer.md")?, Some(client)).await
}

#[tokio::test]
async fn operator() -> Result<()> {
    // The nodes have the default ports, so each run needs its own addresses. No other test has this port, so it can name them.
    // Each part keeps its three digits, and so the tables keep their widths.
    let port = free_address()?.parse::<SocketAddr>()?.port();
    let network = format!("127.{}.{}.", 101 + port / 150 % 150, 100 + port % 150);
    let page = Guide::read("tutorials", "operator.md")?;
    ensure!(page.text.contains(NETWORK), "the page has other addresses");
    let mut page = page.replace(NETWORK, &network);
    // Status warns of a disk that is nearly full, and this machine's may really be.
    let disk = rustix::fs::statvfs(std::env::temp_dir())?;
    if disk.f_bavail < disk.f_blocks / DISK_NEARLY_FULL_PARTS {
        let statuses = page
            .steps
            .iter_mut()
            .filter(|step| step.command == "conclave status");
        statuses.for_each(|step| step.expected = vec!["…".to_owned()]);
        eprintln!("SKIPPED: the output of `conclave status`, because the disk is nearly full");
    }
    follow(&page, None).await
}

#[tokio::test]
async fn auditor() -> Result<()> {
    follow(&Guide::read("tutorials", "auditor.md")?, None).await
}

/// An interpreter with the client's dependencies, and the folder into which the client is installed.
struct PythonClient<'a> {
    interpreter: &'a Path,
    packages: &'a Path,
}

async fn follow(page: &Guide, client: Option<PythonClient<'_>>) -> Result<()> {
    ensure!(
        page.steps.len() >= 10,
        "{} shows too few commands",
        page.file
    );
    let (home, records) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let conclave = binary("conclave")?;
    let mut path = std::env::var("PATH").unwrap_or_default();
    for program in client.iter().map(|it| it.interpreter).chain([&*conclave]) {
        let folder = program.parent().context("a program is in a directory")?;
        path = format!("{}:{path}", folder.display());
    }
    let shell = new_shell(home.path(), &path)
        .envs(client.map(|it| ("PYTHONPATH", it.packages)))
        .env("TMPDIR", home.path())
        .arg(write_script(page, records.path())?)
        .process_group(0)
        .spawn()?;
    let group = shell.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
    let faults = compare(page, shell, &records, TUTORIAL_MAX).await;
    let has_left_processes =
        kill_process_group(group.context("the shell has no id")?, Signal::KILL).is_ok();
    let faults = faults?;
    ensure!(faults.is_empty(), "{}", faults.join("\n\n"));
    ensure!(
        !has_left_processes,
        "{} leaves a process running",
        page.file
    );
    let left: Vec<_> = fs::read_dir(home.path())?.collect();
    ensure!(left.is_empty(), "{} leaves {left:?} behind", page.file);
    Ok(())
}
