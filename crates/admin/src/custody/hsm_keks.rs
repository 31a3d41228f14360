//! Custodians give the HSM KEKs of their cluster to another site, and take those of another site.

use super::sender::{SendOptions, Sender};
use super::share::Mismatch;
use super::status::{answered, ask_all, ask_members, is_unsealed};
use crate::context::Context;
use crate::error::Error;
use crate::fleet::{self, Answer, Node};
use crate::limits::HSM_CARD_WAIT;
use crate::waiting::Waiting;
use conclave_client::v1;
use conclave_core::Fingerprint;
use conclave_core::custody::HsmKekStep;
use std::collections::BTreeSet;

/// Which sites have which HSM KEKs.
pub struct Overview {
    /// Of this cluster's HSM KEK, if a node knows it.
    pub fingerprint: Option<String>,
    pub sites: Vec<v1::HsmSite>,
    /// The names of the nodes that lack a KEK which the cluster has taken.
    pub lacking_nodes: Vec<String>,
}

/// Sends the share for this step to each unsealed node that needs it. Returns how many shares some node still needs.
pub async fn submit(
    context: Context<'_>,
    send: &SendOptions,
    step: HsmKekStep,
) -> Result<usize, Error> {
    let mut sender = send.open(context).await?;
    let digest = step.digest((sender.share.cluster, sender.share.set.set_id));
    let mut shares_missing = 0;
    for node in nodes_in_need(context, &mut sender, step).await? {
        let status = sender.to(&node)?.submit(Some(&digest)).await?;
        if let Some(attempt) = status.hsm_keks.and_then(|keks| keks.attempt) {
            let missing = (status.threshold as usize).saturating_sub(attempt.submitted_by.len());
            shares_missing = shares_missing.max(missing);
        }
    }
    if let (0, HsmKekStep::Take(giver)) = (shares_missing, step) {
        wait_for_giver(context, giver).await?;
    }
    Ok(shares_missing)
}

/// Returns the nodes that need the share. Waits until the nodes have the other site's card.
async fn nodes_in_need(
    context: Context<'_>,
    sender: &mut Sender<'_>,
    step: HsmKekStep,
) -> Result<Vec<Node>, Error> {
    let (mut waiting, members) = (
        Waiting::new(context.deadline_or(HSM_CARD_WAIT), context.dialog),
        sender.members().await?,
    );
    let all = loop {
        let answers = ask_all(&context.custody_client()?, members.clone()).await;
        fleet::someone_answered(&answers)?;
        for (_, status) in unsealed(&answers) {
            Mismatch::check(&sender.share, status)?;
        }
        if unsealed(&answers).next().is_none() {
            return Err(Error::NothingDone {
                problem: "no node is unsealed under the present root key".to_owned(),
                remedy: "run `conclave custody attend` first",
            });
        }
        if unsealed(&answers).all(|(_, status)| needs_share(status, step).is_some()) {
            break answers;
        }
        let links = context
            .client()?
            .get_regions(v1::GetRegionsRequest {})
            .await;
        if links.is_ok_and(|links| links.home.is_none() && links.regions.is_empty()) {
            return Err(not_ready(step));
        }
        let paused = waiting.pause("the other site").await;
        paused.map_err(|_| not_ready(step))?;
    };
    for (node, _) in all.iter().filter(|(_, answer)| answer.is_err()) {
        context.dialog.warn(&format!(
            "{} does not answer. When it is back, `conclave region hsm status` says if it lacks a KEK",
            node.name
        ));
    }
    let needs = |status: &v1::CustodyStatus| needs_share(status, step) == Some(true);
    sender.meet(members, needs).await?;
    let in_need = unsealed(&all).filter(|(_, status)| needs(status));
    Ok(in_need.map(|(node, _)| node.clone()).collect())
}

