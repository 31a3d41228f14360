//! The procedures with which a region ends its copy of home's keys: it leaves, erases them, hands them back, or takes over.
//! And the one with which a home stops waiting for such a copy.

use super::text::{home_text, split_text};
use super::vote::{Tally, ballot, decision_text};
use crate::custody::sender::SendOptions;
use crate::limits::HAND_BACK_WAIT;
use crate::waiting::Waiting;
use crate::{Context, Error, Topic, text};
use conclave_client::Client;
use conclave_client::v1::{self, PairState, SharedKeyringState};
use conclave_core::regions::Decision;
use conclave_core::{ClusterId, Fingerprint};

pub(super) const LOST_BY_GIVING_UP: &str = "\
If you give these sites up, this site goes on as if it knew everything:
  - The data under keys, versions and data keys that only they have stays unreadable.
  - The revocations, erasures and cancelled destructions that only they have do not count here.
  - Policies deactivate versions again, and the destructions that have waited are carried out. Nobody can undo that.";

/// The answer to a vote for a takeover.
pub struct Takeover {
    pub home: v1::Home,
    pub kind: TakeoverKind,
    /// Whether this site proposes the merge with the other, without `region pair`.
    pub merges_by_itself: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeoverKind {
    /// A region keeps the keyrings of its home.
    FromHome,
    /// A fenced cluster takes its keyrings back. It can tell the other cluster only if it knows its addresses.
    Back { is_heard: bool },
}

/// Stops following this home. The cluster refuses while it may have the last copy of a key.
pub async fn leave(context: Context<'_>, home: ClusterId) -> Result<(), Error> {
    let client = context.client()?;
    followed(&client, home).await?;
    client.leave_home(v1::LeaveHomeRequest::default()).await?;
    Ok(())
}

/// Votes for leaving this home, and for erasing its keys even if they are the last copy. After a takeover, only leaves.
pub async fn erase(
    context: Context<'_>,
    home_id: ClusterId,
    share: &SendOptions,
    has_agreed: bool,
) -> Result<Tally, Error> {
    let (client, dialog) = (context.client()?, context.dialog);
    let home = followed(&client, home_id).await?;
    if home.as_ref().is_some_and(|home| home.taken_over) {
        client.leave_home(v1::LeaveHomeRequest::default()).await?;
        return Ok(Tally::Done);
    }
    let sender = share.open(context).await?;
    if let Some(home) = &home {
        dialog.explain(&format!(
            "{}\n\nIf home lacks any of these versions, its data is lost for good.",
            home_text(home)
        ));
        dialog
            .confirm(Topic::Proceed, "Erase them?", has_agreed)
            .await?;
    }
    let decision = decision_text(&Decision::Erase(home_id), home.as_ref());
    let ballot = ballot(context, sender, &decision).await?;
    let request = v1::EraseKeptKeysRequest {
        cluster_id: home_id.as_bytes().to_vec(),
        set_id: ballot.set_id,
        vote: ballot.vote,
        ..Default::default()
    };
    let answer = ballot.client.erase_kept_keys(request).await?;
    Ok(match answer.approvals_missing {
        0 => Tally::Done,
        missing => Tally::Missing(missing),
    })
}

/// Votes for giving home the keys that it lacks. After the deciding vote, waits until home has them all.
pub async fn hand_back(
    context: Context<'_>,
    receiver: Fingerprint,
    share: &SendOptions,
) -> Result<Tally, Error> {
    let (sender, client) = (share.open(context).await?, context.client()?);
    // A lease alone may be one of the lost home.
    let is_unsure = |keyring: &v1::SharedKeyring| {
        keyring.state() == SharedKeyringState::Kept
            || (keyring.lease_left_ms == 0 && keyring.state() != SharedKeyringState::Refused)
    };
    let is_open = |home: &v1::Home| {
        home.taken_over || !home.problem.is_empty() || home.keyrings.iter().any(is_unsure)
    };
    let look = async || Ok::<_, Error>(client.get_regions(v1::GetRegionsRequest {}).await?.home);
    let home = look().await?;
    if home.as_ref().is_none_or(is_open) {
        if let Some(home) = &home {
            context.dialog.note(&home_text(home));
        }
        let decision = decision_text(&Decision::HandBack(receiver), home.as_ref());
        let ballot = ballot(context, sender, &decision).await?;
        let request = v1::HandBackRequest {
            fingerprint: receiver.as_bytes().to_vec(),
            set_id: ballot.set_id,
            vote: ballot.vote,
            ..Default::default()
        };
        let missing = ballot.client.hand_back(request).await?.approvals_missing;
        if missing > 0 {
            return Ok(Tally::Missing(missing));
        }
    }
    let mut waiting = Waiting::new(context.deadline_or(HAND_BACK_WAIT), context.dialog);
    while let Some(home) = look().await?.filter(is_open) {
        let missing = format!("home to take the keys ({})", home.problem);
        waiting.pause(&missing).await?;
    }
    Ok(Tally::Done)
}

/// Votes for keeping home's keyrings as this cluster's own. In a fenced cluster, votes for taking the keyrings back.
pub async fn take_over(context: Context<'_>, share: &SendOptions) -> Result<Takeover, Error> {
    let (sender, client) = (share.open(context).await?, context.client()?);
    let all = client.get_regions(v1::GetRegionsRequest {}).await?;
    let (before, pair) = (all.home.as_ref(), all.pair.as_ref());
    let pair = pair.filter(|pair| {
        pair.state() != PairState::Proposed || pair.is_merge || pair.merges_by_itself
    });
    if before.is_none() && pair.is_some_and(|pair| pair.is_home) {
        return Err(Error::NothingDone {
            problem: "this site is home already, so your vote is not needed".to_owned(),
            remedy: "see `conclave region status`",
        });
    }
    if let Some(home) = before.filter(|home| home.has_fenced || !home.taken_over) {
        let is_refused =
            |keyring: &v1::SharedKeyring| keyring.state() == SharedKeyringState::Refused;
        // A standby also takes over the rules on `*`.
        if !home.has_fenced && pair.is_none() && home.keyrings.iter().all(is_refused) {
            return Err(Error::NothingDone {
                problem: "this region has no keyring of its home".to_owned(),
                remedy: "take over in another region, or run `conclave region leave`",
            });
        }
        // The custodian sees what the takeover saves.
        context.dialog.note(&home_text(home));
        let keyrings = home.keyrings.iter();
        for keyring in keyrings.filter(|keyring| keyring.state() == SharedKeyringState::Copying) {
            context.dialog.warn(&format!(
                "the copy of keyring {} is not complete, so the takeover may lack keys and revocations",
                text::one_line(&keyring.name)
            ));
        }
    }
    let ballot = ballot(context, sender, &decision_text(&Decision::TakeOver, before)).await?;
    let request = v1::TakeOverRequest {
        set_id: ballot.set_id,
        proof: ballot.proof,
        vote: ballot.vote,
        ..Default::default()
    };
    let home = ballot.client.take_over(request).await?;
    let kind = match before.filter(|before| before.has_fenced) {
        Some(before) => TakeoverKind::Back {
            is_heard: before.cluster_id == home.cluster_id,
        },
        None => TakeoverKind::FromHome,
    };
    let merges_by_itself = pair.is_some_and(|pair| pair.merges_by_itself);
    Ok(Takeover {
        home,
        kind,
        merges_by_itself,
    })
}

/// At home, says what is lost, asks, and votes for ending the split without the sites that have not returned. Fails if there is no split.
pub async fn give_up(
    context: Context<'_>,
    share: &SendOptions,
    has_agreed: bool,
) -> Result<Tally, Error> {
    let (sender, client, dialog) = (
        share.open(context).await?,
        context.client()?,
        context.dialog,
    );
    let Some(split) = client.get_regions(v1::GetRegionsRequest {}).await?.split else {
        return Err(Error::NothingDone {
            problem: "this cluster waits for no other site, so there is nothing to give up"
                .to_owned(),
            remedy: "see `conclave region status`. Only a home waits, after a takeover or a restore",
        });
    };
    // The node writes the line.
    let prefix = format!("{};", Decision::GiveUp);
    if !split.decision.starts_with(&prefix) || split.decision.contains(char::is_control) {
        return Err(Error::NothingDone {
            problem: "the line that the node wants signed is about another decision".to_owned(),
            remedy: "do not vote, and call the security officer",
        });
    }
    dialog.explain(&format!("{}\n\n{LOST_BY_GIVING_UP}", split_text(&split)));
    if split.is_confirmed {
        dialog.warn("the other site of the pair answers: `conclave region merge` loses nothing");
    }
    (dialog.confirm(Topic::Proceed, "Give them up?", has_agreed)).await?;
    let ballot = ballot(context, sender, &split.decision).await?;
    let request = v1::GiveUpRequest {
        set_id: ballot.set_id,
        vote: ballot.vote,
        ..Default::default()
    };
    Ok(
        match ballot.client.give_up(request).await?.approvals_missing {
            0 => Tally::Done,
            missing => Tally::Missing(missing),
        },
    )
}

/// Returns the home that this cluster follows. Fails if it is another than the named one.
async fn followed(client: &Client, named: ClusterId) -> Result<Option<v1::Home>, Error> {
    let home = client.get_regions(v1::GetRegionsRequest {}).await?.home;
    if let Some(other) = home
        .as_ref()
        .filter(|home| home.cluster_id != named.as_bytes())
    {
        return Err(Error::NothingDone {
            problem: format!(
                "this cluster follows cluster {}",
                hex::encode(&other.cluster_id)
            ),
            remedy: "check that you call the right cluster",
        });
    }
    Ok(home)
}
