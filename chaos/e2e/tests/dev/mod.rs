//! `conclaved dev`, and what operators and auditors do with a running cluster.

mod archive;
mod export;
mod regions;
mod watching;

use anyhow::{Context as _, Result, ensure};
use conclave_client::{Client, ClientConfig};
use conclave_harness::binary;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

const RUN_MAX: Duration = Duration::from_secs(120);

/// A running `conclaved dev`, and a shell with what it has printed.
struct Dev {
    process: Child,
    printed: String,
    variables: BTreeMap<String, String>,
    /// The directory of the shell.
    work: TempDir,
}

/// Starts a program, and reads its output up to a line that begins with `last`.
async fn start(command: &mut Command, last: &str) -> Result<(Child, String)> {
    let mut process = command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let (mut lines, mut printed) = (
        BufReader::new(process.stdout.take().context("a pipe")?).lines(),
        String::new(),
    );
    loop {
        let line = lines.next_line().await?.context("the program has ended")?;
        printed = printed + &line + "\n";
        if line.starts_with(last) {
            return Ok((process, printed));
        }
    }
}

impl Dev {
    async fn start(options: &[&str]) -> Result<Self> {
        let (work, mut command) = (tempfile::tempdir()?, Command::new(binary("conclaved")?));
        command
            .args(["dev", "--port", "0"])
            .args(options)
            .env("TMPDIR", work.path());
        let (process, printed) = start(&mut command, "# Ready").await?;
        let exports = printed
            .lines()
            .filter_map(|it| it.strip_prefix("export CONCLAVE_")?.split_once('='));
        let variables = exports
            .map(|(name, value)| (name.to_owned(), value.trim_matches('\'').to_owned()))
            .collect();
        Ok(Self {
            process,
            printed,
            variables,
            work,
        })
    }

    /// Returns the directory of the shell.
    async fn stop(mut self) -> Result<TempDir> {
        let pid = self
            .process
            .id()
            .and_then(|it| Pid::from_raw(it.try_into().ok()?));
        kill_process(pid.context("it runs")?, Signal::TERM)?;
        ensure!(self.process.wait().await?.success());
        Ok(self.work)
    }

    fn shell(&self, script: &str) -> Command {
        let mut shell = Command::new("bash");
        shell.args([
            "-euo",
            "pipefail",
            "-c",
            &format!("{}{script}", self.printed),
        ]);
        shell
            .current_dir(&self.work)
            .env("HOME", self.work.path())
            .stdin(Stdio::null());
        shell
    }

    async fn output(&self, script: &str) -> Result<Output> {
        let ran = timeout(RUN_MAX, self.shell(script).kill_on_drop(true).output()).await;
        Ok(ran.with_context(|| format!("{script} does not end"))??)
    }

    async fn run(&self, script: &str) -> Result<String> {
        let ran = self.output(script).await?;
        ensure!(
            ran.status.success(),
            "{script}: {}",
            String::from_utf8_lossy(&ran.stderr)
        );
        Ok(String::from_utf8(ran.stdout)?)
    }

    async fn must_fail(&self, script: &str, hint: &str) -> Result<()> {
        let ran = self.output(script).await?;
        let said = String::from_utf8_lossy(&ran.stderr);
        ensure!(
            !ran.status.success() && said.contains(hint),
            "{script}: {said}"
        );
        Ok(())
    }

    fn client(&self) -> Result<Client> {
        let [ca, cert, key] = ["CA", "CERT", "CERT_KEY"].map(|it| Path::new(&self.variables[it]));
        let endpoints = self.variables["ENDPOINTS"]
            .split(',')
            .map(str::to_owned)
            .collect();
        Ok(Client::connect(ClientConfig::from_files(
            endpoints, ca, cert, key,
        )?)?)
    }
}

#[tokio::test]
async fn the_printed_commands_work_and_nothing_is_left() -> Result<()> {
    let dev = Dev::start(&[]).await?;
    let commands: Vec<_> = dev
        .printed
        .lines()
        .filter_map(|it| it.strip_prefix("#   "))
        .collect();
    let said = dev.run(&commands.join("\n")).await?;
    ensure!(commands.len() == 3 && dev.printed.contains("FOR DEVELOPMENT ONLY"));
    ensure!(
        ["node1 ", "\nhello\n", "Decrypt"]
            .iter()
            .all(|it| said.contains(it)),
        "{said}"
    );
    dev.must_fail("conclave --profile app key create demo/other", "create")
        .await?;
    ensure!(dev.stop().await?.path().read_dir()?.count() == 0);
    Ok(())
}

#[tokio::test]
async fn three_nodes_keep_their_keys_and_rules_also_after_a_kill() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let data = format!("{}/it's here", dir.path().display());
    let mut dev = Dev::start(&["--data", &data, "--nodes", "3"]).await?;
    let sealed = dev.run("conclave access remove 'allow app user on demo' >&2; echo kept | conclave encrypt demo/first --base64").await?;
    dev.must_fail(
        &format!("conclaved dev --data \"{data}\""),
        "another `conclaved dev` uses",
    )
    .await?;
    dev.must_fail(
        "mkdir -m 777 open; conclaved dev --data open",
        "other users can change",
    )
    .await?;
    dev.must_fail(
        "touch file; conclaved dev --data .",
        "has files, but no complete",
    )
    .await?;
    dev.must_fail(
        "conclaved dev --port ${CONCLAVE_ENDPOINTS##*:}",
        "add --port 0",
    )
    .await?;
    dev.process.kill().await?;
    dev.must_fail(
        &format!("conclaved dev --data \"{data}\" --nodes 1"),
        "has 3 node(s)",
    )
    .await?;

    let dev = Dev::start(&["--data", &data]).await?;
    let each = format!(
        "for node in ${{CONCLAVE_ENDPOINTS//,/ }}; do conclave --endpoint $node decrypt --base64 <<<'{sealed}'; done"
    );
    ensure!(dev.run(&each).await? == "kept\n".repeat(3));
    ensure!(!dev.run("conclave access list").await?.contains("allow app"));
    dev.stop().await.map(drop)
}

#[tokio::test]
async fn both_programs_write_their_manuals() -> Result<()> {
    let dir = tempfile::tempdir()?;
    for (program, page, text) in [
        ("conclave", "conclave-key-create.1", "protection"),
        ("conclaved", "conclaved-dev.8", "nodes"),
    ] {
        ensure!(
            Command::new(binary(program)?)
                .arg("manual")
                .arg(dir.path())
                .status()
                .await?
                .success()
        );
        ensure!(std::fs::read_to_string(dir.path().join(page))?.contains(text));
    }
    Ok(())
}
