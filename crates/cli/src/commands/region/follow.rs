//! `conclave region follow`.

use super::parting::counted;
use crate::commands::custody::sender::SendArgs;
use crate::error::CliError;
use crate::parse::{self, Identifier};
use crate::session::Session;
use crate::show::regions::home_json;
use clap::Args;
use conclave_admin::regions;
use conclave_client::v1;
use conclave_input::{Input, Kind};
use std::path::PathBuf;

pub(super) const HELP: &str = "\
Example:
  conclave region follow c588d73d240d1eea8ade158c04da3f0b --web kms1.example.net:7301 --home-ca home-ca.pem > eu.offer

Repeat the command to change home's addresses. Once home has answered, another authority or another home needs the region's custodians:
as many as an unseal needs run the same command with --approve. They get the authority's certificate from home's people.";

#[derive(Debug, Args)]
pub(crate) struct FollowArgs {
    /// The id of home's cluster, as `conclave region status` shows it there
    #[arg(value_name = "HOME_ID", value_parser = parse::identifier)]
    home: Identifier,
    /// The web ports of home's nodes, with commas between them
    #[arg(long, required = true, value_name = "HOST:PORT", value_delimiter = ',')]
    web: Vec<String>,
    /// Home's certificate authority
    #[arg(long, value_name = "FILE")]
    home_ca: PathBuf,
    /// Decide as a custodian that the region trusts this home and this authority
    #[arg(long)]
    approve: bool,
    #[command(flatten)]
    share: SendArgs,
}

pub(super) async fn run(session: &Session, args: &FollowArgs) -> Result<(), CliError> {
    let authorities =
        Input::read(&args.home_ca, Kind::CERTIFICATES).and_then(|input| input.certificates());
    let request = v1::FollowHomeRequest {
        cluster_id: args.home.0.clone(),
        web_addresses: args
            .web
            .iter()
            .map(|address| address.trim().to_owned())
            .collect(),
        authorities: authorities.map_err(CliError::input("BAD_CREDENTIALS"))?,
        ..Default::default()
    };
    let share = args.approve.then(|| args.share.options());
    let home = regions::follow(session.context(), request, share.as_ref()).await?;
    if args.approve && home.follow_approvals_missing > 0 {
        // Standard output may be the file of the offer.
        if session.output.is_json() {
            return session.output.print(String::new, || home_json(&home));
        }
        session.output.note(&counted(home.follow_approvals_missing));
        return Ok(());
    }
    if !home.api_addresses.is_empty() {
        session.output.note("The region uses these addresses and this authority now. If home still has its link, you are done. Otherwise:");
    }
    session.output.note(&format!(
        "Give this offer to `conclave region add` at home. This region's custodians read the fingerprint in their own `conclave region status`, and tell it to home's custodians: {}",
        home.fingerprint
    ));
    session
        .output
        .print(|| home.offer.clone(), || home_json(&home))
}
