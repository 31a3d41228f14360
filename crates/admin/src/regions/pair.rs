//! The procedures of a pair of sites: its proposal, the custodians' votes on it or on a merge, and the switchover.

use super::fingerprint::parse_fingerprint;
use super::text::{consequences, subject};
use super::vote::ballot;
use crate::custody::sender::SendOptions;
use crate::limits::{
    HAND_BACK_WAIT, MERGE_PROPOSAL_WAIT, PAIR_ANSWER_WAIT, PAIR_FORM_WAIT, PAIR_LOOK_INTERVAL,
    SWITCHOVER_DEADLINE,
};
use crate::{Context, Error, Topic};
use conclave_client::Client;
use conclave_client::v1::{self, PairState, SharedKeyringState};
use conclave_core::Fingerprint;
use conclave_core::merge::Summary;
use conclave_core::regions::Proposal;
use conclave_proto::Reason;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The part of [`Summary::words`] that is the same for each difference.
const MERGE_WORDS: &str = " differences whose list has ";

/// The pair after a custodian has come to vote.
pub enum Approval {
    /// The sites were a pair already.
    NotNeeded(v1::Pair),
    Counted(v1::Pair),
    /// Both sites have approved the merge, and the keys are still on their way.
    Merging(v1::Pair),
    /// The merge is done, and the standby is back.
    Merged(v1::Pair),
}

/// Proposes the pair, and waits a moment for the other site's answer.
pub async fn propose(
    context: Context<'_>,
    request: v1::ProposePairRequest,
) -> Result<v1::Pair, Error> {
    let (client, time) = (context.client()?, context.deadline_or(PAIR_ANSWER_WAIT));
    let proposed = with_pair(client.propose_pair(request).await?);
    let pair = pair_of(&watch(&client, proposed, time, |all| is_unanswered(&pair_of(all))).await);
    if is_unanswered(&pair) {
        let warning = "the other site has not accepted the proposal yet, so no custodian can approve. This cluster keeps trying for a day";
        context.dialog.warn(warning);
    } else if pair.state() != PairState::Proposed {
        let note = "The sites are a pair already. Only this site's addresses have changed.";
        context.dialog.note(note);
    }
    Ok(pair)
}

/// Shows what the proposed pair or merge means, asks, and votes for it. After the last vote on a merge, waits until the standby is back.
///
/// `other` is the other site's fingerprint, from its own people. Without it, fails unless this site's custodians have approved that
/// site's keys before.
pub async fn approve(
    context: Context<'_>,
    other: Option<Fingerprint>,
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
        let question = format!("Approve the {}?", subject(pair));
        dialog.confirm(Topic::Proceed, &question, false).await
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
    other: Option<Fingerprint>,
    share: &SendOptions,
    agree: impl AsyncFnOnce(&v1::Pair) -> Result<(), Error>,
) -> Result<Approval, Error> {
    let (sender, reader) = (share.open(context).await?, context.client()?);
    let all = reader.get_regions(v1::GetRegionsRequest {}).await?;
    let time = context.deadline_or(MERGE_PROPOSAL_WAIT);
    let all = watch(&reader, all, time, is_merge_coming).await;
    let pair = pair_of(&all);
    if pair.merges_by_itself && is_returning(&all) {
        let note = "Both sites have approved already, so your vote is not needed.";
        context.dialog.note(note);
        return Ok(await_standby(context, &reader, all).await);
    }
    if matches!(pair.state(), PairState::Paired | PairState::Switching) {
        let standby = all.regions.iter().filter(|it| it.name == pair.other_name);
        let mut shared = standby.flat_map(|it| &it.keyrings);
        if other.is_none() && shared.any(|it| it.lease_left_ms == 0) {
            return Err(Error::NothingDone {
                problem: "this site knows of no takeover, and does not hear its standby".to_owned(),
                remedy: "see `conclave region status` in the other site, and try again when the sites reach each other",
            });
        }
        let note = "The sites are a pair already, so your vote is not needed.";
        context.dialog.note(note);
        return Ok(Approval::NotNeeded(pair));
    }
    let other = check_decision(&pair, other)?;
    agree(&pair).await?;
    // Until its first vote, home compares the sites again. A vote with a share would count for a difference that nobody has seen.
    if pair.is_merge {
        let now = pair_of(&reader.get_regions(v1::GetRegionsRequest {}).await?);
        if now.state() == PairState::Proposed {
            check_unchanged(&pair, &now)?;
        }
    }
    let ballot = ballot(context, sender, &pair.decision).await?;
    let request = v1::ApprovePairRequest {
        fingerprint: hex::encode(other.as_bytes()),
        set_id: ballot.set_id,
        vote: ballot.vote,
        ..Default::default()
    };
    let counted = with_pair(ballot.client.approve_pair(request).await?);
    // A former home is not the standby until it has handed its keys back.
    let is_due = |all: &v1::GetRegionsResponse| {
        let now = pair_of(all);
        (now.state() == PairState::TakenOver && !pair.is_merge)
            || (now.state() == PairState::Proposed && now.approvals_missing == 0)
    };
    let all = watch(&reader, counted, PAIR_FORM_WAIT, is_due).await;
    if !pair.is_merge || pair_of(&all).state() == PairState::Proposed {
        return Ok(Approval::Counted(pair_of(&all)));
    }
    // The answer to the vote lacks the split.
    Ok(match reader.get_regions(v1::GetRegionsRequest {}).await {
        Ok(all) => await_standby(context, &reader, all).await,
        Err(_) => Approval::Merging(pair_of(&all)),
    })
}

