//! One `conclaved` process. Signals go only to its own process id, and it dies with its owner.

use super::binaries::binary;
use super::poll::until_in;
use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;
use tokio::time::Instant;

#[derive(Clone, Debug)]
pub struct Exit {
    /// `None` if a signal ended the process.
    pub code: Option<i32>,
    pub dumped_core: bool,
    /// From the signal to the end, or from the start if there was no signal.
    pub took: Duration,
    /// Everything that the node ever wrote to standard error, earlier runs included.
    pub log: String,
}

/// One node of a cluster, running or not.
#[derive(Debug)]
pub struct Node {
    id: u64,
    config: PathBuf,
    log: PathBuf,
    softhsm_conf: PathBuf,
    /// A program with arguments that starts the node. Empty if the node is started directly.
    prefix: Vec<OsString>,
    environment: Vec<(OsString, OsString)>,
    child: Option<Child>,
}

impl Node {
    /// A node with this configuration. Its log is written to the same directory.
    pub fn new(id: u64, config: &Path, softhsm_conf: &Path) -> Self {
        let log = config.with_file_name("log");
        let (config, softhsm_conf) = (config.to_owned(), softhsm_conf.to_owned());
        Self {
            id,
            config,
            log,
            softhsm_conf,
            prefix: Vec::new(),
            environment: Vec::new(),
            child: None,
        }
    }

    /// From now on, the node is started through another program, which must become the node without a fork.
    pub fn start_through(&mut self, prefix: Vec<OsString>) {
        self.prefix = prefix;
    }

    /// Sets variables for the next starts.
    pub fn with_environment(&mut self, environment: Vec<(OsString, OsString)>) {
        self.environment = environment;
    }

    pub fn id(&self) -> u64 {
        self.id
    }

    pub fn config(&self) -> &Path {
        &self.config
    }

    /// Whether the process was started and was not yet seen to end.
    pub fn is_started(&self) -> bool {
        self.child.is_some()
    }

    pub fn pid(&self) -> Result<u32> {
        Ok(self
            .child
            .as_ref()
            .with_context(|| format!("node {} does not run", self.id))?
            .id())
    }

