//! The decisions about regions that `conclave custody attend` puts to a custodian.

use super::parting::{give_back, take_over};
use super::{approve, pair};
use crate::commands::custody::sender::SendArgs;
use crate::error::CliError;
use crate::session::Session;
use crate::show::pair::consequences;
use crate::show::regions::home_text;
use crate::{fleet, output, parse, terminal};
use conclave_client::v1::{self, PairState, RegionState, SharedKeyringState};

/// Returns what still waits. A fingerprint must come from the other cluster's people, so the custodian types it.
pub(crate) async fn attend(
    session: &Session,
    share: &SendArgs,
    threshold: u32,
) -> Result<Vec<String>, CliError> {
    let all = session
        .client()?
        .get_regions(v1::GetRegionsRequest {})
        .await;
    if let Some(error) = all.as_ref().err().filter(|it| fleet::may_pass(it)) {
        return Ok(vec![format!(
            "nobody knows whether a region waits for you: {error}"
        )]);
    }
    let (all, mut left) = (all.unwrap_or_default(), Vec::new());
    for region in all
        .regions
        .iter()
        .filter(|it| it.state() == RegionState::Proposed)
    {
        let what = format!(
            "region {} waits for approval, and can then get keys in clear",
            region.name
        );
        match ask(&what, "Type the fingerprint that its people read to you").await? {
            Some(typed) => approve(session, region.name.clone(), typed, share).await?,
            None => left.push(what),
        }
    }
    if let Some(proposal) = all.pair.filter(|it| it.state() == PairState::Proposed) {
        left.extend(attend_pair(session, share, &proposal).await?);
    }
    if let Some(home) = all.home.filter(|it| it.has_fenced || !it.taken_over) {
        left.extend(attend_home(session, share, &home, threshold).await?);
    }
    Ok(left)
}

async fn attend_pair(
    session: &Session,
    share: &SendArgs,
    proposal: &v1::Pair,
) -> Result<Option<String>, CliError> {
    if proposal.decision.is_empty() || proposal.approvals_missing == 0 {
        return Ok(None);
    }
    let shown = format!(
        "{}\n\nRead this site's fingerprint to the other site's custodians: {}",
        consequences(proposal),
        proposal.fingerprint
    );
    let left = format!(
        "a pair with site {} waits for approval",
        proposal.other_name
    );
    let typed = ask(&shown, "Type the fingerprint that they read to you").await?;
    let fingerprint = match typed.as_deref().map(parse::fingerprint) {
        Some(Ok(fingerprint)) => fingerprint,
        Some(Err(rule)) => return Ok(Some(format!("{left}: {rule}"))),
        None => return Ok(Some(left)),
    };
    let is_as_shown = async |now: &v1::Pair| {
        if now.decision == proposal.decision {
            return Ok(());
        }
        Err(CliError::NothingDone {
            problem: "the proposal has changed since you saw it".to_owned(),
            remedy: "run the command again",
        })
    };
    pair::vote(session, &fingerprint, share, is_as_shown).await?;
    Ok(None)
}

async fn attend_home(
    session: &Session,
    share: &SendArgs,
    home: &v1::Home,
    threshold: u32,
) -> Result<Vec<String>, CliError> {
    let mut left = Vec::new();
    if home.follow_approvals_missing > 0 {
        left.push("a custodian wants this region to trust another home or authority: get its certificate from home's people, and run `conclave region follow --approve`".to_owned());
    }
    if home
        .keyrings
        .iter()
        .any(|it| it.state() == SharedKeyringState::Kept)
        && home.approvals_missing == threshold
        && !home.has_fenced
    {
        let what = "this region has keys that its home lacks, and can hand them back".to_owned();
        let typed = ask(
            &what,
            "Type the fingerprint of the hand-back that home's people read to you",
        )
        .await?;
        match typed.and_then(|it| parse::identifier(&it).ok()) {
            Some(fingerprint) => give_back(session, &fingerprint, share).await?,
            None => left.push(what),
        }
    }
    // An outage of home is no reason to ask. So one custodian begins with `region take-over`.
    if (1..threshold).contains(&home.approvals_missing) {
        let (what, question) = if home.has_fenced {
            (
                "a custodian has decided that this cluster takes its keyrings back",
                "If the takeover was wrong, type yes",
            )
        } else {
            (
                "a custodian has decided that this region takes over from its home",
                "If home is lost, type yes",
            )
        };
        let shown = format!("{}\n\n{what}", home_text(home));
        match ask(&shown, question)
            .await?
            .filter(|it| terminal::is_yes(it))
        {
            Some(_) => take_over(session, share).await?,
            None => left.push(what.to_owned()),
        }
    }
    Ok(left)
}

/// `None` without a terminal, or without an answer.
async fn ask(shown: &str, question: &str) -> Result<Option<String>, CliError> {
    if !terminal::can_ask() {
        return Ok(None);
    }
    output::say(&output::printable(&format!("\n{shown}")));
    let answer = terminal::ask(&format!("{question}, or nothing to leave it for now:")).await?;
    Ok(Some(answer).filter(|it| !it.is_empty()))
}
