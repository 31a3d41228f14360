//! Plays the API server of Kubernetes: a client in Python calls `conclave-kms-plugin`, and this calls a real cluster.

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_harness::{
    Cluster, Options, audit_log, binary, python_with, records_of, refusal, requests, until,
    until_in,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, Command};
use tonic::Code;

const KEY: &str = "demo/etcd";
const SEED: &[u8] = b"the seed of an API server's keys";
const STATUS_MAX: Duration = Duration::from_secs(60);
/// The ids that the API server gives an encryption and a decryption.
const UIDS: [&str; 2] = [
    "8f14e45f-ceea-467a-9a36-dedd4bea2543",
    "c9f0f895-fb98-4b91-99f5-1fd0297e236d",
];

/// Runs the plugin as principal `app`.
struct Plugin {
    child: Child,
    socket: PathBuf,
    python: String,
}

/// What Kubernetes stores beside the data.
struct Encrypted {
    ciphertext: String,
    key_id: String,
}

fn command(cluster: &Cluster, socket: &PathBuf) -> Result<Command> {
    let mut command = Command::new(binary("conclave-kms-plugin")?);
    command
        .args(["--key", KEY, "--socket"])
        .arg(socket)
        .env_clear()
        .envs(cluster.layout().environment("app", &cluster.members())?)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    Ok(command)
}

impl Plugin {
    async fn start(cluster: &Cluster) -> Result<Self> {
        let socket = cluster.layout().dir().join("kms.sock");
        let child = command(cluster, &socket)?.spawn()?;
        until("the plugin's socket", async || {
            socket.exists().then_some(())
        })
        .await?;
        Ok(Self {
            child,
            socket,
            python: python_with("grpc")?,
        })
    }

    async fn call(&self, method: &str, fields: Value) -> Result<Value> {
        let ran = Command::new(&self.python)
            .arg("tests/cluster/kubernetes/api_server.py")
            .arg(&self.socket)
            .args([method, &fields.to_string()])
            .output()
            .await?;
        let why = String::from_utf8_lossy(&ran.stderr);
        ensure!(ran.status.success(), "{method}: {why}");
        Ok(serde_json::from_slice(&ran.stdout)?)
    }

    async fn encrypt(&self) -> Result<Encrypted> {
        let fields = json!({"plaintext": BASE64_STANDARD.encode(SEED), "uid": UIDS[0]});
        let answer = self.call("Encrypt", fields).await?;
        let text = |name: &str| {
            let text = answer[name].as_str().map(str::to_owned);
            text.with_context(|| format!("no {name} in {answer}"))
        };
        Ok(Encrypted {
            ciphertext: text("ciphertext")?,
            key_id: text("keyId")?,
        })
    }

    async fn decrypt(&self, encrypted: &Encrypted) -> Result<Value> {
        let Encrypted { ciphertext, key_id } = encrypted;
        let fields = json!({"ciphertext": ciphertext, "keyId": key_id, "uid": UIDS[1]});
        self.call("Decrypt", fields).await
    }

    async fn opens(&self, encrypted: &Encrypted) -> Result<()> {
        let answer = self.decrypt(encrypted).await?;
        let expected = json!({"plaintext": BASE64_STANDARD.encode(SEED)});
        ensure!(answer == expected, "{answer}");
        Ok(())
    }

    /// Polls the status until it is as expected. The plugin may repeat the last good answer for 10 seconds.
    async fn status_becomes(&self, expected: &Value) -> Result<()> {
        let what = format!("the status {expected}");
        let is_expected = |answer: &Value| {
            let fields = expected.as_object().into_iter().flatten();
            fields.into_iter().all(|(name, it)| answer[name] == *it)
        };
        until_in(STATUS_MAX, &what, async || {
            let answer = self.call("Status", json!({})).await.ok()?;
            is_expected(&answer).then_some(())
        })
        .await
    }

    /// Sends SIGTERM, and checks that the plugin cleans up.
    async fn stop(mut self) -> Result<()> {
        let pid = self.child.id().context("the plugin has ended by itself")?;
        let pid = Pid::from_raw(i32::try_from(pid)?).context("a process id")?;
        kill_process(pid, Signal::TERM)?;
        let ended = self.child.wait().await?;
        ensure!(ended.success() && !self.socket.exists(), "{ended}");
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_api_server_keeps_its_seeds_under_a_key() -> Result<()> {
    let cluster = Cluster::start(Options::default()).await?;
    let (admin, app) = (cluster.client("admin")?, cluster.client("app")?);
    let key = admin.create_key(requests::create_key(KEY)).await?;
    let key_id = |version: u32| format!("{}/{version}", hex::encode(&key.key_id));
    let plugin = Plugin::start(&cluster).await?;
    let mode = fs::metadata(&plugin.socket)?.permissions().mode();
    ensure!(mode & 0o777 == 0o600, "{mode:o}");
    let healthy = |version| json!({"version": "v2", "healthz": "ok", "keyId": key_id(version)});

    plugin.status_becomes(&healthy(1)).await?;
    let old = plugin.encrypt().await?;
    ensure!(old.key_id == key_id(1), "{}", old.key_id);
    plugin.opens(&old).await?;
    // The ids of the API server are in the audit log.
    let log = audit_log(&admin).await?;
    for (uid, operation) in UIDS.into_iter().zip(["Encrypt", "Decrypt"]) {
        let id = hex::decode(uid.replace('-', ""))?;
        let found: Vec<_> = records_of(&log, &id).map(|it| &it.operation).collect();
        ensure!(found == [operation], "{uid}: {found:?}");
    }
    // The ciphertext is of no use outside Kubernetes.
    let message = BASE64_STANDARD.decode(&old.ciphertext)?;
    let refused = refusal(app.decrypt(requests::decrypt(&message)).await)?;
    refused.must_be(Code::InvalidArgument, "CIPHERTEXT_INVALID", "")?;

    admin.rotate_key(requests::rotate_key(KEY)).await?;
    plugin.status_becomes(&healthy(2)).await?;
    let new = plugin.encrypt().await?;
    ensure!(new.key_id == key_id(2), "{}", new.key_id);
    plugin.opens(&old).await?;
    plugin.opens(&new).await?;

    admin
        .change_rules(requests::revoke("app", "demo", "user"))
        .await?;
    let denied = json!({"code": "PERMISSION_DENIED"});
    let answer = plugin.decrypt(&new).await?;
    ensure!(answer["code"] == denied["code"], "{answer}");
    plugin.status_becomes(&denied).await?;

    let second = command(&cluster, &plugin.socket)?.output().await?;
    let said = String::from_utf8_lossy(&second.stderr);
    ensure!(!second.status.success() && said.contains("another process listens"));
    plugin.stop().await?;
    cluster.finish()
}
