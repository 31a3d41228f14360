//! `conclave region hsm`.

use super::nodes::ask_all;
use super::sender::{SendArgs, Sender};
use super::share::Mismatch;
use super::unseal::is_unsealed;
use crate::error::CliError;
use crate::fleet::{self, Answer, Node};
use crate::parse::{self, Identifier};
use crate::session::Session;
use crate::waiting::Waiting;
use clap::{Args, Subcommand};
use conclave_client::v1;
use conclave_core::Fingerprint;
use conclave_core::custody::HsmKekStep;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

pub(crate) const HELP: &str = "\
Examples:
  in the region:              conclave region hsm status
  custodians, at home:        conclave region hsm give FINGERPRINT_OF_THE_REGION
  custodians, in the region:  conclave region hsm take FINGERPRINT_OF_HOME

Do this once for each region, before you share keys of protection HSM with it (manual: HSM keys in regions).";

/// The sites exchange their cards every few seconds.
const CARD_WAIT: Duration = Duration::from_secs(15);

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
    let named = |it: &SiteArgs| Fingerprint::from_slice(&it.fingerprint.0).unwrap_or_default();
    let (step, share) = match command {
        HsmCommand::Status => return status(session).await,
        HsmCommand::Give(args) => (HsmKekStep::Give(named(&args)), args.share),
        HsmCommand::Take(args) => (HsmKekStep::Take(named(&args)), args.share),
        HsmCommand::Load { share } => (HsmKekStep::Load, share),
    };
    let mut sender = share.open(session).await?;
    let shares_missing = submit(session, &mut sender, step).await?;
    if let (0, HsmKekStep::Take(giver)) = (shares_missing, step) {
        wait_for_giver(session, giver).await?;
    }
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

/// Sends the share to each unsealed node that needs it. Returns how many shares some node still needs.
async fn submit(
    session: &Session,
    sender: &mut Sender<'_>,
    step: HsmKekStep,
) -> Result<usize, CliError> {
    let digest = step.digest((sender.share.cluster, sender.share.set.set_id));
    let mut shares_missing = 0;
    for node in nodes_in_need(session, sender, step).await? {
        let request = v1::SubmitShareRequest {
            handover_digest: digest.to_vec(),
            ..Default::default()
        };
        let status = sender.to(&node)?.submit(request).await?;
        if let Some(attempt) = status.hsm_keks.and_then(|it| it.attempt) {
            let missing = (status.threshold as usize).saturating_sub(attempt.submitted_by.len());
            shares_missing = shares_missing.max(missing);
        }
    }
    Ok(shares_missing)
}

/// Waits until the nodes have the other site's card.
async fn nodes_in_need(
    session: &Session,
    sender: &mut Sender<'_>,
    step: HsmKekStep,
) -> Result<Vec<Node>, CliError> {
    let (mut waiting, members) = (
        Waiting::new(session.deadline_or(CARD_WAIT), &session.output),
        sender.members().await?,
    );
    let all = loop {
        let answers = ask_all(&session.custody_client()?, members.clone()).await;
        fleet::someone_answered(&answers)?;
        for (_, status) in unsealed(&answers) {
            Mismatch::check(&sender.share, status)?;
        }
        if unsealed(&answers).next().is_none() {
            return Err(CliError::NothingDone {
                problem: "no node is unsealed under the present root key".to_owned(),
                remedy: "run `conclave custody unseal` first",
            });
        }
        if unsealed(&answers).all(|(_, it)| needs_share(it, step).is_some()) {
            break answers;
        }
        let links = session
            .client()?
            .get_regions(v1::GetRegionsRequest {})
            .await;
        if links.is_ok_and(|it| it.home.is_none() && it.regions.is_empty()) {
            return Err(not_ready(step));
        }
        let paused = waiting.pause("the other site").await;
        paused.map_err(|_| not_ready(step))?;
    };
    for (node, _) in all.iter().filter(|(_, it)| it.is_err()) {
        session.output.warning(&format!(
            "{} does not answer. When it is back, `conclave region hsm status` says if it lacks a KEK",
            node.name
        ));
    }
    let needs = |status: &v1::CustodyStatus| needs_share(status, step) == Some(true);
    sender.meet(members, needs).await?;
    let in_need = unsealed(&all).filter(|(_, it)| needs(it));
    Ok(in_need.map(|(node, _)| node.clone()).collect())
}

/// `None` if the node lacks the card or the parcel of the other site.
fn needs_share(status: &v1::CustodyStatus, step: HsmKekStep) -> Option<bool> {
    let keks = status.hsm_keks.as_ref()?;
    let lacks_some = !keks.missing.is_empty();
    match step {
        HsmKekStep::Give(it) => Some(!site(keks, it)?.is_given),
        HsmKekStep::Take(it) => {
            let site = site(keks, it).filter(|it| it.waits || it.is_taken)?;
            Some(lacks_some || !site.is_taken)
        }
        HsmKekStep::Load => Some(lacks_some || keks.fingerprint.is_empty()),
    }
}

