//! The commands of a pair of sites: `pair`, `approve-pair` and `switch-over`.

use super::parting::counted;
use super::vote::{Ballot, ballot};
use crate::commands::custody::sender::SendArgs;
use crate::error::CliError;
use crate::limits::{PAIR_ANSWER_WAIT, PAIR_FORM_WAIT, PAIR_LOOK_INTERVAL, SWITCHOVER_DEADLINE};
use crate::parse::{self, Identifier};
use crate::session::Session;
use crate::show::pair::{consequences, pair_json, pair_text};
use crate::{output, terminal};
use clap::Args;
use conclave_client::Client;
use conclave_client::v1::{self, PairState};
use conclave_core::regions::Proposal;
use conclave_core::{Fingerprint, RegionName};
use conclave_proto::Reason;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) const PAIR_HELP: &str = "\
Example:
  conclave region pair --web kms4.example.net:7301,kms5.example.net:7301 --other-name frankfurt

Run it in the region. After a takeover, run it in the cluster that has taken over: the old home then becomes the standby. The custodians of
both sites must approve the proposal within a day. If the sites are a pair already, the command only changes this site's addresses.";

pub(super) const APPROVE_HELP: &str = "\
Example:
  conclave region approve-pair c588d73d240d1eea8ade158c04da3f0b

The sites of a pair share the rules on *, and accept each other's callers. Either can become home without custodians. In each site, as many
custodians must approve as an unseal needs. The pair then forms by itself.";

pub(super) const SWITCH_HELP: &str = "\
Example:
  conclave region switch-over eu

Nothing is lost, uses go on in both sites, and the other regions follow. Changes pause for a few seconds. To go back, run the command at the
new home. If home is lost, the standby's custodians run `conclave region take-over` instead.";

const HANDS_BACK: &str = "Both sites have approved. This one hands its keys back, and is then the standby: see `conclave region status`.";

