//! Replaces the custodians, the root key and the KEK of a real cluster, with the commands that people type (P8).

use anyhow::{Context as _, Result, ensure};
use conclave_client::v1::{self, Protection, SealState};
use conclave_harness::{Cluster, History, NODES, Options, refusal, requests, until_in};
use std::fs;
use std::time::Duration;

/// The custodians after a handover. Two of them unseal. Only alice was a custodian before.
const NEW: [&str; 3] = ["alice", "frank", "grace"];
const CHOICE: &str = "--threshold 2 --custodian alice --custodian frank --custodian grace";

struct World {
    cluster: Cluster,
    /// One for each protection.
    ciphertexts: Vec<Vec<u8>>,
    /// Whether all nodes are killed after each step.
    crashes: bool,
    /// Whether the new shares count.
    is_new: bool,
}

impl World {
    async fn start(crashes: bool) -> Result<Self> {
        let mut cluster = Cluster::prepare(Options::default())?;
        if !crashes {
            for id in NODES {
                cluster.layout().edit_config(
                    id,
                    "residency = \"session\"",
                    "residency = \"token\"",
                )?;
            }
        }
        cluster.boot_all().await?;
        cluster.found().await?;
        let mut world = Self {
            cluster,
            ciphertexts: Vec::new(),
            crashes,
            is_new: false,
        };
        for (key, protection) in [
            ("demo/soft", Protection::Software),
            ("demo/hard", Protection::Hsm),
        ] {
            world
                .cluster
                .client("admin")?
                .create_key(requests::create_key_with(key, protection))
                .await?;
            let made = world.cluster.encrypt(key, b"old").await?;
            world.ciphertexts.push(made);
        }
        for hand in &world.cluster.ceremony().hands {
            fs::write(world.file(&hand.name, "old.key"), &hand.identity)?;
            fs::write(world.file(&hand.name, "old.age"), &hand.encrypted)?;
        }
        Ok(world)
    }

    fn file(&self, who: &str, what: &str) -> String {
        format!("{}/{who}-{what}", self.cluster.layout().dir().display())
    }

    /// Runs `conclave custody`. In `line`, `@` begins the name of one of the person's files.
    async fn custody(&self, who: &str, line: &str) -> Result<String> {
        let line = format!("custody {}", line.replace('@', &self.file(who, "")));
        let ran = self.cluster.run(who, &line).await?;
        let shown = String::from_utf8(ran.stdout.clone())?;
        ran.must_succeed()
            .with_context(|| format!("{who}: {line}\n{shown}"))?;
        Ok(shown)
    }

    async fn status(&self) -> Result<v1::CustodyStatus> {
        for id in NODES {
            self.cluster.catches_up(id).await?;
        }
        Ok(self
            .cluster
            .client("admin")?
            .custody_status(v1::CustodyStatusRequest {})
            .await?)
    }

    async fn by_quorum(&self, line: &str) -> Result<()> {
        let (names, age): (&[_], _) = if self.is_new {
            (&NEW[1..], "new")
        } else {
            (&["alice", "bob", "carol"], "old")
        };
        self.status().await?;
        for name in names {
            self.custody(
                name,
                &format!("{line} --share @{age}.age --identity @{age}.key"),
            )
            .await?;
        }
        Ok(())
    }

    async fn restart(&mut self) -> Result<()> {
        self.cluster.kill_all()?;
        for id in NODES {
            self.cluster.boot(id).await?;
        }
        self.cluster
            .client("admin")?
            .get_key(requests::get_key("demo/soft"))
            .await?;
        Ok(())
    }

    async fn after_step(&mut self) -> Result<()> {
        if self.crashes {
            self.restart().await?;
            self.by_quorum("unseal").await?;
        }
        for id in NODES {
            for ciphertext in &self.ciphertexts {
                self.cluster.must_open_at(id, ciphertext, b"old").await?;
            }
        }
        Ok(())
    }

