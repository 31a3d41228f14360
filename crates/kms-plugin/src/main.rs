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
    let mut config = ClientConfig::from_environment()?.with_deadline(USE_MAX);
    config.attempt = ATTEMPT_MAX;
    let context = cli.context.into_iter().collect();
    let door = Door::new(Services(Client::connect(config)?), cli.key, context);
    if cli.check {
        let key_id = door.prove(&Presented::default()).await?;
        drop(writeln!(io::stdout(), "{key_id}"));
        return Ok(());
    }
    serve(door, &cli.socket).await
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
