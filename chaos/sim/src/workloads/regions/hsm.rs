//! The custodians of two sites bring home's HSM KEK into the HSMs of a region.

use super::cluster::{Cluster, until_done};
use crate::world::machine::Machine;
use crate::world::regions::World;
use conclave_admin::Context;
use conclave_admin::custody::hsm_keks;
use conclave_admin::custody::sender::SendOptions;
use conclave_checker::shares::submission;
use conclave_client::v1;
use conclave_core::Fingerprint;
use conclave_core::custody::HsmKekStep;
use std::cell::Cell;
use std::slice;
use std::time::Duration;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(200);

/// No node may fail meanwhile.
pub(super) async fn give_kek(world: &World, home: &Cluster<'_>, region: &Cluster<'_>) {
    let giver = &home.machines[0];
    let receiver = other_site(world, giver, region, |_| true).await;
    decide(world, home, HsmKekStep::Give(receiver)).await;
    let sender = other_site(world, &region.machines[0], home, |it| it.waits).await;
    decide(world, region, HsmKekStep::Take(sender)).await;
    other_site(world, giver, region, |it| it.has_taken).await;
    decide(world, home, HsmKekStep::Load).await;
    load_needlessly(world, home, giver).await;
}

/// Sends the shares to a node that lacks no KEK, which `region hsm load` never does. It must do no harm.
async fn load_needlessly(world: &World, site: &Cluster<'_>, node: &Machine) {
    let set = site.custody(world).await.set_id;
    for kept in world.sites[site.site].folders.in_safe(&set) {
        let file = &kept.opened;
        let custodian = world.client(file.custodian.as_str(), slice::from_ref(node), false);
        let request = v1::SubmitShareRequest {
            handover_digest: HsmKekStep::Load
                .digest((file.cluster, file.set.set_id))
                .to_vec(),
            ..submission(file)
        };
        until_done(world, || custodian.submit_share(request.clone())).await;
    }
}

/// Waits until a node shows the other site in this state, and returns the site's fingerprint.
async fn other_site(
    world: &World,
    node: &Machine,
    other: &Cluster<'_>,
    is_so: impl Fn(&v1::HsmSite) -> bool,
) -> Fingerprint {
    let admin = world.client("admin", slice::from_ref(node), false);
    loop {
        let status = until_done(world, || admin.custody_status(v1::CustodyStatusRequest {})).await;
        let mut sites = status.hsm_keks.iter().flat_map(|it| &it.sites);
        if let Some(site) = sites.find(|it| it.cluster_id == other.id(world) && is_so(it)) {
            let bytes = hex::decode(&site.fingerprint).expect("a node wrote it");
            return Fingerprint::from_slice(&bytes).expect("a node wrote it");
        }
        sleep(PAUSE).await;
    }
}

async fn decide(world: &World, site: &Cluster<'_>, step: HsmKekStep) {
    let is_done = Cell::new(false);
    let deciding = site.convene(
        world,
        async || is_done.get(),
        async |custodian| {
            let submit = async |context: Context<'_>| {
                hsm_keks::submit(context, &SendOptions::default(), step).await
            };
            if custodian.run("region hsm", submit).await == Some(0) {
                is_done.set(true);
            }
        },
    );
    deciding.await;
}