pub(super) fn check_unchanged(shown: &v1::Pair, now: &v1::Pair) -> Result<(), Error> {
    if now.decision == shown.decision {
        return Ok(());
    }
    Err(Error::NothingDone {
        problem: "the proposal has changed since you saw it".to_owned(),
        remedy: "run the command again",
    })
}

async fn await_standby(
    context: Context<'_>,
    client: &Client,
    all: v1::GetRegionsResponse,
) -> Approval {
    let is_copying = |all: &v1::GetRegionsResponse| {
        let other = pair_of(all).other_name;
        let links = all.regions.iter().filter(|link| link.name == other);
        let followed = all.home.iter().flat_map(|home| &home.keyrings);
        let mut keyrings = links.flat_map(|link| &link.keyrings).chain(followed);
        keyrings.any(|keyring| keyring.state() == SharedKeyringState::Copying)
    };
    let waits = |all: &v1::GetRegionsResponse| is_returning(all) || is_copying(all);
    if waits(&all) {
        context.dialog.note("waiting for the standby to come back");
    }
    let all = watch(client, all, context.deadline_or(HAND_BACK_WAIT), waits).await;
    let pair = pair_of(&all);
    match pair.state() {
        _ if waits(&all) => Approval::Merging(pair),
        PairState::Paired => Approval::Merged(pair),
        PairState::Unspecified
        | PairState::Proposed
        | PairState::Switching
        | PairState::TakenOver => Approval::Counted(pair),
    }
}

/// Returns the other site's fingerprint. Fails unless the line to sign names it, and the rules and differences that the custodian sees.
/// The node writes that line.
fn check_decision(pair: &v1::Pair, typed: Option<Fingerprint>) -> Result<Fingerprint, Error> {
    let refuse = |problem: &str, remedy| {
        let problem = problem.to_owned();
        Err(Error::NothingDone { problem, remedy })
    };
    if pair.state() == PairState::TakenOver && pair.merges_by_itself {
        return refuse(
            "this cluster knows of no proposal for a merge yet",
            "home proposes it when both sites are unsealed, and reach each other: see `conclave region status` in both",
        );
    }
    if pair.state() != PairState::Proposed {
        return refuse(
            "this cluster knows of no proposal for a pair or a merge",
            "an administrator first runs `conclave region pair` in the region, or in the cluster that has taken over. A proposal lasts for a day",
        );
    }
    if is_unanswered(pair) {
        return refuse(
            "the other site has not answered the proposal",
            "see why in `conclave region status`",
        );
    }
    let Some(other) = typed.or(parse_fingerprint(&pair.approved_fingerprint).ok()) else {
        return refuse(
            if pair.merges_by_itself {
                "the other site has keys that this site's custodians have not approved: it was restored, or has new secrets"
            } else {
                "this site's custodians have not approved the other site's keys before"
            },
            "get its fingerprint from its custodians, who read it in their `conclave region status`, and add it to the command",
        );
    };
    if hex::encode(other.as_bytes()) == pair.fingerprint {
        return refuse(
            "this is the fingerprint of your own site",
            "get that of the other site from its custodians, who read it in their `conclave region status`",
        );
    }
    if !pair.decision.starts_with(&Proposal::decision_prefix(other)) {
        return refuse(
            "the proposal names a site with another fingerprint",
            "ask the other site's custodians again. If you have typed it right, another cluster poses as theirs: call the security officer",
        );
    }
    if !signs_what_is_shown(pair) {
        return refuse(
            "the line that the node wants signed does not match the rules and differences that it shows",
            "do not approve, and call the security officer",
        );
    }
    Ok(other)
}

fn signs_what_is_shown(pair: &v1::Pair) -> bool {
    let (decision, lines) = (&pair.decision, &pair.differences);
    // A line break would let two lists have one digest.
    let is_plain = |text: &String| !text.contains(char::is_control);
    let merges = decision.matches(MERGE_WORDS).count();
    let has_difference = if pair.is_merge {
        merges == 1
            && decision.contains(&Summary::words(lines, pair.difference_count))
            && lines.len() as u64 <= pair.difference_count
    } else {
        merges == 0
    };
    has_difference
        && decision.ends_with(&Proposal::rules_words(&pair.joining_rules))
        && is_plain(decision)
        && lines.iter().all(is_plain)
}

fn is_unanswered(pair: &v1::Pair) -> bool {
    pair.state() == PairState::Proposed && pair.decision.is_empty()
}

