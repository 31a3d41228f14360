//! Runs `conclaved` in the sandbox of its service. `systemd-run` cannot take the settings of another unit, so we write a twin of the unit.

use crate::files;
use crate::program::{CONCLAVED, Call, Streams, finish, relay};
use crate::system::{Exited, property, show_journal, systemctl, warn};
use crate::variables::{self, Variable};
use anyhow::{Result, ensure};
use std::ffi::OsStr;
use std::fs;
use std::os::fd::{AsRawFd as _, RawFd};
use std::path::Path;
use std::time::Instant;
use tokio::process::Command;

const UNITS: &str = "/run/systemd/system";

/// A unit with all settings of the service, which runs `conclaved` once. It is removed when it is dropped.
struct Twin {
    name: String,
    unit_file: String,
    variables_file: String,
}

pub(crate) async fn run(call: Call<'_>) -> Result<()> {
    if !Path::new(UNITS).is_dir() {
        warn("systemd does not run, so this says nothing about the sandbox of the service.");
        return call.run(tokio::io::stdout()).await;
    }
    variables::of_node()?;
    if property("conclaved", "NeedDaemonReload")? != "no" {
        systemctl(&["daemon-reload"])?;
    }
    ensure!(
        property("conclaved", "LoadState")? == "loaded",
        "systemd cannot load the service. See: systemctl status conclaved"
    );
    let run = async |streams| Twin::new().run(&call, &streams).await;
    let outcome = relay(call.input, tokio::io::stdout(), run).await;
    outcome.inspect_err(|_| {
        warn("if conclaved lacks a file or a device, its sandbox may be the cause (manual: Install).");
    })
}

impl Twin {
    fn new() -> Self {
        let name = format!("conclaved-setup-{}.service", std::process::id());
        Self {
            unit_file: format!("{UNITS}/{name}"),
            variables_file: format!("/run/{name}"),
            name,
        }
    }

    async fn run(&self, call: &Call<'_>, streams: &Streams) -> Result<()> {
        let variables: String = call.variables.iter().map(Variable::line).collect();
        files::put(&self.variables_file, "root", &variables)?;
        let unit = settings_of_service()? + &self.own_settings(call, streams);
        files::put(&self.unit_file, "root", &unit)?;
        let (mut start, begun) = (Command::new("systemctl"), Instant::now());
        start.args(["--quiet", "start", &self.name]);
        if finish(start).await.is_ok() {
            return Ok(());
        }
        if let Ok(code @ 1..=3) = property(&self.name, "ExecMainStatus")?.parse() {
            return Err(Exited(code).into());
        }
        // Any other status is from systemd or a signal, and only the journal explains it.
        show_journal(&self.name, begun.elapsed(), &[])?;
        Err(Exited(1).into())
    }

    fn own_settings(&self, call: &Call<'_>, streams: &Streams) -> String {
        let arguments: Vec<_> = call.arguments.iter().map(|word| quoted(word)).collect();
        let ours = |fd: RawFd| format!("file:/proc/{}/fd/{fd}", std::process::id());
        // An empty value deletes the values that came before.
        format!(
            "\n
[Service]
ExecCondition=
ExecStartPre=
ExecStart=
ExecStartPost=
ExecStop=
ExecStopPost=
SuccessExitStatus=
PIDFile=
ExecStart={CONCLAVED} {arguments}
Type=oneshot
Restart=no
TimeoutStartSec=infinity
RuntimeDirectoryPreserve=yes
EnvironmentFile={variables}
StandardInput={input}
StandardOutput={output}
StandardError={errors}
",
            arguments = arguments.join(" "),
            variables = self.variables_file,
            input = ours(streams.input.as_raw_fd()),
            output = ours(streams.output.as_raw_fd()),
            errors = ours(streams.errors.as_raw_fd()),
        )
    }
}

impl Drop for Twin {
    fn drop(&mut self) {
        for verb in ["stop", "reset-failed"] {
            // Both complain if systemd has forgotten the unit already.
            let mut command = std::process::Command::new("systemctl");
            drop(command.args([verb, &self.name]).output());
        }
        drop(fs::remove_file(&self.unit_file));
        drop(fs::remove_file(&self.variables_file));
    }
}

/// Returns the service's unit and its drop-ins as one text, in which only the sections `[Service]` count.
fn settings_of_service() -> Result<String> {
    let unit = property("conclaved", "FragmentPath")?;
    let drop_ins = property("conclaved", "DropInPaths")?;
    let mut settings = String::new();
    for file in unit.split_whitespace().chain(drop_ins.split_whitespace()) {
        // systemd ignores sections whose names begin with X-, and the lines before the first section of a file.
        settings += "\n\n[X-Start]\n";
        for line in files::read(file)?.lines() {
            let is_ignored = matches!(line.trim(), "[Unit]" | "[Install]");
            settings.extend([if is_ignored { "[X-Ignored]" } else { line }, "\n"]);
        }
    }
    Ok(settings)
}

/// Quotes an argument for `ExecStart`, so that systemd expands nothing in it.
fn quoted(argument: &OsStr) -> String {
    let escaped = argument.as_encoded_bytes().escape_ascii().to_string();
    format!("\"{}\"", escaped.replace('$', "$$").replace('%', "%%"))
}
