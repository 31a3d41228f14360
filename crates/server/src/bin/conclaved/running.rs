//! A node with what only a real one has: the port for metrics and probes, the sender of traces, and reloads.

use crate::network;
use crate::probes::{self, Probes};
use crate::reload::Reloader;
use anyhow::{Context as _, Result};
use conclave_backup::{ArchiveReader, NO_SYSTEM_AUTHORITIES};
use conclave_env::os::{OsClock, OsEntropy};
use conclave_env::{Archive, Env, HsmControl, Network};
use conclave_keystore::Keystore;
use conclave_server::limits::{PORTS_LOOK_INTERVAL, TRACES_DEADLINE, TRACES_INTERVAL};
use conclave_server::{Config, Node, NodeContext, config};
use conclave_storage::RocksStorage;
use conclave_tls::{TlsNetwork, share_tls_provider};
use http::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Client, Response};
use std::sync::{Arc, OnceLock};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{JoinSet, block_in_place};
use tokio::time::sleep;

pub(crate) struct Running {
    pub(crate) node: Node,
    pub(crate) reloader: Arc<Reloader>,
    tasks: JoinSet<()>,
}

impl Running {
    pub(crate) async fn start(keystore: Keystore, config: Config) -> Result<Self> {
        let hsm = keystore.hsm_control();
        // The authority can renew only the certificate of a node that runs.
        let network = network::open(&hsm, &config, config.tls.managed).await?;
        if let Err(error) = network.check_own_certificate() {
            tracing::warn!(%error, "others may refuse this node");
        }
        let fingerprint = network::key_fingerprint(&network);
        tracing::info!(node = %config.node, %fingerprint, "custodians know this node by the fingerprint of its key");
        let env = env_on(network.clone(), hsm, &config)?;
        let address = config.metrics.as_ref().map(|it| it.listen.clone());
        let listener = probes::listen(address.as_deref()).await?;
        let collector = config
            .traces
            .as_ref()
            .map(|it| collector(&it.endpoint))
            .transpose()?;
        let made = Arc::new(OnceLock::new());
        let (slot, of_host) = (made.clone(), network.clone());
        let host = Box::new(move |context: &Arc<NodeContext>| {
            let mut probes = Probes::new(of_host.clone());
            probes.serve(context, address, listener);
            slot.get_or_init(|| Arc::new(Reloader::new(context, of_host, probes)))
                .clone() as _
        });
        let (node, mut tasks) = (
            Node::start_in(env, keystore, config, host).await?,
            JoinSet::new(),
        );
        tasks.spawn(follow_address(node.context().clone(), network));
        if let Some((client, url)) = collector {
            tasks.spawn(send_traces(node.context().clone(), client, url));
        }
        let reloader = made
            .get()
            .expect("a node that runs has made its host")
            .clone();
        Ok(Self {
            node,
            reloader,
            tasks,
        })
    }

    pub(crate) async fn shutdown(mut self) {
        self.node.shutdown().await;
        self.tasks.shutdown().await;
        self.reloader.probes.lock().await.close().await;
    }
}

pub(crate) fn env_on(network: Arc<dyn Network>, hsm: HsmControl, config: &Config) -> Result<Env> {
    Ok(Env {
        commit_path: conclave_env::TaskGroup::default(),
        archive: config.archive.as_ref().map(open_archive).transpose()?,
        clock: Arc::new(OsClock),
        entropy: Arc::new(OsEntropy::new()),
        network,
        storage: Arc::new(RocksStorage::new(&config.data_dir)),
        hsm,
    })
}

/// Keeps the node's address for its next start, and logs once where its configuration contradicts the cluster.
async fn follow_address(context: Arc<NodeContext>, network: Arc<TlsNetwork>) {
    let (config, mut saved, mut warned) = (&context.config, None, Vec::new());
    loop {
        sleep(PORTS_LOOK_INTERVAL).await;
        let moved = context.moved_to();
        if let Some(addresses) = moved.as_ref().filter(|_| moved != saved) {
            network.set_addresses(network::called_at(config.this_member(), addresses.clone()));
            // A disk that fails has its own warning.
            if block_in_place(|| config::save_addresses(&config.data_dir, addresses)).is_ok() {
                saved = moved;
            }
        }
        let warnings = context.address_warnings();
        for warning in warnings.iter().filter(|it| !warned.contains(*it)) {
            tracing::warn!("this node and the cluster disagree: {warning}");
        }
        warned = warnings;
    }
}

/// A node must start while its archive is unreachable, so a wrong directory gives only a warning.
fn open_archive(config::Archive { place, .. }: &config::Archive) -> Result<Arc<dyn Archive>> {
    if !place.starts_with("s3://")
        && let Err(error) = std::fs::read_dir(place)
    {
        tracing::warn!(place, %error, "this node cannot read archive.place, so it drops no audit records");
    }
    Ok(Arc::new(
        ArchiveReader::open(place).context("archive.place cannot be used")?,
    ))
}

/// Catches SIGTERM and SIGINT from now on. The future ends with the first of them.
pub(crate) fn told_to_stop() -> Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            biased;
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tracing::info!("told to stop");
    })
}

fn collector(endpoint: &str) -> Result<(Client, String)> {
    share_tls_provider();
    let mut client = Client::builder()
        .timeout(TRACES_DEADLINE)
        .redirect(Policy::none());
    if endpoint.starts_with("http:") {
        // Otherwise the client needs the system's authorities, which a small container lacks.
        client = client.tls_certs_only([]);
    }
    let client = client
        .build()
        .with_context(|| format!("traces.endpoint cannot be used: {NO_SYSTEM_AUTHORITIES}"))?;
    Ok((
        client,
        format!("{}/v1/traces", endpoint.trim_end_matches('/')),
    ))
}

/// Spans that the collector does not take are lost: traces must never slow a node.
async fn send_traces(context: Arc<NodeContext>, client: Client, url: String) {
    let Some(tracer) = &context.telemetry.traces else {
        return;
    };
    let mut was_taken = true;
    loop {
        sleep(TRACES_INTERVAL).await;
        let Some(body) = tracer.export() else {
            continue;
        };
        let request = client.post(&url).header(CONTENT_TYPE, "application/json");
        let sent = request
            .body(body)
            .send()
            .await
            .and_then(Response::error_for_status);
        let is_taken = sent.is_ok();
        if was_taken && let Err(error) = sent {
            let error = format!("{:#}", anyhow::Error::from(error));
            tracing::warn!(
                error,
                "traces are lost until the collector takes them again"
            );
        }
        was_taken = is_taken;
    }
}
