//! `conclave cluster`.

use super::backup::{drill, take};
use super::members::{self, MembersCommand};
use super::{plan, reload};
use crate::error::CliError;
use crate::session::Session;
use crate::show::{Json as _, json_of};
use crate::table;
use clap::Subcommand;
use conclave_client::v1;
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Plan a new cluster: make its authority, and an invitation for each node and each person
    Plan(plan::PlanArgs),
    #[command(flatten)]
    Members(MembersCommand),
    /// Change the addresses of nodes, without a restart
    Move(members::MoveArgs),
    /// Make the nodes read their configuration again, without a restart
    #[command(after_help = reload::HELP)]
    Reload {
        /// Names or ids [default: all nodes]
        #[arg(value_delimiter = ',')]
        nodes: Vec<String>,
    },
    /// The earlier name of `conclave backup take`
    #[command(hide = true, after_help = take::HELP)]
    Backup(take::TakeArgs),
    /// The earlier name of `conclave backup drill`
    #[command(hide = true, after_help = drill::HELP)]
    Drill(super::backup::SourceArgs),
    /// Set recorded time back after the clocks of most nodes were ahead
    #[command(after_help = CORRECT_TIME_HELP)]
    CorrectTime,
    /// Show or raise the level of the cluster, which says what all nodes understand
    #[command(after_help = LEVEL_HELP)]
    Level {
        /// Raise the level by one
        #[arg(long)]
        raise: bool,
    },
}

const CORRECT_TIME_HELP: &str = "\
Example:
  conclave cluster correct-time

Recorded time never goes back by itself. If the clocks of most nodes were ahead for a while,
recorded time stands still until the clocks reach it again: `conclave status` warns of that. Set the
clocks right, then run this command once. The audit log says how far recorded time was set back.
Destructions that were scheduled meanwhile may wait up to 90 days: cancel them and schedule them
again.";

const LEVEL_HELP: &str = "\
Examples:
  conclave cluster level
  conclave cluster level --raise

After an upgrade, the cluster uses nothing that the old version does not know, until an administrator
raises the level. All nodes must run the new version before, and a home rises after its regions.
The level never goes down: after a raise, no node can go back to the old version.";

pub(crate) async fn run(command: ClusterCommand, session: &Session) -> Result<(), CliError> {
    match command {
        ClusterCommand::Members(command) => members::run(&command, session).await,
        ClusterCommand::Plan(args) => plan::run(args, session).await,
        ClusterCommand::Move(args) => members::move_nodes(&args, session).await,
        ClusterCommand::Reload { nodes } => reload::run(&nodes, session).await,
        ClusterCommand::Backup(args) => take::run(args, session).await,
        ClusterCommand::Drill(args) => drill::run(&args, session).await,
        ClusterCommand::CorrectTime => correct_time(session).await,
        ClusterCommand::Level { raise: false } => level(session).await,
        ClusterCommand::Level { raise: true } => raise_level(session).await,
    }
}

async fn correct_time(session: &Session) -> Result<(), CliError> {
    let request = v1::CorrectTimeRequest::default();
    session.client()?.correct_time(request).await?;
    let text = || "recorded time was set back to the clocks of most nodes".to_owned();
    session.output.print(text, || json!({ "corrected": true }))
}

async fn level(session: &Session) -> Result<(), CliError> {
    let answer = session.client()?.level(v1::LevelRequest {}).await?;
    session
        .output
        .print(|| level_text(&answer), || answer.json())
}

json_of! {
    v1::LevelResponse as answer { level, nodes }
    v1::NodeLevel as node { node_id, name, supports }
}

fn level_text(answer: &v1::LevelResponse) -> String {
    let row = |it: &v1::NodeLevel| {
        let supports = match it.supports {
            0 => "unknown".to_owned(),
            level => format!("level {level}"),
        };
        vec![it.name.clone(), it.node_id.to_string(), supports]
    };
    let rows: Vec<_> = answer.nodes.iter().map(row).collect();
    let nodes = table::render(&["NODE", "ID", "SUPPORTS"], &rows);
    format!("the cluster is at level {}\n\n{nodes}", answer.level)
}

async fn raise_level(session: &Session) -> Result<(), CliError> {
    let client = session.client()?;
    let v1::LevelResponse { level, nodes } = client.level(v1::LevelRequest {}).await?;
    if nodes.iter().all(|node| node.supports == level) {
        let text =
            || format!("there is nothing to raise: no node supports more than level {level}");
        return session.output.print(text, || json!({ "level": level }));
    }
    let level = level + 1;
    let request = v1::RaiseLevelRequest {
        level,
        ..v1::RaiseLevelRequest::default()
    };
    client.raise_level(request).await?;
    let text = || format!("the cluster is at level {level} now");
    session.output.print(text, || json!({ "level": level }))
}
