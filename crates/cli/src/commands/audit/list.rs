//! `conclave audit list`.

use crate::error::CliError;
use crate::session::Session;
use crate::show;
use clap::Args;
use conclave_admin::audit::list::Query;
use conclave_client::v1;
use serde_json::json;

pub(super) const HELP: &str = "\
Examples:
  conclave audit list --limit 20               the newest 20
  conclave audit list --start 0 --limit 5000   from the beginning
  conclave audit list --output json            with the bytes that are hashed
  conclave audit list --region eu-auditor      at home, together with the log of a region";

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// The first record's number [default: show the newest records]
    #[arg(long)]
    start: Option<u64>,
    /// How many at most
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Read what the node itself has, even if it has no quorum
    #[arg(long)]
    local: bool,
    /// Only the records about this keyring, from the beginning or from --start
    #[arg(long, value_parser = crate::parse::keyring)]
    keyring: Option<String>,
    /// Also the log of the region that this profile calls, in the order of time; repeat the option for several. Not with --start
    #[arg(long = "region", value_name = "PROFILE", value_delimiter = ',', conflicts_with_all = ["start", "local"])]
    regions: Vec<String>,
}

pub(super) async fn run(args: ListArgs, session: &Session) -> Result<(), CliError> {
    let (client, dialog) = (session.client()?, &session.output);
    let query = Query {
        start: args.start,
        limit: args.limit,
        is_local: args.local,
        keyring: args.keyring,
    };
    if args.regions.is_empty() {
        return query
            .list(&client, dialog, |entry| show_entry(entry, session))
            .await;
    }
    query
        .list_with_regions(
            &client,
            &args.regions,
            |profile| session.with_profile(Some(profile)).client(),
            dialog,
            |entry, link| show_with_cluster(entry, link, session),
        )
        .await
}

pub(super) fn show_entry(entry: &v1::AuditEntry, session: &Session) -> Result<(), CliError> {
    session
        .output
        .print(|| show::audit_text(entry), || show::audit_json(entry))
}

fn show_with_cluster(
    entry: &v1::AuditEntry,
    link: Option<&v1::Region>,
    session: &Session,
) -> Result<(), CliError> {
    let (name, is_covered) = (
        link.map(|link| link.name.as_str()),
        link.is_none_or(|link| entry.sequence < link.audit_records),
    );
    let text = || {
        let gap = if is_covered {
            ""
        } else {
            "  (under no root of home yet)"
        };
        format!(
            "{:<8}{}{gap}",
            name.unwrap_or("home"),
            show::audit_text(entry)
        )
    };
    let json = || {
        let mut shown = show::audit_json(entry);
        (shown["region"], shown["covered_by_home"]) = (json!(name), json!(is_covered));
        shown
    };
    session.output.print(text, json)
}