#[derive(Debug, Args)]
pub(crate) struct PairArgs {
    /// The web ports of this cluster's nodes, as the other site reaches them, with commas between them
    #[arg(long, required = true, value_name = "HOST:PORT", value_delimiter = ',')]
    web: Vec<String>,
    /// A name for the other site, for `region switch-over` [default: as before, or site- and the start of its id]
    #[arg(long, value_name = "NAME", value_parser = site)]
    other_name: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ApproveArgs {
    /// The other site's fingerprint. Its custodians read it in their own `conclave region status`
    #[arg(value_parser = parse::fingerprint)]
    fingerprint: Identifier,
    /// At a terminal, do not ask
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    share: SendArgs,
}

#[derive(Debug, Args)]
pub(crate) struct SwitchArgs {
    /// The site that shall be home, as `conclave region status` names it
    #[arg(value_name = "NAME", value_parser = site)]
    site: String,
}

pub(super) async fn propose(session: &Session, args: PairArgs) -> Result<(), CliError> {
    let client = session.client()?;
    let request = v1::ProposePairRequest {
        web_addresses: args.web.iter().map(|it| it.trim().to_owned()).collect(),
        other_name: args.other_name.unwrap_or_default(),
        ..Default::default()
    };
    let pair = client.propose_pair(request).await?;
    let pair = watch(
        &client,
        pair,
        session.deadline_or(PAIR_ANSWER_WAIT),
        is_unanswered,
    )
    .await;
    if is_unanswered(&pair) {
        let warning = "the other site has not accepted the proposal yet, so no custodian can approve. This cluster keeps trying for a day";
        session.output.warning(warning);
    } else if pair.state() != PairState::Proposed {
        let note = "The sites are a pair already. Only this site's addresses have changed.";
        session.output.note(note);
    }
    session
        .output
        .print(|| pair_text(&pair), || pair_json(&pair))
}

pub(super) async fn approve(session: &Session, args: &ApproveArgs) -> Result<(), CliError> {
    let agree = async |pair: &v1::Pair| {
        let shown = format!(
            "{}\n\nThe decision: {}\n",
            consequences(pair),
            pair.decision
        );
        if args.yes || !terminal::can_ask() {
            session.output.note(&shown);
            return Ok(());
        }
        output::say(&output::printable(&shown));
        terminal::confirm("Approve the pair?", false).await
    };
    vote(session, &args.fingerprint, &args.share, agree).await
}

/// Votes for the proposal, if it names the site with this fingerprint, and if `agree` succeeds.
pub(super) async fn vote(
    session: &Session,
    fingerprint: &Identifier,
    share: &SendArgs,
    agree: impl AsyncFnOnce(&v1::Pair) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let (share, reader) = (
        share.options().open(session.context()).await?,
        session.client()?,
    );
    let pair = reader.get_regions(v1::GetRegionsRequest {}).await?.pair;
    let pair = pair.unwrap_or_default();
    if matches!(pair.state(), PairState::Paired | PairState::Switching) {
        let note = "The sites are a pair already, so your vote is not needed.";
        session.output.note(note);
        return session
            .output
            .print(|| pair_text(&pair), || pair_json(&pair));
    }
    check_decision(&pair, fingerprint)?;
    agree(&pair).await?;
    let Ballot {
        client,
        set_id,
        vote,
        ..
    } = ballot(session, share, &pair.decision).await?;
    let request = v1::ApprovePairRequest {
        fingerprint: hex::encode(&fingerprint.0),
        set_id,
        vote,
        ..Default::default()
    };
    // A former home is not the standby until it has handed its keys back.
    let hands_back = |it: &v1::Pair| it.state() == PairState::TakenOver;
    let is_due = |it: &v1::Pair| {
        hands_back(it) || (it.state() == PairState::Proposed && it.approvals_missing == 0)
    };
    let pair = watch(
        &reader,
        client.approve_pair(request).await?,
        PAIR_FORM_WAIT,
        is_due,
    )
    .await;
    let text = || match pair.approvals_missing {
        0 if hands_back(&pair) => HANDS_BACK.to_owned(),
        0 => pair_text(&pair),
        missing => counted(missing),
    };
    session.output.print(text, || pair_json(&pair))
}

pub(super) async fn switch_over(session: &Session, args: SwitchArgs) -> Result<(), CliError> {
    let deadline = session.deadline_or(SWITCHOVER_DEADLINE);
    let (client, start) = (session.client()?.with_deadline(deadline), Instant::now());
    let request = v1::SwitchOverRequest {
        site: args.site,
        ..Default::default()
    };
    let pair = match client.switch_over(request).await {
        Err(error) if error.reason() == Reason::AskHome => {
            return Err(CliError::NothingDone {
                problem: "this site is the standby, and a switchover begins at home".to_owned(),
                remedy: "run the command at home. If home is lost, the custodians run `conclave region take-over` here",
            });
        }
        answer => answer?,
    };
    let took = start.elapsed();
    let text = || {
        format!(
            "{}\nThis took {:.1} s.",
            pair_text(&pair),
            took.as_secs_f64()
        )
    };
    let json = || {
        let mut shown = pair_json(&pair);
        shown["took_ms"] = json!(u64::try_from(took.as_millis()).unwrap_or(u64::MAX));
        shown
    };
    session.output.print(text, json)
}

/// The node writes the line. So it gets a signature only if it names the typed fingerprint, and the rules that the custodian sees.
fn check_decision(pair: &v1::Pair, typed: &Identifier) -> Result<(), CliError> {
    let prefix = Proposal::decision_prefix(Fingerprint::from_slice(&typed.0).unwrap_or_default());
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
    } else if hex::encode(&typed.0) == pair.fingerprint {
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
    Err(CliError::NothingDone { problem, remedy })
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

fn site(text: &str) -> Result<String, String> {
    let name = RegionName::new(text).map_err(|error| error.to_string())?;
    Ok(name.to_string())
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
            let checked = check_decision(&pair, &Identifier(vec![typed; 16]));
            checked.err().map(|it| it.to_string()).unwrap_or_default()
        };
        assert_eq!(refusal(2, &|_| ()), "");
        assert!(refusal(1, &|_| ()).contains("your own site"));
        assert!(refusal(3, &|_| ()).contains("another fingerprint"));
        assert!(refusal(2, &|it| it.joining_rules.clear()).contains("does not match"));
        assert!(refusal(2, &|it| it.decision = line("\n")).contains("does not match"));
        assert!(refusal(2, &|it| it.decision.clear()).contains("has not answered"));
        assert!(refusal(2, &|it| it.set_state(PairState::TakenOver)).contains("no proposal"));
    }
}
