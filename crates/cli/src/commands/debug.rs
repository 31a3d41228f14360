//! `conclave debug bundle`.

use super::status;
use crate::error::CliError;
use crate::session::Session;
use crate::show::Json as _;
use crate::{files, fleet, show};
use clap::Subcommand;
use conclave_client::{Client, ClientError, v1};
use conclave_env::Clock as _;
use conclave_env::os::OsClock;
use serde_json::{Value, json};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum DebugCommand {
    /// Write one file with what somebody needs to find a fault, and no secret
    #[command(after_help = "\
Example:
  conclave debug bundle --out bundle.json

The file has each node's status, members, custody, configuration, metrics and last warnings. It has no keys, shares, PINs, tokens,
plaintexts or audit records. It names hosts, files, keyrings and principals, so read it before you send it. The cluster needs no quorum.
Without `audit` on *, the file has only the status of each node.")]
    Bundle {
        /// The new file
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
}

pub(crate) async fn run(
    DebugCommand::Bundle { out }: DebugCommand,
    session: &Session,
) -> Result<(), CliError> {
    let client = session.client()?;
    let (quick, answers) = conclave_admin::status::ask_all(&client).await;
    let mut bundle = status::json(&answers);
    bundle["taken"] = json!(show::time_ms(OsClock.now().0));
    bundle["client_version"] = json!(conclave_client::version());
    let nodes = answers.iter().map(|(node, _)| node.clone()).collect();
    for (place, (node, details)) in fleet::ask_each(&quick, nodes, details)
        .await
        .into_iter()
        .enumerate()
    {
        bundle["nodes"][place]["details"] = details.unwrap_or_else(|error| {
            session.output.note(&format!(
                "warning: the file lacks the details of {}: {error}",
                node.name
            ));
            json!({ "error": error.to_string() })
        });
    }
    files::write_new(&out, format!("{bundle:#}\n").as_bytes())?;
    session.output.print(
        || format!("wrote {}", out.display()),
        || json!({ "file": out }),
    )
}

async fn details(node: Client) -> Result<Value, ClientError> {
    let status = node
        .cluster_status(v1::ClusterStatusRequest { with_details: true })
        .await?;
    let details = status.details.unwrap_or_default();
    let lines = |text: String| text.lines().collect::<Value>();
    Ok(json!({
        "configuration": lines(details.configuration),
        "warnings": details.warnings,
        "members": lines(format!("{:#?}", node.members(v1::MembersRequest {}).await?.members)),
        "level": node.level(v1::LevelRequest {}).await?.level,
        "custody": node.custody_status(v1::CustodyStatusRequest {}).await?.json(),
        "metrics": lines(details.metrics),
    }))
}