/// Whether home will propose a merge by itself, or has done so and waits for the answer.
fn is_merge_coming(all: &v1::GetRegionsResponse) -> bool {
    let pair = pair_of(all);
    let is_due = pair.state() == PairState::TakenOver && !is_returning(all);
    (pair.merges_by_itself && is_due)
        || ((pair.merges_by_itself || pair.is_merge) && is_unanswered(&pair))
}

/// Whether both sites have approved, and the standby has not handed all its keys back yet.
fn is_returning(all: &v1::GetRegionsResponse) -> bool {
    let pair = pair_of(all);
    let follows = |home: &v1::Home| !home.has_fenced && !home.taken_over;
    let awaits = |split: &v1::Split| split.awaited_sites.contains(&pair.other_name);
    match pair.state() {
        PairState::TakenOver => all.home.as_ref().is_some_and(follows),
        PairState::Paired => all.split.as_ref().is_some_and(awaits),
        PairState::Unspecified | PairState::Proposed | PairState::Switching => false,
    }
}

fn pair_of(all: &v1::GetRegionsResponse) -> v1::Pair {
    all.pair.clone().unwrap_or_default()
}

fn with_pair(pair: v1::Pair) -> v1::GetRegionsResponse {
    v1::GetRegionsResponse {
        pair: Some(pair),
        ..Default::default()
    }
}

/// Returns the newest view, once it no longer `waits` or the time is over. A failed look does not undo what the command has done.
async fn watch(
    client: &Client,
    mut all: v1::GetRegionsResponse,
    time: Duration,
    waits: impl Fn(&v1::GetRegionsResponse) -> bool,
) -> v1::GetRegionsResponse {
    let end = Instant::now() + time;
    while waits(&all) && Instant::now() < end {
        sleep(PAIR_LOOK_INTERVAL).await;
        match client.get_regions(v1::GetRegionsRequest {}).await {
            Ok(newer) if newer.pair.is_some() => all = newer,
            Ok(_) | Err(_) => break,
        }
    }
    all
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
            let checked = check_decision(&pair, Fingerprint::from_slice(&[typed; 16]));
            checked.err().map_or_default(|error| error.to_string())
        };
        assert_eq!(refusal(2, &|_| ()), "");
        assert!(refusal(1, &|_| ()).contains("your own site"));
        assert!(refusal(3, &|_| ()).contains("another fingerprint"));
        assert!(refusal(2, &|pair| pair.joining_rules.clear()).contains("does not match"));
        assert!(refusal(2, &|pair| pair.decision = line("\n")).contains("does not match"));
        assert!(refusal(2, &|pair| pair.decision.clear()).contains("has not answered"));
        assert!(refusal(2, &|pair| pair.set_state(PairState::TakenOver)).contains("no proposal"));
    }

    fn merge(lines: &[&str], count: u64) -> v1::Pair {
        let differences: Vec<_> = lines.iter().map(ToString::to_string).collect();
        let prefix = Proposal::decision_prefix(Fingerprint::from_slice(&[2; 16]).unwrap());
        let (words, rules) = (
            Summary::words(&differences, count),
            Proposal::rules_words(&[]),
        );
        v1::Pair {
            state: PairState::Proposed.into(),
            fingerprint: hex::encode([1; 16]),
            approved_fingerprint: hex::encode([2; 16]),
            decision: format!("{prefix}{words}{rules}"),
            differences,
            difference_count: count,
            is_merge: true,
            merges_by_itself: true,
            ..Default::default()
        }
    }

    #[test]
    fn only_a_merge_whose_line_has_the_shown_differences_is_signed() {
        let refusal = |change: &dyn Fn(&mut v1::Pair)| {
            let mut pair = merge(&["pay/a: destroyed", "pay/b: disabled"], 3);
            change(&mut pair);
            let checked = check_decision(&pair, None).err();
            checked.map_or_default(|error| error.to_string())
        };
        assert_eq!(refusal(&|_| ()), "");
        let changes: [&dyn Fn(&mut v1::Pair); 6] = [
            &|pair| pair.differences.truncate(1),
            &|pair| pair.difference_count = 2,
            &|pair| pair.is_merge = false,
            &|pair| pair.differences = vec![pair.differences.join("\n")],
            &|pair| *pair = merge(&["pay/a: \x1b[2K"], 1),
            &|pair| {
                pair.decision = format!(
                    "{}{}",
                    merge(&["pay/c: destroyed"], 1).decision,
                    pair.decision
                );
            },
        ];
        for change in changes {
            assert!(refusal(change).contains("does not match"));
        }
        assert!(refusal(&|pair| pair.approved_fingerprint.clear()).contains("was restored"));
    }

    #[test]
    fn custodians_are_told_of_the_differences_that_they_do_not_see() {
        let shown = consequences(&merge(&["pay/a: destroyed"], 3));
        assert!(shown.ends_with("  pay/a: destroyed\n  and 2 more, which the audit log will have"));
        assert!(!consequences(&merge(&["pay/a: destroyed"], 1)).contains("more"));
    }
}