fn not_ready(step: HsmKekStep) -> CliError {
    let (problem, remedy) = match step {
        HsmKekStep::Give(it) => (
            format!("no linked site has the fingerprint {it}"),
            "compare it with `conclave region hsm status` in that site. Both clusters need level 4, and a link that works",
        ),
        HsmKekStep::Take(it) => (
            format!("no site with the fingerprint {it} has given its HSM KEK to this cluster"),
            "compare it with `conclave region hsm status` in that site. Its custodians run `conclave region hsm give` first",
        ),
        HsmKekStep::Load => (
            "this cluster cannot share keys of protection HSM yet".to_owned(),
            "upgrade it, and raise it to level 4",
        ),
    };
    CliError::NothingDone { problem, remedy }
}

/// The giver shares no key of protection HSM until it has heard of the step.
async fn wait_for_giver(session: &Session, giver: Fingerprint) -> Result<(), CliError> {
    let client = session.custody_client()?;
    let mut waiting = Waiting::new(session.deadline_or(CARD_WAIT), &session.output);
    loop {
        let status = client.custody_status(v1::CustodyStatusRequest {}).await?;
        let keks = status.hsm_keks.unwrap_or_default();
        if site(&keks, giver).is_none_or(|it| !it.waits) {
            return Ok(());
        }
        if waiting.pause("the other site to hear of it").await.is_err() {
            let warning = "the other site has not heard of it yet: `conclave region status` says if the link works";
            session.output.warning(warning);
            return Ok(());
        }
    }
}

async fn status(session: &Session) -> Result<(), CliError> {
    let client = session.client()?;
    let answers = ask_all(&client, fleet::discover(&client).await).await;
    fleet::someone_answered(&answers)?;
    let nodes = answers
        .iter()
        .filter_map(|(node, it)| Some((node.name.as_str(), it.as_ref().ok()?.hsm_keks.as_ref()?)));
    let nodes: Vec<_> = nodes.collect();
    let (_, first) = nodes.first().ok_or_else(|| not_ready(HsmKekStep::Load))?;
    let shown = nodes.iter().map(|(_, it)| it.fingerprint.as_str());
    let mut shown: BTreeSet<_> = shown.filter(|it| !it.is_empty()).collect();
    let fingerprint = shown.pop_first();
    if !shown.is_empty() {
        return Err(CliError::Nodes {
            problem: "the nodes show different fingerprints of the HSM KEK".to_owned(),
            remedy: "tell nobody a fingerprint, and call the security officer",
        });
    }
    let lacking = nodes.iter().filter(|(_, it)| !it.missing.is_empty());
    let lacking: Vec<_> = lacking.map(|(name, _)| *name).collect();
    let text = || {
        let mut lines = vec![fingerprint.map_or_else(
            || "No node knows the fingerprint of this cluster's HSM KEK: custodians run `conclave region hsm load`.".to_owned(),
            |it| format!("The fingerprint of this cluster's HSM KEK is {it}."),
        )];
        lines.extend(first.sites.iter().map(site_text));
        if !lacking.is_empty() {
            let names = lacking.join(", ");
            lines.push(format!(
                "These nodes lack a KEK that the cluster has taken: {names}. Custodians run `conclave region hsm load`."
            ));
        }
        lines.join("\n")
    };
    let sites = || first.sites.iter().map(site_json).collect::<Value>();
    let json = || json!({ "fingerprint": fingerprint, "sites": sites(), "lacking_nodes": lacking });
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

fn site_json(site: &v1::HsmSite) -> Value {
    json!({
        "cluster_id": hex::encode(&site.cluster_id),
        "is_given": site.is_given,
        "has_taken": site.has_taken,
        "waits": site.waits,
        "is_taken": site.is_taken,
        "lacking_algorithms": site.lacking_algorithms,
    })
}

fn site(keks: &v1::HsmKeks, fingerprint: Fingerprint) -> Option<&v1::HsmSite> {
    let fingerprint = fingerprint.to_string();
    keks.sites.iter().find(|it| it.fingerprint == fingerprint)
}

fn unsealed(
    answers: &[Answer<v1::CustodyStatus>],
) -> impl Iterator<Item = (&Node, &v1::CustodyStatus)> {
    let statuses = answers
        .iter()
        .filter_map(|(node, it)| Some((node, it.as_ref().ok()?)));
    statuses.filter(|(_, it)| is_unsealed(it))
}
