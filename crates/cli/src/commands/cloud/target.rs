//! `conclave cloud target`.

use crate::error::CliError;
use crate::output::Output;
use crate::show::{Json as _, json_of};
use crate::{parse, show, table};
use clap::{ArgGroup, Args, Subcommand};
use conclave_admin::cloud::name_of;
use conclave_admin::import::wrapping::public_key;
use conclave_client::Client;
use conclave_client::v1::{self, cloud_target::Cloud};
use conclave_core::sha256;
use conclave_input::{Input, Kind};
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum TargetCommand {
    /// Add a target, or change whom a target trusts
    #[command(after_help = "\
Without a --trust option, the target is only for the inventory, and takes no keys. If you change
a target, its copies get no new versions until you run `conclave cloud apply`.

Examples:
  conclave cloud target add clouds/aws-prod --aws 123456789012/eu-central-1 --trust-bridge bridge
  conclave cloud target add clouds/azure --azure acme.vault.azure.net --trust-key kek.pem
  conclave cloud target add clouds/google --google acme/europe-west1/keys --trust-roots roots.pem")]
    Add(Box<AddArgs>),
    /// Show the targets, and when the bridge has last listed each
    #[command(after_help = "Example:\n  conclave cloud target list")]
    List,
    /// Forget a target; this changes nothing in the cloud
    #[command(after_help = "Example:\n  conclave cloud target remove clouds/aws-prod")]
    Remove {
        /// The target
        #[arg(value_parser = name)]
        name: String,
        /// Also if it has copies that are not deleted
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("cloud").required(true), group = ArgGroup::new("trust"))]
pub(crate) struct AddArgs {
    /// KEYRING/NAME; the target takes keys of this keyring only
    #[arg(value_parser = name)]
    name: String,
    /// An account at AWS, in one region
    #[arg(long, group = "cloud", value_name = "ACCOUNT/REGION", value_parser = parts::<2>)]
    aws: Option<[String; 2]>,
    /// A Key Vault or a Managed HSM at Azure
    #[arg(long, group = "cloud", value_name = "HOST")]
    azure: Option<String>,
    /// A key ring at Google
    #[arg(long, group = "cloud", value_name = "PROJECT/REGION/KEY_RING", value_parser = parts::<3>)]
    google: Option<[String; 3]>,
    /// The name of each copy begins with this
    #[arg(long, default_value = "conclave-")]
    prefix: String,
    /// Export to any wrapping key that this principal hands in; AWS offers nothing better
    #[arg(long, group = "trust", value_name = "NAME", value_parser = parse::principal)]
    trust_bridge: Option<String>,
    /// Azure: export only to this public key, which is that of the vault's key `conclave-kek`
    #[arg(long, group = "trust", value_name = "FILE")]
    trust_key: Option<PathBuf>,
    /// Google: export only to HSMs for which all certificates in this file vouch
    #[arg(long, group = "trust", value_name = "FILE")]
    trust_roots: Option<PathBuf>,
    /// Accept a push or a retirement even if no `require` rule covers it
    #[arg(long)]
    without_approvals: bool,
    /// The target exists: replace its trust and its need for approvals
    #[arg(long)]
    replace: bool,
}

pub(super) fn name(text: &str) -> Result<String, String> {
    parse::key_name(text)
        .map_err(|_| "the name of a target is KEYRING/NAME, as in clouds/aws-prod".to_owned())
}

fn parts<const N: usize>(text: &str) -> Result<[String; N], String> {
    let all: Vec<_> = text.split('/').map(str::to_owned).collect();
    all.try_into()
        .map_err(|_| format!("give {N} parts, with '/' between them"))
}

