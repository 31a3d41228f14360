//! Runs `conclaved dev`, and shell scripts with the variables that it prints.

use super::binaries::binary;
use super::isolation::admit_cluster;
use anyhow::{Context as _, Result, ensure};
use conclave_checker::requests;
use conclave_client::{Client, ClientConfig};
use futures::{StreamExt as _, TryStreamExt as _, stream};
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
pub struct Dev {
    process: Child,
    pub printed: String,
    /// The printed variables, without the prefix `CONCLAVE_`.
    pub variables: BTreeMap<String, String>,
    /// The directory of the shell.
    pub work: TempDir,
}

impl Dev {
    /// Starts `conclaved dev` with these options on free ports, and waits until it is ready.
    pub async fn start(options: &[&str]) -> Result<Self> {
        Self::start_by(Command::new(binary("conclaved")?), options).await
    }

    /// Like [`Dev::start`], for a `command` that becomes `conclaved` without a fork.
    pub async fn start_by(mut command: Command, options: &[&str]) -> Result<Self> {
        admit_cluster()?;
        let work = tempfile::tempdir()?;
        command
            .args(["dev", "--port", "0"])
            .args(options)
            .env("TMPDIR", work.path());
        let (process, printed) = spawn_until(&mut command, "# Ready").await?;
        let exports = printed
            .lines()
            .filter_map(|line| line.strip_prefix("export CONCLAVE_")?.split_once('='));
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

    pub async fn kill(&mut self) -> Result<()> {
        Ok(self.process.kill().await?)
    }

    /// Sends SIGTERM, and fails unless the process ends well. Returns the directory of the shell.
    pub async fn stop(mut self) -> Result<TempDir> {
        let pid = self
            .process
            .id()
            .and_then(|id| Pid::from_raw(id.try_into().ok()?));
        kill_process(pid.context("it runs")?, Signal::TERM)?;
        ensure!(self.process.wait().await?.success());
        Ok(self.work)
    }

    pub fn shell(&self, script: &str) -> Command {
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

    pub async fn output(&self, script: &str) -> Result<Output> {
        let ran = timeout(RUN_MAX, self.shell(script).kill_on_drop(true).output()).await;
        Ok(ran.with_context(|| format!("{script} does not end"))??)
    }

    /// Runs a script that must succeed, and returns its output.
    pub async fn run(&self, script: &str) -> Result<String> {
        let ran = self.output(script).await?;
        ensure!(
            ran.status.success(),
            "{script}: {}",
            String::from_utf8_lossy(&ran.stderr)
        );
        Ok(String::from_utf8(ran.stdout)?)
    }

    /// Runs a script that must fail with an error that contains `hint`.
    pub async fn must_fail(&self, script: &str, hint: &str) -> Result<()> {
        let ran = self.output(script).await?;
        let said = String::from_utf8_lossy(&ran.stderr);
        ensure!(
            !ran.status.success() && said.contains(hint),
            "{script}: {said}"
        );
        Ok(())
    }

    pub fn client(&self) -> Result<Client> {
        let [ca, cert, key] =
            ["CA", "CERT", "CERT_KEY"].map(|name| Path::new(&self.variables[name]));
        let endpoints = self.variables["ENDPOINTS"]
            .split(',')
            .map(str::to_owned)
            .collect();
        Ok(Client::connect(ClientConfig::from_files(
            endpoints, ca, cert, key,
        )?)?)
    }

    /// Encrypts `count` times with the key `demo/first`.
    pub async fn encrypt(&self, count: usize) -> Result<()> {
        let client = self.client()?;
        let uses =
            stream::iter(0..count).map(|_| client.encrypt(requests::encrypt("demo/first", b"x")));
        Ok(uses.buffer_unordered(64).map_ok(drop).try_collect().await?)
    }

    pub async fn verifier_key(&self) -> Result<String> {
        let root = self
            .client()?
            .audit_root(conclave_client::v1::AuditRootRequest::default())
            .await?;
        Ok(root.verifier_key)
    }

    /// The whole answer of the port for metrics.
    pub async fn get(&self, path: &str) -> Result<String> {
        self.run(&format!("exec 3<>/dev/tcp/${{CONCLAVE_METRICS/://}}; printf 'GET {path} HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3")).await
    }
}

/// Starts a program, and reads its output up to a line that begins with `last`.
pub async fn spawn_until(command: &mut Command, last: &str) -> Result<(Child, String)> {
    let mut process = command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let (mut lines, mut printed) = (
        BufReader::new(process.stdout.take().context("a pipe")?).lines(),
        String::new(),
    );
    loop {
        let line = timeout(RUN_MAX, lines.next_line()).await;
        let line = line.with_context(|| format!("the program does not print {last:?}"))??;
        let line = line.context("the program has ended")?;
        printed = printed + &line + "\n";
        if line.starts_with(last) {
            return Ok((process, printed));
        }
    }
}
