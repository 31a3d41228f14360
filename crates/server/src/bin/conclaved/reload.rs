//! Applies a changed configuration file to a running node: all of it, or nothing.

use crate::probes::Probes;
use crate::{log, network};
use anyhow::{Context as _, Result, anyhow, ensure};
use conclave_server::config::Config;
use conclave_server::{CertificateStore, Host, NodeContext};
use conclave_tls::TlsNetwork;
use std::fmt::Debug;
use std::sync::{Arc, Weak};
use tokio::sync::Mutex;

pub(crate) struct Reloader {
    context: Weak<NodeContext>,
    network: Arc<TlsNetwork>,
    certificates: CertificateStore,
    /// Held during a reload.
    pub(crate) probes: Mutex<Probes>,
    refusal: parking_lot::Mutex<Option<String>>,
}

type Part = (&'static str, fn(&Config) -> String);

#[rustfmt::skip]
const RELOADED: [Part; 10] = [
    ("node.bind", |it| text(&it.bind)),
    ("log.level", |it| text(&it.log.level)),
    ("tls",       |it| text(&it.tls)),
    ("proxy",     |it| text(&it.proxies)),
    ("web",       |it| text(&it.web)),
    ("kmip",      |it| text(&it.kmip)),
    ("console",   |it| text(&it.console)),
    ("metrics",   |it| text(&it.metrics)),
    ("keys",      |it| text(&it.keys)),
    ("node.disk_reserve_mib", |it| text(&it.disk_reserve_bytes)),
];

#[rustfmt::skip]
const FIXED: [Part; 13] = [
    ("cluster.id",                       |it| text(&it.cluster)),
    ("cluster.may_be_alone",             |it| text(&it.may_be_alone)),
    ("cluster.raise_level_after_hours",  |it| text(&it.raise_level_after)),
    ("node.id",                          |it| text(&it.node)),
    ("node.data_dir",                    |it| text(&it.data_dir)),
    ("node.reflection",                  |it| text(&it.reflection)),
    ("node.connections_max",             |it| text(&it.connections_max)),
    ("log.format",                       |it| text(&it.log.format)),
    ("tls.certificates_without_cluster", |it| text(&it.takes_certificates_without_cluster())),
    ("[hsm]",                            |it| text(&it.hsm)),
    ("[raft]",                           |it| text(&it.raft)),
    ("[traces]",                         |it| text(&it.traces)),
    ("[archive]",                        |it| text(&it.archive)),
];

impl Reloader {
    pub(crate) fn new(
        context: &Arc<NodeContext>,
        network: Arc<TlsNetwork>,
        probes: Probes,
    ) -> Self {
        Self {
            context: Arc::downgrade(context),
            certificates: CertificateStore::new(network.clone(), context.config.managed_files()),
            network,
            probes: Mutex::new(probes),
            refusal: parking_lot::Mutex::default(),
        }
    }

    async fn apply(&self) -> Result<Vec<&'static str>> {
        let mut probes = self.probes.lock().await;
        let context = self.context.upgrade().context("the node stops")?;
        let old = context.settings();
        let new = Arc::new(Config::load(&old.path)?);
        check_fixed(&old, &new)?;
        // A level that was wrong at the start must not stand in the way of other changes.
        let filter = Some(&new.log.level)
            .filter(|it| **it != old.log.level)
            .map(|it| log::filter(it, true));
        let filter = filter
            .transpose()
            .map_err(|rule| anyhow!("log.level is wrong: {rule}"))?;
        let files = network::files(&context.env.hsm, &new).await?;
        let prepared = self
            .network
            .prepare(&files, network::site(&new)?, new.proxies.clone())?;

        probes.move_to(&context, new.metrics.as_ref()).await?;
        if let Err(error) = context.change_ports(Some(new.clone()), None).await {
            probes.move_to(&context, old.metrics.as_ref()).await?;
            return Err(anyhow!(error));
        }
        self.certificates
            .set_managed(new.managed_files(), || self.network.commit(prepared));
        self.network
            .require_post_quantum(new.tls.require_post_quantum.clone());
        if let Some((filter, _)) = filter {
            log::replace(filter);
        }
        Ok(differences(&RELOADED, &old, &new))
    }
}

#[async_trait::async_trait]
impl Host for Reloader {
    async fn reload(&self) -> Result<Vec<&'static str>, String> {
        let applied = self.apply().await.map_err(|error| format!("{error:#}"));
        match &applied {
            Ok(changed) => tracing::info!(?changed, "the configuration was reloaded"),
            Err(error) => tracing::error!(
                error,
                "the configuration was not reloaded, and nothing has changed"
            ),
        }
        *self.refusal.lock() = applied.as_ref().err().cloned();
        applied
    }

    fn refusal(&self) -> Option<String> {
        self.refusal.lock().clone()
    }

    fn certificates(&self) -> &CertificateStore {
        &self.certificates
    }
}

fn check_fixed(old: &Config, new: &Config) -> Result<()> {
    let fixed = differences(&FIXED, old, new).join(", ");
    ensure!(
        fixed.is_empty(),
        "a change of {fixed} needs a restart: take it back, or restart the node"
    );
    let mut members = new.members.clone();
    if new.has_moved {
        members.insert(old.node, old.this_member().clone());
    }
    ensure!(
        members == old.members,
        "cluster.members has changed: take this back, and change an address with `conclave cluster move`"
    );
    Ok(())
}

fn differences(parts: &[Part], old: &Config, new: &Config) -> Vec<&'static str> {
    let changed = parts.iter().filter(|(_, of)| of(old) != of(new));
    changed.map(|(name, _)| *name).collect()
}

/// Equal settings have equal texts.
fn text(settings: &impl Debug) -> String {
    format!("{settings:?}")
}
