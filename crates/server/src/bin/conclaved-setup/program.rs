//! Runs `conclaved` as the node's user. It gets no terminal, so it can neither read what root types nor type as root.

use crate::files::{CONFIG, HOME, USER};
use crate::system::require_success;
use crate::variables::{self, Variable};
use anyhow::{Context as _, Result};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, IsTerminal as _, PipeReader, PipeWriter, Seek as _, Write as _};
use std::os::fd::AsFd as _;
use tokio::io::AsyncWrite;
use tokio::net::unix::pipe::Receiver;
use tokio::process::{Child, Command};

pub(crate) const CONCLAVED: &str = "/usr/bin/conclaved";

/// One run of `conclaved`.
pub(crate) struct Call<'a> {
    pub(crate) arguments: Vec<OsString>,
    /// `None`: our own standard input.
    pub(crate) input: Option<&'a [u8]>,
    /// Besides those of `node.env`.
    pub(crate) variables: &'a [Variable],
}

/// The standard streams for a program.
pub(crate) struct Streams {
    pub(crate) input: File,
    pub(crate) output: PipeWriter,
    pub(crate) errors: PipeWriter,
}

/// A process that is stopped when we are interrupted.
struct Running(Child);

impl<'a> Call<'a> {
    pub(crate) fn new(arguments: &[impl AsRef<OsStr>]) -> Self {
        let mut all = vec!["--config".into(), CONFIG.into()];
        all.extend(arguments.iter().map(OsString::from));
        Self {
            arguments: all,
            input: None,
            variables: &[],
        }
    }

    pub(crate) fn with_input(self, input: &'a [u8]) -> Self {
        let input = Some(input);
        Self { input, ..self }
    }

    /// Runs `conclaved` outside the sandbox, where it sees the files that its arguments name.
    pub(crate) async fn run(self, output: impl AsyncWrite + Unpin) -> Result<()> {
        let mut command = as_user(&[&variables::of_node()?, self.variables].concat());
        command.arg(CONCLAVED).args(&self.arguments);
        let run = async move |streams: Streams| {
            command.stdin(streams.input);
            command.stdout(streams.output).stderr(streams.errors);
            finish(command).await
        };
        relay(self.input, output, run).await
    }
}

/// Begins a command that runs its arguments as the node's user, in a session of its own, with these variables.
///
/// The values can be secret, so they are in no argument. They can load libraries, so they travel under other names, and `env` gives them
/// their own only after root's rights are gone.
pub(crate) fn as_user(variables: &[Variable]) -> Command {
    let usual = [
        Variable::new("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"),
        Variable::new("HOME", HOME),
        Variable::new("USER", USER),
    ];
    let mut command = Command::new("/usr/bin/setsid");
    command.env_clear();
    let mut assignments = Vec::new();
    for Variable { name, value } in usual.iter().chain(variables) {
        command.env(format!("FOR_USER_{name}"), value);
        assignments.push(format!("{name}=${{FOR_USER_{name}}}"));
    }
    command.args(["/usr/bin/setpriv", "--reuid", USER, "--regid", USER]);
    command.args(["--init-groups", "--no-new-privs"]);
    command.args(["/usr/bin/env", "--ignore-environment", "--split-string"]);
    command.arg(assignments.join(" "));
    command
}

/// Runs the command to its end, and fails if it fails.
pub(crate) async fn finish(mut command: Command) -> Result<()> {
    let mut running = Running(command.spawn().context("a program does not start")?);
    require_success(running.0.wait().await?)
}

/// Gives `run` streams that are no terminal, and passes on what is written into them: to `output`, and to our standard error.
pub(crate) async fn relay(
    input: Option<&[u8]>,
    output: impl AsyncWrite + Unpin,
    run: impl AsyncFnOnce(Streams) -> Result<()>,
) -> Result<()> {
    let ((output_reader, output_writer), (error_reader, error_writer)) = (io::pipe()?, io::pipe()?);
    let streams = Streams {
        input: match input {
            None if !io::stdin().is_terminal() => io::stdin().as_fd().try_clone_to_owned()?.into(),
            bytes => in_memory(bytes.unwrap_or_default())?,
        },
        output: output_writer,
        errors: error_writer,
    };
    let (ran, output, errors) = tokio::join!(
        run(streams),
        copy(output_reader, output),
        copy(error_reader, tokio::io::stderr())
    );
    ran?;
    output.and(errors).context("cannot write the output")?;
    Ok(())
}

/// Returns a file with these bytes that is on no disk.
pub(crate) fn in_memory(bytes: &[u8]) -> io::Result<File> {
    let mut file = File::from(memfd_create("input", MemfdFlags::CLOEXEC)?);
    file.write_all(bytes)?;
    file.rewind()?;
    Ok(file)
}

async fn copy(from: PipeReader, mut to: impl AsyncWrite + Unpin) -> io::Result<u64> {
    tokio::io::copy(&mut Receiver::from_owned_fd(from.into())?, &mut to).await
}

impl Drop for Running {
    fn drop(&mut self) {
        // A child that has ended has no id.
        if let Some(pid) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process(pid, Signal::TERM);
            let _ = waitpid(Some(pid), WaitOptions::empty());
        }
    }
}
