//! Runs a guide's commands in one shell, in a directory of its own.

use crate::guides::guide::{Guide, Step};
use crate::guides::matching::matches;
use anyhow::{Context as _, Result};
use conclave_harness::{Cluster, NODES, binary, prerequisite};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// The principals behind `--profile` in the guides, as in `cluster/dev/lib.sh`. They have only the roles that `make up`
/// and the guides themselves grant.
const PROFILES: [&str; 7] = [
    "app", "ciso", "clerk", "dpo", "lead", "migrator", "operator",
];
/// Replaces `cargo run … --example NAME`: runs only the example, which is built already.
const CARGO: &str = "cargo() { \"$EXAMPLES/${*: -1}\"; }\n";
const GUIDE_MAX: Duration = Duration::from_secs(60);

/// Runs a guide's commands, and returns every difference from what the guide says.
pub(crate) async fn follow(cluster: &Cluster, guide: &Guide) -> Result<Vec<String>> {
    let (home, records) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let profiles = records.path().join("profiles.toml");
    write_profiles(cluster, &profiles)?;
    let run = shell(cluster, home.path(), records.path())?
        .env("CONCLAVE_CONFIG", profiles)
        .arg(write_script(guide, records.path())?)
        .spawn()?;
    compare(guide, run, &records, GUIDE_MAX).await
}

/// Waits for a shell that runs the script of [`write_script`], and returns every difference from what the guide says.
pub(crate) async fn compare(
    guide: &Guide,
    shell: Child,
    records: &TempDir,
    limit: Duration,
) -> Result<Vec<String>> {
    let ended = timeout(limit, shell.wait_with_output()).await;
    let mut faults = Vec::new();
    for (number, step) in guide.steps.iter().enumerate() {
        let Some((seen, code)) = record(records, number)? else {
            let why = match &ended {
                Ok(output) => {
                    let said = output.as_ref().map_or(&b""[..], |it| &it.stderr);
                    String::from_utf8_lossy(said).into_owned()
                }
                Err(_) => format!("it did not end within {limit:?}"),
            };
            faults.push(report(guide, step, &why, "none"));
            break;
        };
        let expected: Vec<&str> = step.expected.iter().map(String::as_str).collect();
        let lines: Vec<&str> = seen.trim_end().lines().collect();
        if !matches(&expected, &lines) || (code != "0") != step.is_refused() {
            faults.push(report(guide, step, &seen, &code));
        }
    }
    Ok(faults)
}

/// What a command printed, and its exit code. `None` if the command did not end.
fn record(records: &TempDir, number: usize) -> Result<Option<(String, String)>> {
    let path = |what: &str| records.path().join(format!("{number}.{what}"));
    if !path("code").exists() {
        return Ok(None);
    }
    let seen = String::from_utf8_lossy(&fs::read(path("seen"))?).into_owned();
    let code = fs::read_to_string(path("code"))?.trim().to_owned();
    Ok(Some((seen, code)))
}

/// Sources each command from a file of its own, as if it were typed: variables that it sets stay set.
pub(crate) fn write_script(guide: &Guide, records: &Path) -> Result<PathBuf> {
    let mut script = String::from(CARGO);
    for (number, step) in guide.steps.iter().enumerate() {
        let at = records.join(number.to_string()).display().to_string();
        fs::write(&at, format!("{}\n", step.command))?;
        writeln!(
            script,
            ". '{at}' >'{at}.seen' 2>&1 </dev/null\necho $? >'{at}.code.new'; mv '{at}.code.new' '{at}.code'"
        )?;
    }
    let path = records.join("script");
    fs::write(&path, script)?;
    Ok(path)
}

/// A shell with these folders as its `PATH`, and without the user's own settings.
pub(crate) fn new_shell(home: &Path, path: &str) -> Command {
    let mut shell = Command::new("bash");
    shell
        .env_clear()
        .env("PATH", path)
        .env("HOME", home)
        .env("LC_ALL", "C.UTF-8")
        .current_dir(home)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    shell
}

/// A shell as after `. cluster/dev/run/env`.
fn shell(cluster: &Cluster, home: &Path, target: &Path) -> Result<Command> {
    let layout = cluster.layout();
    let admin = layout.principal("admin")?;
    let conclave = binary("conclave")?;
    let bin = conclave.parent().context("a program is in a directory")?;
    // The guides name the files of a release build, whichever build is tested.
    std::os::unix::fs::symlink(bin, target.join("release"))?;
    let clients = prerequisite(&["clients"])?;
    let path = std::env::var("PATH").unwrap_or_default();
    let endpoints: Vec<&str> = NODES.map(|id| layout.api(id)).collect();
    let web: Vec<&str> = NODES.map(|id| layout.web(id)).collect();
    let mut shell = new_shell(home, &format!("{}:{path}:{clients}", bin.display()));
    shell
        .env("EXAMPLES", bin.join("examples"))
        .env("CARGO_TARGET_DIR", target)
        .env("CONCLAVE_ENDPOINTS", endpoints.join(","))
        .env("CONCLAVE_WEB", web.join(","))
        .env("CONCLAVE_CA", layout.pki().ca())
        .env("CONCLAVE_CERT", admin.cert)
        .env("CONCLAVE_CERT_KEY", admin.key);
    Ok(shell)
}

fn write_profiles(cluster: &Cluster, path: &Path) -> Result<()> {
    let layout = cluster.layout();
    let endpoints: Vec<&str> = NODES.map(|id| layout.api(id)).collect();
    let mut text = String::new();
    for name in PROFILES {
        let files = layout.principal(name)?;
        writeln!(
            text,
            "[profiles.{name}]\nendpoints = {endpoints:?}\nca = \"{}\"\ncert = \"{}\"\ncert_key = \"{}\"",
            layout.pki().ca().display(),
            files.cert.display(),
            files.key.display()
        )?;
    }
    let (web, ca) = (layout.web(1), layout.pki().ca());
    writeln!(
        text,
        "[profiles.me]\nendpoints = {endpoints:?}\nweb = [{web:?}]\nca = \"{}\"",
        ca.display()
    )?;
    Ok(fs::write(path, text)?)
}

fn report(guide: &Guide, step: &Step, seen: &str, code: &str) -> String {
    let indented = |text: &str| -> String {
        let mut indented = String::new();
        for line in text.trim_end().lines() {
            let _ = writeln!(indented, "    {line}");
        }
        indented
    };
    let (folder, file, line) = (guide.folder, &guide.file, step.line);
    format!(
        "docs/{folder}/{file}:{line}: $ {}\n  expected{}:\n{}  seen, exit code {code}:\n{}",
        step.command,
        if step.is_refused() {
            ", and to fail"
        } else {
            ""
        },
        indented(&step.expected.join("\n")),
        indented(seen)
    )
}
