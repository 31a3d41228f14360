//! The procedures of a pair of sites: its proposal, the custodians' votes, and the switchover.

use super::text::consequences;
use super::vote::ballot;
use crate::custody::sender::SendOptions;
use crate::limits::{PAIR_ANSWER_WAIT, PAIR_FORM_WAIT, PAIR_LOOK_INTERVAL, SWITCHOVER_DEADLINE};
use crate::{Context, Error, Topic};
use conclave_client::Client;
use conclave_client::v1::{self, PairState};
use conclave_core::Fingerprint;
use conclave_core::regions::Proposal;
use conclave_proto::Reason;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pair after a custodian has come to vote.
pub enum Approval {
    /// The sites were a pair already.
    NotNeeded(v1::Pair),
    Counted(v1::Pair),
}

/// Proposes the pair, and waits a moment for the other site's answer.
pub async fn propose(
    context: Context<'_>,
    request: v1::ProposePairRequest,
) -> Result<v1::Pair, Error> {
    let (client, time) = (context.client()?, context.deadline_or(PAIR_ANSWER_WAIT));
    let pair = watch(
        &client,
        client.propose_pair(request).await?,
        time,
        is_unanswered,
    )
    .await;
    if is_unanswered(&pair) {
        let warning = "the other site has not accepted the proposal yet, so no custodian can approve. This cluster keeps trying for a day";
        context.dialog.warn(warning);
    } else if pair.state() != PairState::Proposed {
        let note = "The sites are a pair already. Only this site's addresses have changed.";
        context.dialog.note(note);
    }
    Ok(pair)
}

/// Shows what the proposed pair means, asks, and votes for it. `other` is the other site's fingerprint, from its own people.
pub async fn approve(
    context: Context<'_>,
    other: Fingerprint,
    share: &SendOptions,
    has_agreed: bool,
) -> Result<Approval, Error> {
    let dialog = context.dialog;
    let agree = async |pair: &v1::Pair| {
        let shown = format!(
            "{}\n\nThe decision: {}\n",
            consequences(pair),
            pair.decision
        );
        if has_agreed || !dialog.can_ask() {
            dialog.note(&shown);
            return Ok(());
        }
        dialog.explain(&shown);
        dialog
            .confirm(Topic::Proceed, "Approve the pair?", false)
            .await
    };
    vote(context, other, share, agree).await
}

/// Makes the standby with this name home. Fails in the standby itself.
pub async fn switch_over(context: Context<'_>, site: String) -> Result<v1::Pair, Error> {
    let client = context
        .profile
        .connect(context.deadline_or(SWITCHOVER_DEADLINE))?;
    let request = v1::SwitchOverRequest {
        site,
        ..Default::default()
    };
    match client.switch_over(request).await {
        Err(error) if error.reason() == Reason::AskHome => Err(Error::NothingDone {
            problem: "this site is the standby, and a switchover begins at home".to_owned(),
            remedy: "run the command at home. If home is lost, the custodians run `conclave region take-over` here",
        }),
        answer => Ok(answer?),
    }
}

/// Votes for the proposal, if it names the site with this fingerprint, and if `agree` succeeds.
pub(super) async fn vote(
    context: Context<'_>,
    other: Fingerprint,
    share: &SendOptions,
    agree: impl AsyncFnOnce(&v1::Pair) -> Result<(), Error>,
) -> Result<Approval, Error> {
    let (sender, reader) = (share.open(context).await?, context.client()?);
    let pair = reader.get_regions(v1::GetRegionsRequest {}).await?.pair;
    let pair = pair.unwrap_or_default();
    if matches!(pair.state(), PairState::Paired | PairState::Switching) {
        let note = "The sites are a pair already, so your vote is not needed.";
        context.dialog.note(note);
        return Ok(Approval::NotNeeded(pair));
    }
    check_decision(&pair, other)?;
    agree(&pair).await?;
    let ballot = ballot(context, sender, &pair.decision).await?;
    let request = v1::ApprovePairRequest {
        fingerprint: hex::encode(other.as_bytes()),
        set_id: ballot.set_id,
        vote: ballot.vote,
        ..Default::default()
    };
    // A former home is not the standby until it has handed its keys back.
    let is_due = |pair: &v1::Pair| {
        pair.state() == PairState::TakenOver
            || (pair.state() == PairState::Proposed && pair.approvals_missing == 0)
    };
    let pair = ballot.client.approve_pair(request).await?;
    Ok(Approval::Counted(
        watch(&reader, pair, PAIR_FORM_WAIT, is_due).await,
    ))
}

