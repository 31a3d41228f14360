//! Connects the load to the cluster. Only this module chooses options of the client library.

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use conclave_client::{Client, ClientConfig};
use conclave_env::os::OsEntropy;
use conclave_tls::TlsNetwork;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The cluster's addresses and the caller's certificate. The options are the same as those of `conclave`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Connection")]
pub struct Access {
    /// A node, HOST:PORT; repeat it for several, the first one that answers is used
    #[arg(
        long = "endpoint",
        env = "CONCLAVE_ENDPOINTS",
        value_delimiter = ',',
        required = true
    )]
    #[arg(value_name = "HOST:PORT")]
    pub endpoints: Vec<String>,
    /// The cluster's certificate authority, a PEM file
    #[arg(long, env = "CONCLAVE_CA", value_name = "FILE")]
    pub ca: PathBuf,
    /// Your certificate, a PEM file; repeat it for several principals, connections are spread over them
    #[arg(long, env = "CONCLAVE_CERT", value_name = "FILE", required = true)]
    pub cert: Vec<PathBuf>,
    /// Its private key, a PEM file
    #[arg(long, env = "CONCLAVE_CERT_KEY", value_name = "FILE", required = true)]
    pub cert_key: Vec<PathBuf>,
    /// Put load on this node only; repeat it for several, connections are spread over them
    #[arg(long = "node", value_name = "HOST:PORT")]
    pub nodes: Vec<String>,
    /// How many connections; callers are spread over them
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub connections: u32,
    /// One gRPC call for each request, instead of the library's own choice
    #[arg(long)]
    pub unary: bool,
    /// How long one request may take, retries included, in seconds
    #[arg(long, default_value_t = 10, value_name = "SECONDS")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=60))]
    pub deadline_seconds: u64,
}

pub(super) struct Connected {
    /// One for each connection.
    pub(super) clients: Vec<Client>,
    pub(super) transport: &'static str,
}

/// Makes a client for each connection. With `--node`, connection i knows only one node: node i modulo their number.
/// Without `--node`, each client begins at the first endpoint, and moves on as the library does.
pub(super) fn connect(access: &Access) -> Result<Connected> {
    let Access {
        ca, cert, cert_key, ..
    } = access;
    ensure!(
        cert.len() == cert_key.len(),
        "give a --cert-key for each --cert"
    );
    let networks = cert
        .iter()
        .zip(cert_key)
        .map(|(cert, key)| TlsNetwork::from_files(ca, cert, key).map(Arc::new));
    let networks: Vec<_> = networks
        .collect::<Result<_, _>>()
        .context("read --ca, --cert and --cert-key, or the variables of the same names")?;
    let entropy = Arc::new(OsEntropy::new());
    ensure!(!access.endpoints.is_empty(), "give at least one --endpoint");
    let clients = (0..access.connections as usize).map(|place| {
        let endpoints = match access.nodes.as_slice() {
            [] => access.endpoints.clone(),
            nodes => vec![nodes[place % nodes.len()].clone()],
        };
        let mut config = ClientConfig::new(
            endpoints,
            networks[place % networks.len()].clone(),
            entropy.clone(),
        )
        .with_deadline(Duration::from_secs(access.deadline_seconds));
        if access.unary {
            config = config.with_single_calls();
        }
        Ok(Client::connect(config)?)
    });
    Ok(Connected {
        clients: clients.collect::<Result<_>>()?,
        transport: if access.unary {
            "single calls"
        } else {
            "a stream"
        },
    })
}
