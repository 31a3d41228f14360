//! `conclave-bridge`: lists the keys of AWS, Azure and Google for a cluster, and brings them copies of its keys (docs/integrations/cloud-byok.md).

mod bridge;
mod clouds;
mod entry;
mod error;
mod limits;
mod plan;
mod quota;
mod report;
mod round;

use bridge::Bridge;
use clap::Parser;
use conclave_client::{Client, ClientConfig, harden_process};
use conclave_types::KeyringName;
use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

/// Lists the keys of AWS, Azure and Google for a Conclave cluster, and brings them copies of its keys.
#[derive(Debug, Parser)]
#[command(
    version,
    after_help = "\
The bridge finds the cluster by CONCLAVE_ENDPOINTS, CONCLAVE_CA, CONCLAVE_CERT and CONCLAVE_CERT_KEY.
To log in instead, set CONCLAVE_WEB and CONCLAVE_TOKEN_FILE (manual: Authentication).
Its principal needs the rule `allow NAME bridge on KEYRING`. Each cloud's SDK finds its own identity.
The bridge stores nothing, so you can stop it at any time. Run only one bridge for a keyring.

Example:
  conclave-bridge --keyring clouds --once"
)]
struct Cli {
    /// Serve the targets of this keyring; repeat it for several. Warning: the keyring's admins can point the bridge at any place that its cloud identities reach
    #[arg(long = "keyring", value_name = "NAME", required = true, value_parser = KeyringName::new)]
    keyrings: Vec<KeyringName>,
    /// Do the work that waits, and end. The exit code is 1 if something has failed
    #[arg(long)]
    once: bool,
    /// The time between two rounds, if nothing changes in the cluster
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=600), conflicts_with = "once")]
    every: u64,
    #[command(flatten)]
    access: clouds::Access,
}

#[tokio::main]
async fn main() -> ExitCode {
    // Forbids core dumps and debuggers, because this process has tokens. Goes on if the system does not allow this.
    let _ = harden_process();
    let cli = Cli::parse();
    // Only our own lines, because nobody has checked what the SDKs write.
    let log = tracing_subscriber::fmt::layer()
        .with_writer(io::stderr)
        .with_ansi(false)
        .with_target(false);
    tracing_subscriber::registry()
        .with(log)
        .with(Targets::new().with_target(module_path!(), Level::INFO))
        .init();
    #[expect(deprecated, reason = "the SDK of AWS is built with ring, too")]
    let provider = rustls::crypto::ring::default_provider();
    drop(provider.install_default());
    match run(cli).await {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            // There is nowhere left to say that standard error is closed.
            drop(writeln!(io::stderr(), "error: {error}"));
            ExitCode::FAILURE
        }
    }
}

async fn run(cli: Cli) -> error::Result<bool> {
    let keyrings: BTreeSet<_> = cli.keyrings.iter().map(ToString::to_string).collect();
    let bridge = Bridge {
        client: Client::connect(ClientConfig::from_environment()?)?,
        keyrings: keyrings.into_iter().collect(),
        access: cli.access,
        every: Duration::from_secs(cli.every),
    };
    if cli.once {
        return bridge.once().await;
    }
    tracing::info!(
        "the bridge serves the targets of {}",
        bridge.keyrings.join(", ")
    );
    let mut terminate = signal(SignalKind::terminate()).expect("SIGTERM can be caught");
    tokio::select! {
        () = Arc::new(bridge).for_ever() => {}
        _ = terminate.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    Ok(true)
}