/// Fails unless the line to sign names the typed fingerprint, and the rules that the custodian sees. The node writes that line.
fn check_decision(pair: &v1::Pair, typed: Fingerprint) -> Result<(), Error> {
    let prefix = Proposal::decision_prefix(typed);
    let (problem, remedy) = if pair.state() != PairState::Proposed {
        (
            "this cluster knows of no proposal for a pair",
            "an administrator first runs `conclave region pair` in the region, or in the cluster that has taken over. A proposal lasts for a day",
        )
    } else if is_unanswered(pair) {
        (
            "the other site has not answered the proposal",
            "see why in `conclave region status`",
        )
    } else if hex::encode(typed.as_bytes()) == pair.fingerprint {
        (
            "this is the fingerprint of your own site",
            "get that of the other site from its custodians, who read it in their `conclave region status`",
        )
    } else if !pair.decision.starts_with(&prefix) {
        (
            "the proposal names a site with another fingerprint",
            "ask the other site's custodians again. If you have typed it right, another cluster poses as theirs: call the security officer",
        )
    } else if !pair
        .decision
        .ends_with(&Proposal::rules_words(&pair.joining_rules))
        || pair.decision.contains(char::is_control)
    {
        (
            "the line that the node wants signed does not match the rules that it shows",
            "do not approve the pair, and call the security officer",
        )
    } else {
        return Ok(());
    };
    let problem = problem.to_owned();
    Err(Error::NothingDone { problem, remedy })
}

fn is_unanswered(pair: &v1::Pair) -> bool {
    pair.state() == PairState::Proposed && pair.decision.is_empty()
}

/// Returns the newest view, once the pair no longer `waits` or the time is over. A failed look does not undo what the command has done.
async fn watch(
    client: &Client,
    mut pair: v1::Pair,
    time: Duration,
    waits: impl Fn(&v1::Pair) -> bool,
) -> v1::Pair {
    let end = Instant::now() + time;
    while waits(&pair) && Instant::now() < end {
        sleep(PAIR_LOOK_INTERVAL).await;
        match client.get_regions(v1::GetRegionsRequest {}).await {
            Ok(v1::GetRegionsResponse {
                pair: Some(newer), ..
            }) => pair = newer,
            Ok(_) | Err(_) => break,
        }
    }
    pair
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_line_with_the_typed_fingerprint_and_the_shown_rules_is_signed() {
        let rules = vec!["allow ann admin on *".to_owned()];
        let line = |middle: &str| {
            let prefix = Proposal::decision_prefix(Fingerprint::from_slice(&[2; 16]).unwrap());
            format!("{prefix}{middle}{}", Proposal::rules_words(&rules))
        };
        let honest = v1::Pair {
            state: PairState::Proposed.into(),
            fingerprint: hex::encode([1; 16]),
            decision: line(" "),
            joining_rules: rules.clone(),
            ..Default::default()
        };
        let refusal = |typed: u8, change: &dyn Fn(&mut v1::Pair)| {
            let mut pair = honest.clone();
            change(&mut pair);
            let checked = check_decision(&pair, Fingerprint::from_slice(&[typed; 16]).unwrap());
            checked
                .err()
                .map(|error| error.to_string())
                .unwrap_or_default()
        };
        assert_eq!(refusal(2, &|_| ()), "");
        assert!(refusal(1, &|_| ()).contains("your own site"));
        assert!(refusal(3, &|_| ()).contains("another fingerprint"));
        assert!(refusal(2, &|pair| pair.joining_rules.clear()).contains("does not match"));
        assert!(refusal(2, &|pair| pair.decision = line("\n")).contains("does not match"));
        assert!(refusal(2, &|pair| pair.decision.clear()).contains("has not answered"));
        assert!(refusal(2, &|pair| pair.set_state(PairState::TakenOver)).contains("no proposal"));
    }
}
