//! Holds the ceremony of each cluster, links the regions, and shares the keyrings. No fault begins before this is done.

use super::admin::Admin;
use super::keys::create;
use super::votes::{approval, ceremony_requires_signatures, forge_approvals};
use crate::world::hosts::web;
use crate::world::machine::Machine;
use crate::world::regions::keys::{KEYRINGS, KEYS, LEAKED, PORTAL_RULE};
use crate::world::regions::{HOME, STANDBY, World};
use crate::world::time::elapsed;
use conclave_checker::shares::{confirmation, submission};
use conclave_client::{Client, ClientError, v1};
use conclave_core::regions::{Decision, Trust};
use conclave_crypto::{ShareFile, decrypt_with, generate_identity};
use conclave_mem::AUTHORITY;
use futures::future::join_all;
use std::time::Duration;
use tokio::time::sleep;

const CUSTODIANS: [&str; 2] = ["alice", "bob"];
const PAUSE: Duration = Duration::from_millis(100);

/// A cluster where it runs now, with its custodians.
#[derive(Clone, Copy)]
pub(super) struct Cluster<'a> {
    pub(super) site: usize,
    pub(super) machines: &'a [Machine],
    pub(super) shares: &'a [ShareFile],
}

impl<'a> Cluster<'a> {
    pub(super) fn of(world: &'a World, site: usize, shares: &'a [Vec<ShareFile>]) -> Self {
        Self {
            site,
            machines: &world.sites[site].machines,
            shares: &shares[site],
        }
    }

    /// With a certificate of this cluster.
    pub(super) fn client(&self, world: &World, principal: &str) -> Client {
        world.client(principal, self.machines, false)
    }

    pub(super) fn id(&self, world: &World) -> Vec<u8> {
        world.sites[self.site].cluster.as_bytes().to_vec()
    }
}

/// Returns the shares of each site.
pub(super) async fn found(world: &World) -> Vec<Vec<ShareFile>> {
    let shares = join_all((0..world.sites.len()).map(|site| hold_ceremony(world, site))).await;
    let admin = world.caller("admin", HOME);
    for rule in ["allow app user on *", PORTAL_RULE] {
        let request = v1::ChangeRulesRequest {
            add: vec![rule.to_owned()],
            ..Default::default()
        };
        until_done(world, || admin.change_rules(request.clone())).await;
    }
    for name in KEYS.into_iter().chain([LEAKED]) {
        create(world, &admin, name).await;
    }
    let home = &Cluster::of(world, HOME, &shares);
    let regions = (1..world.sites.len()).map(|site| Cluster::of(world, site, &shares));
    join_all(regions.map(async |region| {
        link(world, &region, home).await;
        share_all(world, &region, home).await;
    }))
    .await;
    shares
}

/// Home may not have heard the region yet, or still wait for an erasure. In a pair, [`STANDBY`] means the site that is not home.
pub(super) async fn share(
    world: &World,
    admin: &Admin<'_>,
    site: usize,
    (keyring, lease): (&str, Duration),
) {
    let shared = admin.change(None, async |admin, request_id| {
        let site = if site == STANDBY {
            world.standby()
        } else {
            site
        };
        let request = v1::ShareKeyringRequest {
            request_id,
            region: world.sites[site].name.to_owned(),
            keyring: keyring.to_owned(),
            lease: lease.try_into().ok(),
            ..Default::default()
        };
        admin.share_keyring(request).await
    });
    shared.await;
}

/// The request must be the same each time.
pub(super) async fn until_done<T, F: Future<Output = Result<T, ClientError>>>(
    world: &World,
    call: impl Fn() -> F,
) -> T {
    loop {
        match call().await {
            Ok(answer) => return answer,
            Err(error) => note_failure(world, &error),
        }
        sleep(PAUSE).await;
    }
}

pub(super) fn note_failure(world: &World, error: &ClientError) {
    let line = format!("a call fails with {}: {error}", error.reason());
    world.trace.line(elapsed(), &line);
    if error.reason() == "REGIONS_PENDING" {
        world.count("change pending for a region");
    }
}

