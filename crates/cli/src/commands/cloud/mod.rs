//! `conclave cloud`.

mod inventory;
mod target;

use crate::error::CliError;
use crate::output::Output;
use crate::parse::key_name;
use crate::session::Session;
use crate::show;
use clap::{Args, Subcommand};
use conclave_client::Client;
use conclave_client::v1::{self, WantedState};
use inventory::Filter;
use serde_json::json;
use tonic::Code;

#[derive(Debug, Subcommand)]
pub(crate) enum CloudCommand {
    /// The places in clouds that hold keys
    #[command(subcommand)]
    Target(target::TargetCommand),
    /// Show every key in every cloud: its state, age, last use and original
    #[command(
        after_help = "Examples:\n  conclave cloud list\n  conclave cloud list --target clouds/aws-prod --output json"
    )]
    List(Filter),
    /// Show where the clouds differ from what you want
    #[command(after_help = "\
The exit code is 1 if a copy differs, or if the bridge has not listed a target lately. Keys
without an original change the exit code only if they have the target's tag.

Example:
  conclave cloud diff --only-copies")]
    Diff {
        #[command(flatten)]
        filter: Filter,
        /// Leave out the keys that have no original
        #[arg(long)]
        only_copies: bool,
    },
    /// Let a target have a copy of a key, and of each later version
    #[command(after_help = "\
The key must be exportable, and in the target's keyring. All clouds take RSA and ECDSA keys. AWS
and Google also take aes-256-gcm and hmac-sha-256, and a Managed HSM of Azure takes aes-256-gcm.
A name in the cloud has at most 63 characters, and `/`, `.` and `_` all become `-` in it.
This command also enables a copy that you have retired.

Example:
  conclave cloud push clouds/orders --to clouds/aws-prod")]
    Push {
        #[command(flatten)]
        copies: Copies,
        /// The target
        #[arg(long, value_name = "TARGET", value_parser = target::name)]
        to: String,
        /// Let the bridge fetch the versions again that the cloud has lost. Check in the cloud that they are lost
        #[arg(long)]
        send_again: bool,
    },
    /// Disable or delete the copy of a key; the original stays
    #[command(after_help = "\
The cloud's services then cannot open what the copy protects. A cloud deletes a key only after a
waiting period. Until then, `conclave cloud push` brings the copy back.

Examples:
  conclave cloud retire clouds/orders --from clouds/aws-prod
  conclave cloud retire clouds/orders --from clouds/aws-prod --delete")]
    Retire {
        #[command(flatten)]
        copies: Copies,
        /// The target
        #[arg(long, value_name = "TARGET", value_parser = target::name)]
        from: String,
        /// Delete the copy, instead of disabling it
        #[arg(long)]
        delete: bool,
    },
    /// Undo what others did to copies, as far as the bridge can
    #[command(after_help = "\
Read `conclave cloud diff` first: somebody may have disabled a copy for a good reason. Each copy
needs the same rights and approvals as its push or its retirement.

Example:
  conclave cloud apply clouds/orders")]
    Apply {
        /// The keys whose copies you mean
        #[arg(value_name = "KEY", value_parser = key_name, required_unless_present = "all", value_delimiter = ',')]
        keys: Vec<String>,
        /// All copies that differ
        #[arg(long, conflicts_with = "keys")]
        all: bool,
        /// Let the bridge fetch the versions again that the cloud has lost. Check in the cloud that they are lost
        #[arg(long)]
        send_again: bool,
        #[command(flatten)]
        filter: Filter,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Copies {
    /// The key's own name; you can give several keys
    #[arg(value_name = "KEY", value_parser = key_name, required = true, value_delimiter = ',')]
    keys: Vec<String>,
    /// Only this older version, by its number in Conclave; AWS does not support this
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    version: Option<u32>,
}

pub(crate) async fn run(command: CloudCommand, session: &Session) -> Result<(), CliError> {
    let (client, output) = (session.client()?, session.output);
    let (orders, send_again) = match command {
        CloudCommand::Target(command) => return target::run(command, &client, output).await,
        CloudCommand::List(filter) => return inventory::list(&filter.read(&client).await?, output),
        CloudCommand::Diff {
            filter,
            only_copies,
        } => {
            return inventory::diff(filter.read(&client).await?, output, only_copies);
        }
        CloudCommand::Push {
            copies,
            to,
            send_again,
        } => (copies.orders(&to, WantedState::Enabled), send_again),
        CloudCommand::Retire {
            copies,
            from,
            delete,
        } => (
            copies.orders(
                &from,
                if delete {
                    WantedState::Deleted
                } else {
                    WantedState::Disabled
                },
            ),
            false,
        ),
        CloudCommand::Apply {
            keys,
            filter,
            send_again,
            ..
        } => (filter.read(&client).await?.mending(&keys)?, send_again),
    };
    give(
        orders
            .into_iter()
            .map(|it| v1::OrderCopyRequest { send_again, ..it })
            .collect(),
        &client,
        output,
    )
    .await
}

impl Copies {
    fn orders(self, target: &str, wanted: WantedState) -> Vec<v1::OrderCopyRequest> {
        let version = self.version.unwrap_or(0);
        let order = |key| v1::OrderCopyRequest {
            key,
            target: target.to_owned(),
            wanted: wanted.into(),
            version,
            ..Default::default()
        };
        self.keys.into_iter().map(order).collect()
    }
}

/// Goes on after a refusal, so that one command makes all proposals, and one bad key stops no retirement. Fails with the last refusal.
async fn give(
    orders: Vec<v1::OrderCopyRequest>,
    client: &Client,
    output: Output,
) -> Result<(), CliError> {
    if orders.is_empty() {
        let problem = "these copies have no difference that an order can remove".to_owned();
        return Err(CliError::NothingDone {
            problem,
            remedy: "see `conclave cloud diff`",
        });
    }
    let (mut last, count) = (Ok(()), orders.len());
    for (place, order) in orders.into_iter().enumerate() {
        let (key, target, wanted) = (
            show::key_and_version(&order.key, order.version),
            &order.target,
            inventory::wanted(order.wanted()),
        );
        match client.order_copy(order.clone()).await {
            Ok(_) => output.print(
                || format!("ordered: the bridge will make {key} {wanted} at {target}"),
                || json!({ "key": order.key, "version": (order.version > 0).then_some(order.version), "target": target, "wanted": wanted }),
            )?,
            Err(error) if count == 1 => return Err(error.into()),
            Err(error) => {
                output.note(&format!("{key} at {target}: {error}"));
                if matches!(error.code(), None | Some(Code::Unavailable | Code::DeadlineExceeded)) {
                    output.note(&format!("orders that were not tried: {}", count - place - 1));
                    return Err(error.into());
                }
                last = Err(error.into());
            }
        }
    }
    last
}
