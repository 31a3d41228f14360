//! `conclave-kms-plugin`: encrypts the Secrets of a Kubernetes cluster with a key in Conclave. An API server calls it by the
//! protocol KMS v2, over a unix socket.

mod cli;
mod connection;
mod error;
mod frames;
mod limits;
mod socket;

use clap::Parser as _;
use cli::Cli;
use conclave_client::{Client, ClientConfig, Presented, Services, harden_process};
use conclave_door_kubernetes::Door;
use conclave_door_kubernetes::api::KeyManagementServiceServer;
use conclave_door_kubernetes::limits::REQUEST_BYTES_MAX;
use connection::Connection;
use error::PluginError;
use limits::{ATTEMPT_MAX, REQUESTS_MAX, STOP_MAX, USE_MAX};
use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use tokio::signal::unix::{SignalKind, signal};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::transport::Server;

fn main() -> ExitCode {
    // Forbids core dumps and debuggers, because this process sees plaintext. Goes on if the system does not allow this.
    let _ = harden_process();
    let cli = match Cli::try_parse_from(conclave_input::arguments(&[])) {
        Ok(cli) => cli,
        Err(error) if error.use_stderr() => conclave_input::exit_with_usage(&error),
        Err(help) => help.exit(),
    };
    tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_ansi(false)
        .init();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime needs nothing but this thread");
    match runtime.block_on(run(cli)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // There is nowhere left to say that standard error is closed.
            drop(writeln!(io::stderr(), "error: {error}"));
            ExitCode::FAILURE
        }
    }
}

async fn run(cli: Cli) -> Result<(), PluginError> {
    let connect = |mut config: ClientConfig| {
        config.attempt = ATTEMPT_MAX;
        Client::connect(config.with_deadline(USE_MAX))
    };
    let first = connect(ClientConfig::from_environment()?)?;
    let others = ClientConfig::regions_from_environment()?.into_iter();
    let others = others.map(connect).collect::<Result<Vec<_>, _>>()?;
    let door = |client| {
        let context = cli.context.iter().cloned().collect();
        Door::new(Services(client), cli.key.clone(), context)
    };
    if !cli.check {
        return serve(door(first.with_regions(others)), &cli.socket).await;
    }
    // Each site alone, so that a mistake shows before the first site fails.
    let key_id = door(first).prove(&Presented::default()).await?;
    for other in others {
        let nodes = other.endpoints().collect::<Vec<_>>().join(",");
        if let Err(error) = door(other).prove(&Presented::default()).await {
            let problem = error.message().to_owned();
            return Err(PluginError::OtherSite { nodes, problem });
        }
    }
    drop(writeln!(io::stdout(), "{key_id}"));
    Ok(())
}

/// Serves until a signal ends the process.
async fn serve(door: Door<Services>, path: &Path) -> Result<(), PluginError> {
    let listener = socket::listen(path)?;
    let door = Arc::new(door);
    let service = KeyManagementServiceServer::from_arc(Arc::clone(&door))
        .max_decoding_message_size(REQUEST_BYTES_MAX);
    let stop = async {
        stopped().await;
        // Before the listener closes: after that, the path may belong to the next plugin.
        drop(std::fs::remove_file(path));
    };
    let connections = UnixListenerStream::new(listener).map(|socket| socket.map(Connection::new));
    let serving = Server::builder()
        .max_concurrent_streams(REQUESTS_MAX)
        .add_service(service)
        .serve_with_incoming_shutdown(connections, stop);
    let too_late = async {
        stopped().await;
        tokio::time::sleep(STOP_MAX).await;
    };
    tokio::select! {
        biased;
        (ended, ()) = async { tokio::join!(serving, announce(&door, path)) } => Ok(ended?),
        () = too_late => Ok(()),
    }
}

/// Says in the log whether the key can be used. The plugin serves in any case, because the cluster may start later.
async fn announce(door: &Door<Services>, path: &Path) {
    match door.prove(&Presented::default()).await {
        Ok(key_id) => tracing::info!(key_id, "serves at {}", path.display()),
        Err(error) => {
            tracing::warn!("the key cannot be used yet: {}", error.message());
        }
    }
}

async fn stopped() {
    let mut terminate = signal(SignalKind::terminate()).expect("SIGTERM can be caught");
    let mut interrupt = signal(SignalKind::interrupt()).expect("SIGINT can be caught");
    tokio::select! {
        biased;
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
}