    async fn hand_over(&mut self, line: &str, new: &[&str]) -> Result<()> {
        self.custody("admin", line).await?;
        self.after_step().await?;
        let unseen = self.status().await?.handover.context("a handover")?.digest;
        for name in new {
            self.custody(name, "keygen --out @new.key").await?;
            self.custody(name, "join --identity @new.key").await?;
        }
        if !new.is_empty() {
            // This custodian has read the handover before the recipients were there.
            let request = v1::SubmitShareRequest {
                handover_digest: unseen,
                ..self.cluster.ceremony().share(0)
            };
            ensure!(
                refusal(self.cluster.client("alice")?.submit_share(request).await)?.reason
                    == "HANDOVER_STATE"
            );
        }
        let approve = format!(
            "approve {}",
            hex::encode(self.status().await?.handover.context("a handover")?.digest)
        );
        if self.crashes {
            self.custody(
                "erin",
                &format!("{approve} --share @old.age --identity @old.key"),
            )
            .await?;
            self.after_step().await?;
        }
        self.by_quorum(&approve).await?;
        self.after_step().await?;
        for name in new {
            self.custody(name, "accept --identity @new.key --out @new.age")
                .await?;
            self.is_new = new.last() == Some(name);
            self.after_step().await?;
        }
        self.by_quorum("unseal").await?;
        let is_done = async || {
            self.status()
                .await
                .ok()
                .filter(|it| it.renewal.is_none() && it.handover.is_none())
        };
        until_in(Duration::from_secs(60), "the end of the handover", is_done).await?;
        self.after_step().await
    }
}

async fn survives_crashes(line: &str, new: &[&str], generation_and_kek: (u32, u32)) -> Result<()> {
    let mut world = World::start(true).await?;
    world.hand_over(line, new).await?;
    let status = world.status().await?;
    ensure!((status.generation, status.kek) == generation_and_kek);
    world.restart().await?;
    let old = world
        .cluster
        .client_at("alice", 1)?
        .submit_share(world.cluster.ceremony().share(0))
        .await;
    ensure!(old.is_ok() == new.is_empty(), "{old:?}");
    world.cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_reshare_survives_a_crash_after_each_step() -> Result<()> {
    survives_crashes(&format!("reshare {CHOICE}"), &NEW, (1, 1)).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_new_root_key_survives_a_crash_after_each_step() -> Result<()> {
    survives_crashes(&format!("rotate-root {CHOICE}"), &NEW, (2, 2)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_kek_survives_a_crash_after_each_step() -> Result<()> {
    survives_crashes("rotate-kek", &[], (1, 2)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_call_fails_while_the_root_key_and_the_kek_change() -> Result<()> {
    let mut world = World::start(false).await?;
    let history = History::begin(&world.cluster, "demo/hard", "load")?;
    world
        .hand_over(&format!("rotate-root {CHOICE}"), &NEW)
        .await?;
    world.hand_over("rotate-kek", &[]).await?;
    ensure!(history.failures().is_empty(), "{:?}", history.failures());
    let done = history.end().await?;

    // The tokens have the keys of the new root key, so a restart needs no custodians.
    world.restart().await?;
    for id in NODES {
        let is_unsealed = |it: &v1::NodeStatus| it.seal() == SealState::Unsealed;
        world
            .cluster
            .until(id, "unseals itself", is_unsealed)
            .await?;
    }
    done.must_hold(&world.cluster).await?;
    let app = world.cluster.client("app")?;
    for key in &done.keys {
        app.encrypt(requests::encrypt(key, b"x")).await?;
    }

    let replaced = world
        .custody("bob", "unseal --share @old.age --identity @old.key")
        .await;
    ensure!(replaced.is_err(), "a replaced share seems to work");
    let old = hex::encode(&world.cluster.ceremony().answer.set_id);
    ensure!(
        world
            .custody("bob", &format!("discard {old}"))
            .await?
            .contains("identities: alice, carol, dave, erin")
    );
    ensure!(
        world
            .custody("admin", "lost grace")
            .await?
            .contains("warning: only 2 custodians")
    );
    world
        .custody("grace", "rehearse --share @new.age --identity @new.key")
        .await?;
    ensure!(world.status().await?.warning.is_empty());
    world.cluster.finish()
}
