//! Home and one region form a pair, and exchange their roles at random moments (docs/operate/switchover.md).

use super::cluster::{CUSTODIANS, Cluster};
use super::votes::vote_or_attend;
use crate::plan::{Stream, rng};
use crate::world::hosts::web;
use crate::world::regions::{HOME, STANDBY, World, other};
use crate::world::time::elapsed;
use conclave_admin::Context;
use conclave_admin::custody::sender::SendOptions;
use conclave_admin::regions::{pair as procedures, parse_fingerprint};
use conclave_client::v1;
use futures::future::{join, join_all};
use rand::RngExt as _;
use std::slice;
use std::time::Duration;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(500);
const SWITCHOVERS_APART_MS: std::ops::RangeInclusive<u64> = 0..=3_000;

/// Forms the pair, and switches over until the faults end. In the end, the first home is home again.
pub(super) async fn switch_often(world: &World) {
    propose(world, STANDBY).await;
    approve_until_paired(world, true).await;
    let mut rng = rng(world.plan.seed, Stream::Switchovers);
    while !world.is_healed() {
        let rest_ms = rng.random_range(SWITCHOVERS_APART_MS);
        sleep(Duration::from_millis(rest_ms)).await;
        switch_over(world, world.standby()).await;
    }
    settle(world, STANDBY).await;
    settle(world, HOME).await;
}

/// A region proposes the pair. A site that has taken over needs this only to name its new addresses.
pub(super) async fn propose(world: &World, site: usize) {
    let cluster = Cluster::of(world, site);
    let request = v1::ProposePairRequest {
        request_id: Vec::new(),
        web_addresses: cluster.machines.iter().map(|it| web(it.id)).collect(),
        other_name: world.sites[other(site)].name.to_owned(),
    };
    let propose = async |context: Context<'_>| procedures::propose(context, request.clone()).await;
    cluster.administer(world, "region pair", propose).await;
}

/// The custodians of both sites vote. With `names_other`, they type the other site's fingerprint. Returns the last proposal that each
/// site has shown.
pub(super) async fn approve_until_paired(world: &World, names_other: bool) -> [v1::Pair; 2] {
    let sites = [HOME, STANDBY].map(|it| Cluster::of(world, it));
    let mut shown = <[v1::Pair; 2]>::default();
    loop {
        let pairs = status(world).await;
        if pairs.iter().all(is_paired) {
            world.trace.line(elapsed(), "the sites are a pair");
            return shown;
        }
        for (last, pair) in shown.iter_mut().zip(&pairs) {
            if pair.state() == v1::PairState::Proposed && !pair.decision.is_empty() {
                last.clone_from(pair);
            }
        }
        let approve = |site: usize| {
            let fingerprint = pairs[other(site)].fingerprint.as_str();
            approve(
                world,
                &sites[site],
                &pairs[site],
                (fingerprint, names_other),
            )
        };
        join(approve(HOME), approve(STANDBY)).await;
        sleep(PAUSE).await;
    }
}

/// Asks once. A switchover may fail while a link or a node is down.
pub(super) async fn switch_over(world: &World, to: usize) {
    let site = world.sites[to].name.to_owned();
    let (trace, admin) = (&world.trace, world.caller("admin", other(to)));
    trace.line(elapsed(), &format!("switch over to {site}"));
    let request = v1::SwitchOverRequest {
        site,
        ..Default::default()
    };
    match admin.switch_over(request).await {
        Ok(_) => trace.line(elapsed(), "the switchover is acknowledged"),
        Err(error) => trace.line(elapsed(), &format!("the switchover has failed: {error}")),
    }
}

/// Returns when both sites say that this one is home, and that no switchover is under way.
pub(super) async fn settle(world: &World, home: usize) {
    loop {
        let pairs = status(world).await;
        if pairs[other(home)].is_home {
            switch_over(world, home).await;
        } else if pairs[home].is_home && pairs.iter().all(is_paired) {
            return;
        }
        sleep(PAUSE).await;
    }
}

/// Writes into the trace what each node says about its links.
pub(crate) async fn trace_status(world: &World) {
    for machine in (0..world.sites.len()).flat_map(|it| world.machines_of(it)) {
        let admin = world.client("admin", slice::from_ref(machine), false);
        let admin = admin.with_deadline(PAUSE);
        let status = admin.get_regions(v1::GetRegionsRequest {}).await;
        let status = status.map(|it| (it.pair, it.home.map(|it| (it.problem, it.keyrings))));
        let line = format!("node {} says {status:?}", machine.id);
        world.trace.line(elapsed(), &line);
    }
}

async fn status(world: &World) -> [v1::Pair; 2] {
    let of = async |site| {
        Cluster::of(world, site)
            .links(world)
            .await
            .pair
            .unwrap_or_default()
    };
    [of(HOME).await, of(STANDBY).await]
}

fn is_paired(pair: &v1::Pair) -> bool {
    pair.state() == v1::PairState::Paired
}

/// Each custodian tries once to vote, if the site waits for votes. A vote whose answer is lost may have ended the proposal.
async fn approve(
    world: &World,
    site: &Cluster<'_>,
    pair: &v1::Pair,
    (fingerprint, is_typed): (&str, bool),
) {
    let Ok(other) = parse_fingerprint(fingerprint) else {
        return;
    };
    if pair.approvals_missing == 0 || pair.decision.is_empty() {
        return;
    }
    let vote = async |context: Context<'_>| {
        procedures::approve(
            context,
            is_typed.then_some(other),
            &SendOptions::default(),
            false,
        )
        .await
    };
    let each = |name| {
        Box::pin(vote_or_attend(
            site.person(world, name),
            "region approve-pair",
            fingerprint,
            &vote,
        ))
    };
    join_all(CUSTODIANS.map(each)).await;
}
