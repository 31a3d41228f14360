//! The commands with which a region ends its copy of home's keys: `leave`, `hand-back` and `take-over`.

use super::done;
use super::vote::{Ballot, ballot, decision_text};
use crate::commands::custody::sender::SendArgs;
use crate::error::CliError;
use crate::limits::HAND_BACK_WAIT;
use crate::parse::{self, Identifier};
use crate::session::Session;
use crate::show::regions::{home_json, home_text};
use crate::waiting::Waiting;
use crate::{output, terminal};
use clap::Args;
use conclave_client::{Client, v1};
use conclave_core::regions::Decision;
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
    let client = session.client()?;
    let home = followed(&client, &args.home).await?;
    if args.erase && !home.as_ref().is_some_and(|it| it.taken_over) {
        let share = args.share.options().open(session.context()).await?;
        if let Some(home) = &home {
            let shown = format!(
                "{}\n\nIf home lacks any of these versions, its data is lost for good.",
                home_text(home)
            );
            output::say(&output::printable(&shown));
            terminal::confirm("Erase them?", args.yes).await?;
        }
        let decision = Decision::Erase(ClusterId::from_slice(&args.home.0).unwrap_or_default());
        let Ballot {
            client,
            set_id,
            vote,
            ..
        } = ballot(session, share, &decision_text(&decision, home.as_ref())).await?;
        let request = v1::EraseKeptKeysRequest {
            cluster_id: args.home.0.clone(),
            set_id,
            vote,
            ..Default::default()
        };
        let missing = client.erase_kept_keys(request).await?.approvals_missing;
        if missing > 0 {
            return show_counted(session, missing);
        }
    } else {
        client.leave_home(v1::LeaveHomeRequest::default()).await?;
    }
    done(session, "This cluster follows no home any more.")
}

pub(super) async fn hand_back(session: &Session, args: &HandBackArgs) -> Result<(), CliError> {
    give_back(session, &args.fingerprint, &args.share).await
}

pub(super) async fn give_back(
    session: &Session,
    fingerprint: &Identifier,
    share: &SendArgs,
) -> Result<(), CliError> {
    let (share, client) = (
        share.options().open(session.context()).await?,
        session.client()?,
    );
    // A lease alone may be one of the lost home.
    let is_unsure = |it: &v1::SharedKeyring| {
        it.state() == v1::SharedKeyringState::Kept
            || (it.lease_left_ms == 0 && it.state() != v1::SharedKeyringState::Refused)
    };
    let is_open = |it: &v1::Home| {
        it.taken_over || !it.problem.is_empty() || it.keyrings.iter().any(is_unsure)
    };
    let look = async || Ok::<_, CliError>(client.get_regions(v1::GetRegionsRequest {}).await?.home);
    let home = look().await?;
    if home.as_ref().is_none_or(is_open) {
        home.as_ref()
            .inspect(|it| session.output.note(&home_text(it)));
        let decision =
            Decision::HandBack(Fingerprint::from_slice(&fingerprint.0).unwrap_or_default());
        let Ballot {
            client,
            set_id,
            vote,
            ..
        } = ballot(session, share, &decision_text(&decision, home.as_ref())).await?;
        let request = v1::HandBackRequest {
            fingerprint: fingerprint.0.clone(),
            set_id,
            vote,
            ..Default::default()
        };
        let missing = client.hand_back(request).await?.approvals_missing;
        if missing > 0 {
            return show_counted(session, missing);
        }
    }
    let mut waiting = Waiting::new(session.deadline_or(HAND_BACK_WAIT), &session.output);
    while let Some(home) = look().await?.filter(is_open) {
        waiting
            .pause(&format!("home to take the keys ({})", home.problem))
            .await?;
    }
    done(
        session,
        "Home has all keys of this region. There, share the keyrings again, and take a backup.",
    )
}

pub(super) async fn take_over(session: &Session, share: &SendArgs) -> Result<(), CliError> {
    let share = share.options().open(session.context()).await?;
    let all = session
        .client()?
        .get_regions(v1::GetRegionsRequest {})
        .await?;
    let is_fenced = all.home.as_ref().is_some_and(|it| it.has_fenced);
    let is_home = |pair: &v1::Pair| pair.is_home && pair.state() != v1::PairState::Proposed;
    if all.home.is_none() && all.pair.as_ref().is_some_and(is_home) {
        return Err(CliError::NothingDone {
            problem: "this site is home already, so your vote is not needed".to_owned(),
            remedy: "see `conclave region status`",
        });
    }
    if let Some(home) = all.home.as_ref().filter(|it| is_fenced || !it.taken_over) {
        let is_refused = |it: &v1::SharedKeyring| it.state() == v1::SharedKeyringState::Refused;
        // A standby also takes over the rules on `*`.
        let is_standby = all
            .pair
            .as_ref()
            .is_some_and(|it| it.state() != v1::PairState::Proposed);
        if !is_fenced && !is_standby && home.keyrings.iter().all(is_refused) {
            return Err(CliError::NothingDone {
                problem: "this region has no keyring of its home".to_owned(),
                remedy: "take over in another region, or run `conclave region leave`",
            });
        }
        // The custodian sees what the takeover saves.
        session.output.note(&home_text(home));
    }
    let decision = decision_text(&Decision::TakeOver, all.home.as_ref());
    let Ballot {
        client,
        set_id,
        proof,
        vote,
    } = ballot(session, share, &decision).await?;
    let home = client
        .take_over(v1::TakeOverRequest {
            set_id,
            proof,
            vote,
            ..Default::default()
        })
        .await?;
    // A cluster that takes its keyrings back can tell the other only if it knows its addresses.
    let text = || match home.approvals_missing {
        0 if is_fenced
            && all
                .home
                .as_ref()
                .is_some_and(|it| it.cluster_id == home.cluster_id) =>
        {
            format!(
                "{TAKEN_BACK} The other cluster is fenced when it hears of this. To make it the standby, run `conclave region pair` here."
            )
        }
        0 if is_fenced => format!(
            "{TAKEN_BACK} The other cluster does not hear of this, and goes on as a second home: seal it."
        ),
        0 => TAKEN_OVER.to_owned(),
        missing => counted(missing),
    };
    session.output.print(text, || home_json(&home))
}

/// Refuses another home than the named one.
async fn followed(client: &Client, named: &Identifier) -> Result<Option<v1::Home>, CliError> {
    let home = client.get_regions(v1::GetRegionsRequest {}).await?.home;
    if let Some(other) = home.as_ref().filter(|it| it.cluster_id != named.0) {
        return Err(CliError::NothingDone {
            problem: format!(
                "this cluster follows cluster {}",
                hex::encode(&other.cluster_id)
            ),
            remedy: "check that you call the right cluster",
        });
    }
    Ok(home)
}

pub(super) fn counted(missing: u32) -> String {
    format!("Your decision counts for a day. Custodians who must still decide: {missing}.")
}

fn show_counted(session: &Session, missing: u32) -> Result<(), CliError> {
    session.output.print(
        || counted(missing),
        || json!({ "done": false, "approvals_missing": missing }),
    )
}
