//! `conclave audit witness`.

use crate::error::CliError;
use crate::session::Session;
use clap::Args;
use conclave_admin::audit::witness::{Witness, parse_name};
use conclave_env::os::{OsClock, OsEntropy};
use serde_json::json;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpListener;

pub(super) const HELP: &str = "\
Example:
  conclave audit witness --name witness.example/kms --dir /var/lib/witness --listen 0.0.0.0:7380 --log 'conclave.example/…+c74f20a3+ARpc…'

Run this on a machine that the cluster's operators do not control. It needs no certificate, and sees only sizes and hashes. It prints
its key: give this key to everybody who verifies the log. The witness speaks plain HTTP, because both sides sign what they send.";

#[derive(Debug, Args)]
pub(crate) struct WitnessArgs {
    /// The name in the witness's signatures, such as a URL without https://
    #[arg(long, value_parser = parse_name)]
    name: String,
    /// Where the witness keeps its private key, and the last checkpoint of each log
    #[arg(long)]
    dir: PathBuf,
    /// Where the witness listens
    #[arg(long, value_name = "HOST:PORT")]
    listen: String,
    /// The verifier key of a cluster, or its succession; repeat the option for several
    #[arg(long = "log", value_name = "KEY", required = true, value_parser = crate::parse::verifier_key)]
    logs: Vec<String>,
}

pub(super) async fn run(args: WitnessArgs, session: &Session) -> Result<(), CliError> {
    let (entropy, clock) = (OsEntropy::new(), Arc::new(OsClock));
    let (listen, dialog) = (args.listen, Arc::new(session.output));
    let witness = Witness::open(args.name, args.dir, args.logs, &entropy, clock, dialog)?;
    let listener = TcpListener::bind(&listen)
        .await
        .and_then(|listener| Ok((listener.local_addr()?, listener)));
    let (address, listener) = listener.map_err(|error| CliError::Usage {
        problem: format!("cannot listen on {listen}: {error}"),
        remedy: "give a free address of this machine, as HOST:PORT",
    })?;
    let key = witness.key();
    session.output.print(
        || format!("listening: http://{address}\nkey:       {key}"),
        || json!({ "url": format!("http://{address}"), "key": key }),
    )?;
    match witness.serve(listener).await {}
}
