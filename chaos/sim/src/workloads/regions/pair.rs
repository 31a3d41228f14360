//! Home and one region form a pair, and exchange their roles at random moments (docs/operate/switchover.md).

use super::founding::{Cluster, note_failure, until_done};
use crate::plan::{Stream, rng};
use crate::world::hosts::web;
use crate::world::regions::{HOME, STANDBY, World, other};
use crate::world::time::elapsed;
use conclave_client::v1;
use conclave_crypto::ShareFile;
use rand::Rng as _;
use std::slice;
use std::time::Duration;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(500);
const SWITCHOVERS_APART_MS: std::ops::RangeInclusive<u64> = 0..=3_000;

/// Forms the pair, and switches over until the faults end. In the end, the first home is home again.
pub(super) async fn switch_often(world: &World, shares: &[Vec<ShareFile>]) {
    form(world, shares).await;
    let mut rng = rng(world.plan.seed, Stream::Switchovers);
    while !world.is_healed() {
        let rest_ms = rng.random_range(SWITCHOVERS_APART_MS);
        sleep(Duration::from_millis(rest_ms)).await;
        switch_over(world, world.standby()).await;
    }
    settle(world, STANDBY).await;
    settle(world, HOME).await;
}

/// The second site proposes the pair: as a region, or after it has taken over.
pub(super) async fn form(world: &World, shares: &[Vec<ShareFile>]) {
    let sites = [HOME, STANDBY].map(|it| Cluster::of(world, it, shares));
    let admin = sites[STANDBY].client(world, "admin");
    let machines = sites[STANDBY].machines.iter();
    let request = v1::ProposePairRequest {
        request_id: admin.request_id().into(),
        web_addresses: machines.map(|it| web(it.id)).collect(),
        other_name: world.sites[HOME].name.to_owned(),
    };
    until_done(world, || admin.propose_pair(request.clone())).await;
    loop {
        let pairs = status(world).await;
        if pairs.iter().all(is_paired) {
            return world.trace.line(elapsed(), "the sites are a pair");
        }
        for (site, other) in [(HOME, STANDBY), (STANDBY, HOME)] {
            approve(world, &sites[site], &pairs[site], &pairs[other].fingerprint).await;
        }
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
    for machine in world.machines() {
        let admin = world.client("admin", slice::from_ref(machine), false);
        let admin = admin.with_deadline(PAUSE);
        let status = admin.get_regions(v1::GetRegionsRequest {}).await;
        let status = status.map(|it| (it.pair, it.home.map(|it| (it.problem, it.keyrings))));
        let line = format!("node {} says {status:?}", machine.id);
        world.trace.line(elapsed(), &line);
    }
}

async fn status(world: &World) -> [v1::Pair; 2] {
    let of = async |site: usize| {
        let admin = world.client("admin", &world.sites[site].machines, false);
        let all = until_done(world, || admin.get_regions(v1::GetRegionsRequest {})).await;
        all.pair.unwrap_or_default()
    };
    [of(HOME).await, of(STANDBY).await]
}

fn is_paired(pair: &v1::Pair) -> bool {
    pair.state() == v1::PairState::Paired
}

/// Each custodian votes once, if the site waits for votes. A vote whose answer is lost may have ended the proposal.
async fn approve(world: &World, site: &Cluster<'_>, pair: &v1::Pair, fingerprint: &str) {
    if pair.approvals_missing == 0 || pair.decision.is_empty() || fingerprint.is_empty() {
        return;
    }
    for file in site.shares {
        let request = v1::ApprovePairRequest {
            fingerprint: fingerprint.to_owned(),
            set_id: file.set.set_id.as_bytes().to_vec(),
            vote: site.vote(world, file, &pair.decision).await,
            ..Default::default()
        };
        let custodian = site.client(world, file.custodian.as_str());
        if let Err(error) = custodian.approve_pair(request).await {
            note_failure(world, &error);
        }
    }
}
