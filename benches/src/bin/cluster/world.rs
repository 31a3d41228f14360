//! The three nodes, and what the commands do to them.

use crate::command::Command;
use crate::trial;
use anyhow::Result;
use conclave_harness::{Cluster, HsmKind, NODES, Options};
use serde_json::{Value, json};

/// The principal that puts on load. It may use and create keys, but only in the keyring of the same name.
pub(crate) const PRINCIPAL: &str = "bench";
/// These principals, `app-1` and so on, may use the keys of the same keyring.
const APPS: u32 = 16;
pub(crate) const KEY: &str = "bench/trial";

pub(crate) struct World {
    pub(crate) cluster: Cluster,
    trials: u32,
}

impl World {
    /// Starts three unsealed nodes with the settings of a node as it is shipped.
    pub(crate) async fn start(hsm: HsmKind) -> Result<Self> {
        let options = Options {
            hsm,
            ..Options::default()
        };
        let cluster = Cluster::start(options).await?;
        for role in ["user", "admin"] {
            cluster.grant(PRINCIPAL, PRINCIPAL, role).await?;
        }
        for app in 1..=APPS {
            cluster
                .grant(&format!("app-{app}"), PRINCIPAL, "user")
                .await?;
        }
        cluster.create_key(KEY).await?;
        Ok(Self { cluster, trials: 0 })
    }

    /// Deletes all files.
    pub(crate) fn finish(self) -> Result<()> {
        self.cluster.finish()
    }

    pub(crate) async fn state(&mut self) -> Result<Value> {
        let leader = self.cluster.leader().await?;
        let mut nodes = Vec::new();
        for id in NODES {
            let pid = self.cluster.node(id).pid().ok();
            let endpoint = self.cluster.layout().api(id);
            nodes.push(json!({ "id": id, "endpoint": endpoint, "pid": pid }));
        }
        let layout = self.cluster.layout();
        let credentials = layout.principal(PRINCIPAL)?;
        let mut apps = Vec::new();
        for name in (1..=APPS).map(|app| format!("app-{app}")) {
            let own = layout.principal(&name)?;
            apps.push(json!({ "name": name, "cert": own.cert, "cert_key": own.key }));
        }
        Ok(json!({
            "apps": apps,
            "dir": layout.dir(),
            "leader": leader,
            "nodes": nodes,
            "ca": layout.pki().ca(),
            "cert": credentials.cert,
            "cert_key": credentials.key,
            "key": KEY,
        }))
    }

    /// Returns when the command is done.
    pub(crate) async fn obey(&mut self, command: Command) -> Result<Value> {
        match command {
            Command::State => return self.state().await,
            Command::Kill(ids) => {
                for id in ids {
                    self.cluster.node(id).kill()?;
                }
            }
            Command::Terminate(ids) => {
                for id in ids {
                    self.cluster.node(id).terminate().await?;
                }
            }
            Command::Start(ids) => {
                for id in &ids {
                    self.cluster.node(*id).spawn()?;
                }
                for id in ids {
                    self.cluster.answers(id).await?;
                }
            }
            Command::Unseal(ids) => {
                for id in ids {
                    self.cluster.unseal(id).await?;
                }
            }
            Command::Failover => return trial::lose_leader(self, trial::Way::Kill).await,
            Command::Handover => return trial::lose_leader(self, trial::Way::Terminate).await,
            Command::ColdStart => return trial::cold_start(self).await,
        }
        Ok(json!({}))
    }

    pub(crate) fn next_prefix(&mut self) -> String {
        self.trials += 1;
        format!("{PRINCIPAL}/trial-{}", self.trials)
    }
}