/// Returns whether a node needs the share. `None` if it lacks the card or the parcel of the other site.
fn needs_share(status: &v1::CustodyStatus, step: HsmKekStep) -> Option<bool> {
    let keks = status.hsm_keks.as_ref()?;
    let lacks_some = !keks.missing.is_empty();
    match step {
        HsmKekStep::Give(fingerprint) => Some(!site(keks, fingerprint)?.is_given),
        HsmKekStep::Take(fingerprint) => {
            let site = site(keks, fingerprint).filter(|site| site.waits || site.is_taken)?;
            Some(lacks_some || !site.is_taken)
        }
        HsmKekStep::Load => Some(lacks_some || keks.fingerprint.is_empty()),
    }
}

fn not_ready(step: HsmKekStep) -> Error {
    let (problem, remedy) = match step {
        HsmKekStep::Give(fingerprint) => (
            format!("no linked site has the fingerprint {fingerprint}"),
            "compare it with `conclave region hsm status` in that site. Both clusters need level 4, and a link that works",
        ),
        HsmKekStep::Take(fingerprint) => (
            format!(
                "no site with the fingerprint {fingerprint} has given its HSM KEK to this cluster"
            ),
            "compare it with `conclave region hsm status` in that site. Its custodians run `conclave region hsm give` first",
        ),
        HsmKekStep::Load => (
            "this cluster cannot share keys of protection HSM yet".to_owned(),
            "upgrade it, and raise it to level 4",
        ),
    };
    Error::NothingDone { problem, remedy }
}

/// Waits until the giver has heard of the step. Until then, it shares no key of protection HSM.
async fn wait_for_giver(context: Context<'_>, giver: Fingerprint) -> Result<(), Error> {
    let client = context.custody_client()?;
    let mut waiting = Waiting::new(context.deadline_or(HSM_CARD_WAIT), context.dialog);
    loop {
        let status = client.custody_status(v1::CustodyStatusRequest {}).await?;
        let keks = status.hsm_keks.unwrap_or_default();
        if site(&keks, giver).is_none_or(|site| !site.waits) {
            return Ok(());
        }
        if waiting.pause("the other site to hear of it").await.is_err() {
            let warning = "the other site has not heard of it yet: `conclave region status` says if the link works";
            context.dialog.warn(warning);
            return Ok(());
        }
    }
}

/// Asks all nodes for their HSM KEKs. Fails if they show different fingerprints.
pub async fn overview(context: Context<'_>) -> Result<Overview, Error> {
    let answers = ask_members(&context.client()?).await;
    fleet::someone_answered(&answers)?;
    let nodes = answered(&answers)
        .filter_map(|(node, status)| Some((&node.name, status.hsm_keks.as_ref()?)));
    let nodes: Vec<_> = nodes.collect();
    let (_, first) = nodes.first().ok_or_else(|| not_ready(HsmKekStep::Load))?;
    let shown = nodes.iter().map(|(_, keks)| keks.fingerprint.as_str());
    let mut shown: BTreeSet<_> = shown
        .filter(|fingerprint| !fingerprint.is_empty())
        .collect();
    let fingerprint = shown.pop_first();
    if !shown.is_empty() {
        return Err(Error::Nodes {
            problem: "the nodes show different fingerprints of the HSM KEK".to_owned(),
            remedy: "tell nobody a fingerprint, and call the security officer",
        });
    }
    let lacking = nodes.iter().filter(|(_, keks)| !keks.missing.is_empty());
    Ok(Overview {
        fingerprint: fingerprint.map(str::to_owned),
        sites: first.sites.clone(),
        lacking_nodes: lacking.map(|&(name, _)| name.clone()).collect(),
    })
}

fn site(keks: &v1::HsmKeks, fingerprint: Fingerprint) -> Option<&v1::HsmSite> {
    let fingerprint = fingerprint.to_string();
    keks.sites
        .iter()
        .find(|site| site.fingerprint == fingerprint)
}

fn unsealed(
    answers: &[Answer<v1::CustodyStatus>],
) -> impl Iterator<Item = (&Node, &v1::CustodyStatus)> {
    answered(answers).filter(|(_, status)| is_unsealed(status))
}
