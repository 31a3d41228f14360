//! `conclave region hsm`.

use super::sender::SendArgs;
use crate::error::CliError;
use crate::parse::{self, Identifier};
use crate::session::Session;
use crate::show::{Json as _, json_of};
use clap::{Args, Subcommand};
use conclave_admin::custody::hsm_keks::{self, Overview};
use conclave_client::v1;
use conclave_core::Fingerprint;
use conclave_core::custody::HsmKekStep;
use serde_json::json;

pub(crate) const HELP: &str = "\
Examples:
  in the region:              conclave region hsm status
  custodians, at home:        conclave region hsm give FINGERPRINT_OF_THE_REGION
  custodians, in the region:  conclave region hsm take FINGERPRINT_OF_HOME

Do this once for each region, before you share keys of protection HSM with it (manual: HSM keys in regions).";

#[derive(Debug, Subcommand)]
pub(crate) enum HsmCommand {
    /// Show the fingerprint of this cluster's HSM KEK, and which sites have which KEKs
    #[command(after_help = "Example:\n  conclave region hsm status")]
    Status,
    /// Decide as a custodian that another site gets this cluster's HSM KEKs. Nobody can take them back
    #[command(after_help = "Example:\n  conclave region hsm give c588d73d240d1eea8ade158c04da3f0b")]
    Give(SiteArgs),
    /// Bring the HSM KEKs that another site has given into this cluster's HSMs, as a custodian
    #[command(after_help = "Example:\n  conclave region hsm take c588d73d240d1eea8ade158c04da3f0b")]
    Take(SiteArgs),
    /// After an auto-unseal, let the nodes learn their fingerprint and load the KEKs that they lack, as a custodian
    #[command(after_help = "Example:\n  conclave region hsm load")]
    Load {
        #[command(flatten)]
        share: SendArgs,
    },
}

#[derive(Debug, Args)]
pub(crate) struct SiteArgs {
    /// From `conclave region hsm status` in the other site itself
    #[arg(value_parser = parse::identifier)]
    fingerprint: Identifier,
    #[command(flatten)]
    share: SendArgs,
}

pub(crate) async fn run(command: HsmCommand, session: &Session) -> Result<(), CliError> {
    let named = |args: &SiteArgs| Fingerprint::from_slice(&args.fingerprint.0).unwrap_or_default();
    let (step, share) = match command {
        HsmCommand::Status => return status(session).await,
        HsmCommand::Give(args) => (HsmKekStep::Give(named(&args)), args.share),
        HsmCommand::Take(args) => (HsmKekStep::Take(named(&args)), args.share),
        HsmCommand::Load { share } => (HsmKekStep::Load, share),
    };
    let shares_missing = hsm_keks::submit(session.context(), &share.options(), step).await?;
    let text = || {
        match (shares_missing, step) {
        (0, HsmKekStep::Give(_)) => "The KEKs are on their way. The other site's custodians now run `conclave region hsm take`, with the fingerprint that `conclave region hsm status` shows here.".to_owned(),
        (0, HsmKekStep::Take(_)) => "This cluster's HSMs can use the keys of the other site.".to_owned(),
        (0, HsmKekStep::Load) => "The nodes have all KEKs. `conclave region hsm status` shows the fingerprint.".to_owned(),
        (missing, _) => format!("Your share counts for ten minutes. Custodians who must still run this command: {missing}."),
    }
    };
    let json = || json!({ "done": shares_missing == 0, "shares_missing": shares_missing });
    session.output.print(text, json)
}

async fn status(session: &Session) -> Result<(), CliError> {
    let Overview {
        fingerprint,
        sites,
        lacking_nodes: lacking,
    } = hsm_keks::overview(session.context()).await?;
    let text = || {
        let mut lines = vec![fingerprint.as_ref().map_or_else(
            || "No node knows the fingerprint of this cluster's HSM KEK: custodians run `conclave region hsm load`.".to_owned(),
            |own| format!("The fingerprint of this cluster's HSM KEK is {own}."),
        )];
        lines.extend(sites.iter().map(site_text));
        if !lacking.is_empty() {
            let names = lacking.join(", ");
            lines.push(format!(
                "These nodes lack a KEK that the cluster has taken: {names}. Custodians run `conclave region hsm load`."
            ));
        }
        lines.join("\n")
    };
    let json =
        || json!({ "fingerprint": fingerprint, "sites": sites.json(), "lacking_nodes": lacking });
    session.output.print(text, json)
}

/// Shows no fingerprint, because custodians must get it from the other site itself.
fn site_text(site: &v1::HsmSite) -> String {
    let ours = if site.has_taken {
        "has our KEKs"
    } else if site.is_given {
        "was given our KEKs, and its custodians must take them"
    } else {
        "lacks one or more of our KEKs"
    };
    let theirs = if site.is_taken {
        ". We have its KEKs"
    } else if site.waits {
        ". It has given us its KEKs: our custodians run `conclave region hsm take`"
    } else {
        ""
    };
    let lacking = match site.lacking_algorithms.as_slice() {
        [] => String::new(),
        all => format!(". Its HSMs lack {}", all.join(", ")),
    };
    let id = hex::encode(&site.cluster_id);
    format!("Cluster {id} {ours}{theirs}{lacking}.")
}

json_of! {
    v1::HsmKeks as keks { fingerprint, sites, missing, attempt }
    v1::HsmSite as site { cluster_id, is_given, has_taken, waits, is_taken, lacking_algorithms }
}