pub(super) async fn run(
    command: TargetCommand,
    client: &Client,
    output: Output,
) -> Result<(), CliError> {
    match command {
        TargetCommand::Add(args) => {
            let (name, done) = (
                args.name.clone(),
                if args.replace { "replaced" } else { "added" },
            );
            if !args.replace
                && client
                    .cloud_targets("")
                    .await?
                    .iter()
                    .any(|it| name_of(it) == name)
            {
                return Err(CliError::NothingDone {
                    problem: format!("target {name} exists already"),
                    remedy: "add --replace; its copies then get no new versions until you run `conclave cloud apply`",
                });
            }
            client
                .add_cloud_target(v1::AddCloudTargetRequest {
                    request_id: Vec::new(),
                    target: Some(args.target()?),
                })
                .await?;
            output.print(|| format!("{done} target {name}"), || json!({ done: name }))
        }
        TargetCommand::Remove { name, force } => {
            client
                .remove_cloud_target(v1::RemoveCloudTargetRequest {
                    request_id: Vec::new(),
                    target: name.clone(),
                    force,
                })
                .await?;
            output.print(
                || format!("removed target {name}"),
                || json!({ "removed": name }),
            )
        }
        TargetCommand::List => {
            let all = client.cloud_targets("").await?;
            warn(&all, output);
            let text = || match all.as_slice() {
                [] => NONE.to_owned(),
                all => table::render(
                    &[
                        "TARGET",
                        "PLACE",
                        "COPIES",
                        "OTHER KEYS",
                        "LISTED",
                        "APPROVALS",
                        "TRUST",
                    ],
                    &all.iter().map(row).collect::<Vec<_>>(),
                ),
            };
            output.print(text, || json!({ "targets": all.json() }))
        }
    }
}

pub(super) const NONE: &str =
    "no targets that you may see: add one with `conclave cloud target add`";

impl AddArgs {
    fn target(self) -> Result<v1::CloudTarget, CliError> {
        let aws = self
            .aws
            .map(|[account, region]| Cloud::Aws(v1::AwsPlace { account, region }));
        let google = self.google.map(|[project, region, key_ring]| {
            Cloud::Google(v1::GooglePlace {
                project,
                region,
                key_ring,
            })
        });
        let mut it = v1::CloudTarget {
            name: self.name,
            cloud: aws.or(google).or(self.azure.map(Cloud::AzureVault)),
            prefix: self.prefix,
            trusted_bridge: self.trust_bridge.unwrap_or_default(),
            without_approvals: self.without_approvals,
            ..Default::default()
        };
        if let Some(path) = self.trust_key {
            it.wrapping_key_sha256 = sha256(&public_key(&path)?.spki()).to_vec();
        }
        if let Some(path) = self.trust_roots {
            it.attestation_roots = Input::read(&path, Kind::CERTIFICATES)?.certificates()?;
        }
        Ok(it)
    }
}

pub(super) fn warn<'a>(
    targets: impl IntoIterator<Item = &'a v1::CloudTargetStatus>,
    output: Output,
) {
    for it in targets.into_iter().filter(|it| !it.warning.is_empty()) {
        output.note(&format!("warning: {}: {}", name_of(it), it.warning));
    }
}

json_of! {
    v1::CloudTargetStatus as status {
        place, trust, copies, others, listed_at, warning,
        name: name_of(status),
        cloud: status.target.as_ref().and_then(|target| target.cloud.as_ref()).map(cloud_name),
        prefix: status.target.as_ref().map(|target| &target.prefix),
        revision: status.target.as_ref().map(|target| target.revision),
        needs_approvals: status.target.as_ref().map(|target| !target.without_approvals),
    }
}

fn cloud_name(cloud: &Cloud) -> &'static str {
    match cloud {
        Cloud::Aws(_) => "aws",
        Cloud::AzureVault(_) => "azure",
        Cloud::Google(_) => "google",
    }
}

fn row(it: &v1::CloudTargetStatus) -> Vec<String> {
    vec![
        name_of(it).to_owned(),
        it.place.clone(),
        it.copies.to_string(),
        it.others.to_string(),
        show::time(it.listed_at.as_ref()),
        if it.target.as_ref().is_some_and(|it| it.without_approvals) {
            "no"
        } else {
            "needed"
        }
        .to_owned(),
        it.trust.clone(),
    ]
}
