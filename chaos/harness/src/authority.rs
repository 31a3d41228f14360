//! The holder of a test cluster's authority, who runs `conclave cluster plan` and `conclave authority admit`.

use super::binaries::binary;
use anyhow::{Context as _, Result, ensure};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const PASSPHRASE: &str = "a passphrase for tests";

/// Works in one folder, which then has `authority` and `invitations`.
pub(crate) struct Authority {
    dir: PathBuf,
    pub(crate) cluster_id: [u8; 16],
}

impl Authority {
    /// Plans a cluster whose administrator is `admin`. `options` name the nodes and their HSM.
    pub(crate) fn plan(dir: &Path, options: &[String]) -> Result<Self> {
        fs::write(dir.join("authority.passphrase"), PASSPHRASE)?;
        // `Ceremony` names the custodians. `BareTls` expects the loopback address, whatever it dials.
        let line = "cluster plan --admin admin --custodian alice,bob --backup-to none --name localhost,127.0.0.1";
        let planned = output_of(conclave(dir, line)?.args(options))?;
        let planned: serde_json::Value = serde_json::from_str(&planned)?;
        let mut cluster_id = [0; 16];
        let id = planned["cluster_id"].as_str().context("a cluster's id")?;
        hex::decode_to_slice(id, &mut cluster_id)?;
        let dir = dir.to_owned();
        Ok(Self { dir, cluster_id })
    }

    /// Gives all nodes their certificates. They must listen.
    pub(crate) async fn admit(&self) -> Result<()> {
        let command = conclave(&self.dir, "authority admit --timeout 60s")?;
        let output = tokio::process::Command::from(command).output().await?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "no node was admitted: {said}");
        Ok(())
    }

    pub(crate) fn invitation(&self, node: u64) -> PathBuf {
        self.dir.join(format!("invitations/node{node}.invitation"))
    }

    /// Returns the authority's certificate and its key, in PEM, for the certificates that no command would issue.
    pub(crate) fn export(&self) -> Result<(String, String)> {
        let mut openssl = Command::new("openssl");
        let line = "pkey -in authority/authority-1.key -passin file:authority.passphrase";
        let key = output_of(openssl.args(line.split(' ')).current_dir(&self.dir))?;
        Ok((fs::read_to_string(self.dir.join("authority/ca.pem"))?, key))
    }
}

fn conclave(dir: &Path, line: &str) -> Result<Command> {
    let mut command = Command::new(std::path::absolute(binary("conclave")?)?);
    let options = "--authority authority --passphrase-file authority.passphrase --output json";
    command.args(line.split(' ')).args(options.split(' '));
    command.current_dir(dir).env_clear().env("HOME", dir);
    command.stdin(std::process::Stdio::null());
    Ok(command)
}

/// Runs a command, and returns its output. Fails with its errors if it fails.
pub(crate) fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output();
    let output = output.with_context(|| format!("{command:?} does not start"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} has failed: {said}");
    Ok(String::from_utf8(output.stdout)?)
}