async fn hold_ceremony(world: &World, site: usize) -> Vec<ShareFile> {
    let machines = &world.sites[site].machines;
    let mut identities = Vec::new();
    for name in CUSTODIANS {
        let ((identity, recipient), client) =
            (generate_identity(), world.client(name, machines, false));
        let request = v1::JoinRequest {
            recipient,
            ..Default::default()
        };
        until_done(world, || client.custody_join(request.clone())).await;
        identities.push(String::from_utf8_lossy(identity.expose()).into_owned());
    }
    let admin = world.client("admin", machines, false);
    let request = v1::InitRequest {
        custodians: CUSTODIANS.map(str::to_owned).into(),
        threshold: 2,
        require_signatures: ceremony_requires_signatures(world),
        ..Default::default()
    };
    let held = until_done(world, || admin.custody_init(request.clone())).await;
    let open = |(given, identity): (&v1::EncryptedShare, &String)| {
        let file = decrypt_with(identity, &given.share).expect("it is this custodian's");
        ShareFile::parse(file.expose()).expect("a node wrote it")
    };
    let files: Vec<_> = held.shares.iter().zip(&identities).map(open).collect();
    for file in &files {
        let client = world.client(file.custodian.as_str(), machines, false);
        until_done(world, || client.custody_confirm(confirmation(file))).await;
    }
    // The tokens keep the KEKs, so a node is unsealed once.
    unseal(world, machines, &files).await;
    files
}

pub(super) async fn unseal(world: &World, machines: &[Machine], files: &[ShareFile]) {
    while let Some(machine) = machines.iter().find(|it| !it.is_unsealed()) {
        for file in files {
            let client = world.client(
                file.custodian.as_str(),
                std::slice::from_ref(machine),
                false,
            );
            drop(client.submit_share(submission(file)).await);
        }
        sleep(PAUSE).await;
    }
}

/// Makes `region` call `home`.
pub(super) async fn follow(world: &World, region: &Cluster<'_>, home: &Cluster<'_>) -> v1::Home {
    let request = v1::FollowHomeRequest {
        cluster_id: home.id(world),
        web_addresses: home.machines.iter().map(|it| web(it.id)).collect(),
        authorities: vec![AUTHORITY.to_vec()],
        ..Default::default()
    };
    let is_other = region
        .home(world)
        .await
        .is_some_and(|it| it.cluster_id != request.cluster_id);
    if is_other && region.requires_signatures(world).await {
        let trust = Trust {
            authorities: request.authorities.clone(),
            ..Trust::default()
        };
        let decision = Decision::Follow {
            home: world.sites[home.site].cluster,
            web: Vec::new(),
            trust,
        };
        for file in region.shares {
            let request = v1::FollowHomeRequest {
                set_id: file.set.set_id.as_bytes().to_vec(),
                vote: region.vote_on(world, file, &decision).await,
                ..request.clone()
            };
            let custodian = region.client(world, file.custodian.as_str());
            until_done(world, || custodian.follow_home(request.clone())).await;
        }
    }
    let own_admin = region.client(world, "admin");
    until_done(world, || own_admin.follow_home(request.clone())).await
}

pub(super) async fn link(world: &World, region: &Cluster<'_>, home: &Cluster<'_>) {
    let (admin, name) = (home.client(world, "admin"), world.sites[region.site].name);
    let request = v1::AddRegionRequest {
        request_id: admin.request_id().into(),
        region: name.to_owned(),
        offer: follow(world, region, home).await.offer,
        ..Default::default()
    };
    let link = until_done(world, || admin.add_region(request.clone())).await;
    forge_approvals(world, home, &link).await;
    for file in home.shares {
        let request = approval(file, &link, home.vote(world, file, &link.decision).await);
        let custodian = home.client(world, file.custodian.as_str());
        until_done(world, || custodian.approve_region(request.clone())).await;
    }
}

pub(super) async fn share_all(world: &World, region: &Cluster<'_>, home: &Cluster<'_>) {
    let admin = Admin::of(world, home);
    join_all(KEYRINGS.map(|keyring| share(world, &admin, region.site, (keyring, world.lease))))
        .await;
}
