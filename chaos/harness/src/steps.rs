//! Steps that many tests and programs take on a running cluster.

use super::cluster::Cluster;
use super::poll::{until, until_in};
use super::requests;
use anyhow::{Context as _, Result, ensure};
use conclave_client::v1::{EncryptRequest, NodeStatus};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// Concurrent calls that fill a disk.
const WRITERS: usize = 32;
/// The largest context that a record may have.
const CONTEXT_BYTES: usize = (8 << 10) - 16;

impl Cluster {
    /// The key is protected in software.
    pub async fn create_key(&self, name: &str) -> Result<()> {
        let request = requests::create_key(name);
        self.client("admin")?.create_key(request).await?;
        Ok(())
    }

    pub async fn grant(&self, principal: &str, keyring: &str, role: &str) -> Result<()> {
        let request = requests::grant(principal, keyring, role);
        self.client("admin")?.change_rules(request).await?;
        Ok(())
    }

    /// Encrypts as `app` at any node, and returns the ciphertext.
    pub async fn encrypt(&self, key: &str, plaintext: &[u8]) -> Result<Vec<u8>> {
        let request = requests::encrypt(key, plaintext);
        Ok(self.client("app")?.encrypt(request).await?.ciphertext)
    }

    /// Like [`Cluster::encrypt`], but at this node only.
    pub async fn encrypt_at(&self, id: u64, key: &str, plaintext: &[u8]) -> Result<Vec<u8>> {
        let app = self.client_at("app", id)?;
        let request = requests::encrypt(key, plaintext);
        Ok(app.encrypt(request).await?.ciphertext)
    }

    /// Checks that this node decrypts the ciphertext for `app`, and that the result is `plaintext`.
    pub async fn must_open_at(&self, id: u64, ciphertext: &[u8], plaintext: &[u8]) -> Result<()> {
        let request = requests::decrypt(ciphertext);
        let opened = self.client_at("app", id)?.decrypt(request).await?.plaintext;
        ensure!(opened.expose() == plaintext, "node {id} opens it wrongly");
        Ok(())
    }

    /// Runs `conclave` as `admin` with the words of `line`. Returns the output, or fails if the command fails.
    pub async fn admin(&self, line: &str) -> Result<String> {
        let ran = self.run("admin", line).await?.must_succeed()?;
        Ok(String::from_utf8(ran.stdout)?)
    }

    /// One of the first three nodes that does not lead.
    pub async fn follower(&self) -> Result<u64> {
        let leader = self.leader().await?;
        Self::others(leader).next().context("a follower")
    }

    /// Waits, for 20 seconds at most, until a node's status passes `check`. The error says "node N `what`".
    pub async fn until(
        &self,
        id: u64,
        what: &str,
        check: impl Fn(&NodeStatus) -> bool,
    ) -> Result<NodeStatus> {
        let passes = async || self.status(id).await.ok().filter(&check);
        until(&format!("node {id} {what}"), passes).await
    }

    /// Starts a node, waits until it has caught up, and unseals it.
    pub async fn rejoin(&mut self, id: u64) -> Result<()> {
        self.boot(id).await?;
        self.catches_up(id).await?;
        self.unseal(id).await
    }

    pub fn kill_all(&mut self) -> Result<()> {
        for id in self.members() {
            self.node(id).kill()?;
        }
        Ok(())
    }

    /// Causes an erasure, which makes all three nodes take a snapshot and purge their logs.
    pub async fn purge_logs(&self, limit: Duration) -> Result<()> {
        self.admin("audit forget 1").await?;
        until_in(limit, "the erasure", async || {
            let said = self.admin("audit list --limit 9").await.ok()?;
            (said.matches("EraseKeyMaterial").count() == 3).then_some(())
        })
        .await
    }

    /// Writes large records until a node with a full disk reports a fault. A database has room in reserve.
    pub async fn use_up_disk(&self, id: u64, key: &str) -> Result<()> {
        // The node itself soon refuses callers who fill its disk.
        let other = Self::others(id).next().context("another node")?;
        let app = self.client_from("app", other)?;
        let context = BTreeMap::from([("k".to_owned(), "x".repeat(CONTEXT_BYTES))]);
        until(&format!("the storage of node {id} fails"), async || {
            let request = || EncryptRequest {
                context: context.clone(),
                ..requests::encrypt(key, b"x")
            };
            // Some calls fail with the node. That is what they are for.
            drop(join_all((0..WRITERS).map(|_| app.encrypt(request()))).await);
            let status = self.status(id).await.ok()?;
            (!status.storage_fault.is_empty()).then_some(())
        })
        .await
    }
}