    /// The log of all runs of this node.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    pub fn log_bytes(&self) -> u64 {
        fs::metadata(&self.log).map_or(0, |metadata| metadata.len())
    }

    /// The log without its first `bytes` bytes.
    pub fn log_since(&self, bytes: u64) -> String {
        let mut text = Vec::new();
        let read = File::open(&self.log).and_then(|mut file| {
            file.seek(SeekFrom::Start(bytes))?;
            file.read_to_end(&mut text)
        });
        drop(read);
        String::from_utf8_lossy(&text).into_owned()
    }

    /// Runs `conclaved TASK` to its end, for two minutes at most: `check` makes RSA keys.
    pub async fn run_task(&self, task: &str) -> Result<Exit> {
        let begun = Instant::now();
        let child = self.command(Some(task))?.spawn()?;
        self.ended(child, begun, Duration::from_secs(120)).await
    }

    /// Runs `conclaved format`, which prepares the data directory.
    pub async fn format(&self) -> Result<()> {
        self.complete("format").await
    }

    /// Runs `conclaved enrol`, which checks the HSM, prepares the data directory, and asks for a certificate.
    pub(crate) async fn enrol(&self) -> Result<()> {
        let task = format!("enrol ../invitations/node{}.invitation", self.id);
        self.complete(&task).await
    }

    async fn complete(&self, task: &str) -> Result<()> {
        let exit = self.run_task(task).await?;
        match exit.code {
            Some(0) => Ok(()),
            _ => bail!("conclaved {task} failed: {}", exit.log),
        }
    }

    /// Lets the node's HSM make the key for its certificate, and returns the certificate request.
    pub fn request_certificate(&self) -> Result<String> {
        self.output_of("certificate-request")
    }

    /// Uses the file `join` beside the configuration. Returns the certificate request, if the node's key is in its HSM.
    pub fn join(&self) -> Result<String> {
        self.output_of("join --file join")
    }

    pub fn output_of(&self, task: &str) -> Result<String> {
        let before = self.log_bytes();
        let mut command = self.command(Some(task))?;
        let made = command.stdout(Stdio::piped()).spawn()?.wait_with_output()?;
        if !made.status.success() {
            bail!("conclaved {task} failed: {}", self.log_since(before));
        }
        Ok(String::from_utf8(made.stdout)?)
    }

    /// Starts the process and does not wait for anything.
    pub fn spawn(&mut self) -> Result<()> {
        if self.child.is_some() {
            bail!("node {} runs already", self.id);
        }
        self.child = Some(
            self.command(None)?
                .spawn()
                .context("conclaved does not start")?,
        );
        Ok(())
    }

    /// Starts the process and waits until it ends by itself, for 20 seconds at most.
    pub async fn run_to_its_end(&mut self) -> Result<Exit> {
        let begun = Instant::now();
        self.spawn()?;
        let child = self.child.take().context("it was just started")?;
        self.ended(child, begun, Duration::from_secs(20)).await
    }

    /// Whether no process runs: it has ended by itself, was stopped, or was never started.
    pub fn has_ended(&mut self) -> Result<bool> {
        match &mut self.child {
            None => Ok(true),
            Some(child) => Ok(child.try_wait()?.is_some()),
        }
    }

    /// How the process ended, if it ended by itself since its start. The node then counts as not started.
    pub fn reap(&mut self) -> Result<Option<ExitStatus>> {
        let Some(child) = &mut self.child else {
            return Ok(None);
        };
        let status = child.try_wait()?;
        if status.is_some() {
            self.child = None;
        }
        Ok(status)
    }

    /// Like [`Node::kill`], but the process need not run.
    pub fn stop_now(&mut self) -> Result<()> {
        if self.reap()?.is_none() && self.child.is_some() {
            self.kill()?;
        }
        Ok(())
    }

    pub fn kill(&mut self) -> Result<()> {
        self.signal(Signal::KILL)?;
        let mut child = self.child.take().context("it was just signalled")?;
        child.wait()?;
        Ok(())
    }

    /// Stops the process, and returns when all its threads have stopped. On a busy machine, they run on after the signal was sent.
    pub fn freeze(&self) -> Result<()> {
        self.signal(Signal::STOP)?;
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(self.process_id()?), options)?;
        Ok(())
    }

    pub fn thaw(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// Sends SIGTERM and waits for the end, for 20 seconds at most.
    pub async fn terminate(&mut self) -> Result<Exit> {
        self.end_by(Signal::TERM).await
    }

    /// Sends a signal that ends the process, and waits for the end, for 20 seconds at most.
    pub async fn end_by(&mut self, signal: Signal) -> Result<Exit> {
        let begun = Instant::now();
        self.signal(signal)?;
        let child = self.child.take().context("it was just signalled")?;
        self.ended(child, begun, Duration::from_secs(20)).await
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(self.process_id()?, signal)?)
    }

    fn process_id(&self) -> Result<Pid> {
        Pid::from_raw(i32::try_from(self.pid()?)?).context("a process id")
    }

    fn command(&self, task: Option<&str>) -> Result<Command> {
        let log = File::options().create(true).append(true).open(&self.log)?;
        let program = binary("conclaved")?;
        let mut command = match self.prefix.split_first() {
            None => Command::new(program),
            Some((first, rest)) => {
                let mut command = Command::new(first);
                command.args(rest).arg(program);
                command
            }
        };
        let task = task.into_iter().flat_map(str::split_whitespace);
        command.args(task).arg("--config").arg(&self.config);
        command.env("SOFTHSM2_CONF", &self.softhsm_conf);
        // As in cluster/deploy/conclaved.service.
        command.env("MALLOC_MMAP_THRESHOLD_", "131072");
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        // If there is a core dump, it is in the node's own directory.
        command.current_dir(
            self.config
                .parent()
                .context("a configuration has a directory")?,
        );
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        Ok(command)
    }

    async fn ended(&self, mut child: Child, begun: Instant, limit: Duration) -> Result<Exit> {
        let what = format!("the end of node {}", self.id);
        let waited = until_in(limit, &what, async || child.try_wait().ok().flatten()).await;
        let status: ExitStatus = match waited {
            Ok(status) => status,
            Err(error) => {
                child.kill()?;
                child.wait()?;
                return Err(error);
            }
        };
        Ok(Exit {
            code: status.code(),
            dumped_core: status.core_dumped(),
            took: begun.elapsed(),
            log: self.log(),
        })
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // The process may have ended already. Then there is nothing to do.
            drop(child.kill());
            drop(child.wait());
        }
    }
}
