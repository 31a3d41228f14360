//! The commands with which a region ends its copy of home's keys: `leave`, `hand-back` and `take-over`.

use super::done;
use crate::commands::custody::sender::SendArgs;
use crate::error::CliError;
use crate::parse::{self, Identifier};
use crate::session::Session;
use crate::show::regions::home_json;
use clap::Args;
use conclave_admin::regions::{self, Takeover, TakeoverKind, Tally};
use conclave_core::{ClusterId, Fingerprint};
use serde_json::json;

pub(super) const LEAVE_HELP: &str = "\
Examples:
  conclave region leave c588d73d240d1eea8ade158c04da3f0b
  conclave region leave c588d73d240d1eea8ade158c04da3f0b --erase

While the region has keys, it leaves only a home that answers and has them all. Otherwise they may be the last copy, and as many
custodians as an unseal needs must run the command with --erase.";

pub(super) const HAND_BACK_HELP: &str = "\
Example:
  conclave region hand-back c588d73d240d1eea8ade158c04da3f0b

Link the region to its home first. There, `conclave region status` shows the fingerprint. When as many custodians have decided as an unseal
needs, the command waits until home has all keys (manual: A lost home).";

pub(super) const TAKE_OVER_HELP: &str = "\
Example:
  conclave region take-over

As many custodians run it as an unseal needs. They need not wait for the end of the lease, but the deciding vote is refused while home
answers. The old home stops these keyrings when it hears of the takeover: it is then fenced. In a fenced cluster, the command takes the
keyrings back. If both sites run, use `conclave region switch-over`, which loses nothing (manual: A lost home).";

pub(super) const HANDED_BACK: &str =
    "Home has all keys of this region. There, share the keyrings again, and take a backup.";

const TAKEN_OVER: &str = "\
Home's keyrings and rules are this cluster's own now. Until the old home hears of this, it may still use and change them. Next:
  1. Repeat the last revocations, which this cluster may have missed.
  2. Take a backup: `conclave backup take`.
  3. Link the other regions to this cluster.
  4. When the old home runs again, repeat here the revocations that only it has.
  5. Make it the standby: `conclave region pair --web ADDRESSES_OF_THIS_CLUSTER`.";

const TAKEN_BACK: &str = "\
This cluster uses and changes its keyrings again. The other cluster still has their keys, and may have versions that this one lacks.
Repeat the revocations that were made there.";

#[derive(Debug, Args)]
pub(crate) struct LeaveArgs {
    /// The id of home's cluster
    #[arg(value_name = "HOME_ID", value_parser = parse::identifier)]
    home: Identifier,
    /// Decide as a custodian that the region erases the keys, even if they are the last copy
    #[arg(long)]
    erase: bool,
    /// With --erase, do not ask
    #[arg(long, requires = "erase")]
    yes: bool,
    #[command(flatten)]
    share: SendArgs,
}

#[derive(Debug, Args)]
pub(crate) struct HandBackArgs {
    /// Of home's key for the hand-back. Get it from home's people
    #[arg(value_parser = parse::identifier)]
    fingerprint: Identifier,
    #[command(flatten)]
    share: SendArgs,
}

pub(super) async fn leave(session: &Session, args: &LeaveArgs) -> Result<(), CliError> {
    let (context, home) = (
        session.context(),
        ClusterId::from_slice(&args.home.0).unwrap_or_default(),
    );
    let tally = if args.erase {
        regions::erase(context, home, &args.share.options(), args.yes).await?
    } else {
        regions::leave(context, home).await?;
        Tally::Done
    };
    show_tally(session, tally, "This cluster follows no home any more.")
}

pub(super) async fn hand_back(session: &Session, args: &HandBackArgs) -> Result<(), CliError> {
    let receiver = Fingerprint::from_slice(&args.fingerprint.0).unwrap_or_default();
    let tally = regions::hand_back(session.context(), receiver, &args.share.options()).await?;
    show_tally(session, tally, HANDED_BACK)
}

pub(super) fn show_takeover(session: &Session, takeover: &Takeover) -> Result<(), CliError> {
    let text = || match (takeover.home.approvals_missing, takeover.kind) {
        (0, TakeoverKind::Back { is_heard: true }) => format!(
            "{TAKEN_BACK} The other cluster is fenced when it hears of this. To make it the standby, run `conclave region pair` here."
        ),
        (0, TakeoverKind::Back { is_heard: false }) => format!(
            "{TAKEN_BACK} The other cluster does not hear of this, and goes on as a second home: seal it."
        ),
        (0, TakeoverKind::FromHome) => TAKEN_OVER.to_owned(),
        (missing, _) => counted(missing),
    };
    session.output.print(text, || home_json(&takeover.home))
}

pub(super) fn show_tally(session: &Session, tally: Tally, if_done: &str) -> Result<(), CliError> {
    match tally {
        Tally::Done => done(session, if_done),
        Tally::Missing(missing) => session.output.print(
            || counted(missing),
            || json!({ "done": false, "approvals_missing": missing }),
        ),
    }
}

pub(super) fn counted(missing: u32) -> String {
    format!("Your decision counts for a day. Custodians who must still decide: {missing}.")
}
