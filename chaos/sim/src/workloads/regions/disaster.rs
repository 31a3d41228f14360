//! The end of a run with regions: home or a region is lost, and is restored from a backup that was taken under faults. The operators
//! follow docs/operate/a-lost-home.md.

use super::admin::Admin;
use super::ceremony::unseal;
use super::cluster::{Cluster, until_done};
use super::founding::follow;
use super::keys::encrypt;
use super::parting::{Decision, forget, leave, link_again, take_over};
use super::votes::require_signatures;
use super::{keys, opening};
use crate::invariants::regions::logs_and_disks;
use crate::plan::{HEALING, Stream, rng};
use crate::workloads::backups::{pieces, read_backup};
use crate::world::hosts::{api, host, peer};
use crate::world::machine::Machine;
use crate::world::regions::keys::{DESTROYED, LATE, LEAKED, ROTATED, STEADY, UNSHARED};
use crate::world::regions::{HOME, World};
use crate::world::time::elapsed;
use anyhow::{Context as _, Result, ensure};
use conclave_backup::{Trust, pieces_of_entries};
use conclave_checker::requests;
use conclave_client::v1;
use conclave_core::AuditSequence;
use conclave_core::members::Member;
use conclave_env::Clock as _;
use conclave_mem::MemEntropy;
use conclave_server::restore::{Origin, Restore};
use rand::Rng as _;
use std::slice;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The region that is lost, or that has the newest keys when home is lost.
const REGION: usize = 1;
/// The region that takes over from a lost home, although it has missed the newest keys.
const HEIR: usize = 2;
const PAUSE: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Ending {
    /// The restored home revokes a key. Then one region takes over, and the other follows it.
    HomeLost,
    HomeLinkedAgain,
    RegionLinkedAgain(Option<Decision>),
    RestoredRegionTakesOver,
}

pub(super) struct Disaster<'a> {
    world: &'a World,
    ending: Ending,
    /// The site that is lost.
    site: usize,
    backup: Vec<v1::BackupPiece>,
}

impl<'a> Disaster<'a> {
    pub(super) async fn prepare(world: &'a World) -> Self {
        let mut rng = rng(world.plan.seed, Stream::Backups);
        let (ending, site) = match rng.random_range(0..8) {
            0 => (
                Ending::RegionLinkedAgain(rng.random::<bool>().then_some(Decision::Leave)),
                REGION,
            ),
            1 => (Ending::RegionLinkedAgain(Some(Decision::Erase)), REGION),
            2 => (Ending::RestoredRegionTakesOver, REGION),
            3..6 => (Ending::HomeLost, HOME),
            _ => (Ending::HomeLinkedAgain, HOME),
        };
        sleep(rng.random_range(Duration::ZERO..world.plan.length.saturating_sub(HEALING))).await;
        let admin = world.client("admin", &world.sites[site].machines, false);
        loop {
            if let Ok(Some(backup)) = timeout(10 * PATIENCE, read_backup(&admin, None)).await {
                return Self {
                    world,
                    ending,
                    site,
                    backup,
                };
            }
            sleep(PAUSE).await;
        }
    }

    /// `blobs` has the destroyed material of each region.
    pub(super) async fn strike(&self, blobs: &[Vec<u8>]) {
        let (world, ending) = (self.world, self.ending);
        world
            .trace
            .line(elapsed(), &format!("disaster: {ending:?}"));
        world.count(&format!("{ending:?}"));
        if let Err(error) = self.recover(blobs).await {
            world.fail(
                "regions_outlast_a_disaster",
                "P1, P5, P6",
                format!("{ending:?}: {error:#}"),
            );
        }
    }

    async fn recover(&self, destroyed: &[Vec<u8>]) -> Result<()> {
        let world = self.world;
        for site in 0..world.sites.len() {
            require_signatures(world, &Cluster::of(world, site)).await;
        }
        if self.site == HOME {
            self.add_late_keys().await;
        }
        self.lose_and_restore().await?;
        if self.site == HOME {
            self.revoke_at_restored_home().await?;
        } else {
            sleep(2 * PATIENCE).await;
            ensure!(
                !self.serves(self.cluster(REGION).machines, STEADY).await,
                "a restored region has a lease"
            );
        }
        let (home, region) = (self.cluster(HOME), self.cluster(REGION));
        let in_region = world.client("app", region.machines, true);
        match self.ending {
            Ending::HomeLost => {
                let heir = self.cluster(HEIR);
                take_over(world, &heir).await;
                leave(world, &heir).await;
                self.hand_back(&heir).await?;
            }
            Ending::HomeLinkedAgain => {
                forget(world, &region, &home).await;
                let left = region
                    .client(world, "admin")
                    .leave_home(v1::LeaveHomeRequest::default())
                    .await;
                ensure!(
                    left.is_err(),
                    "a region has left with the last copy of a key"
                );
                self.hand_back(&home).await?;
            }
            Ending::RegionLinkedAgain(decision) => {
                forget(world, &region, &home).await;
                link_again(world, &region, &home, decision).await;
            }
            Ending::RestoredRegionTakesOver => {
                take_over(world, &region).await;
                until_done(world, || encrypt(world, &in_region, REGION, STEADY)).await;
                let both = [in_region, home.client(world, "app")];
                opening::check(world, "in any cluster", &both).await;
                return self.check_destroyed(destroyed).await;
            }
        }
        for key in [ROTATED, UNSHARED] {
            until_done(world, || encrypt(world, &in_region, REGION, key)).await;
        }
        opening::check(world, "in the region", &[in_region]).await;
        self.check_destroyed(destroyed).await
    }

    /// The lost site runs on the spare machine.
    fn cluster(&self, site: usize) -> Cluster<'_> {
        let usual = Cluster::of(self.world, site);
        let machines = slice::from_ref(&self.world.spare);
        if site == self.site {
            Cluster { machines, ..usual }
        } else {
            usual
        }
    }

    /// A rotated version, an imported one, a key and a compromise that only home and one region have.
    async fn add_late_keys(&self) {
        let world = self.world;
        follow(world, &self.cluster(HEIR), &self.cluster(HOME)).await;
        let (admin, app) = (world.caller("admin", HOME), world.caller("app", REGION));
        let request = v1::TransitionRequest {
            request_id: admin.request_id().into(),
            ..requests::transition(LEAKED)
        };
        until_done(world, || admin.mark_key_compromised(request.clone())).await;
        keys::create(world, &admin, LATE).await;
        keys::rotate(&Admin::new(world)).await;
        for key in [LATE, ROTATED] {
            until_done(world, || encrypt(world, &app, REGION, key)).await;
        }
        let versions = || world.notes.lock().ciphertexts.len();
        let before = versions();
        while versions() == before {
            keys::import(world);
            sleep(PATIENCE).await;
            until_done(world, || encrypt(world, &app, REGION, ROTATED)).await;
        }
        // So that the log of home is complete.
        while !logs_and_disks::is_root_current(world, REGION) {
            sleep(PAUSE).await;
        }
    }

    /// Links the region with the newest keys to a home that lacks them.
    async fn hand_back(&self, home: &Cluster<'_>) -> Result<()> {
        let (world, admin) = (self.world, home.client(self.world, "admin"));
        link_again(world, &self.cluster(REGION), home, Some(Decision::HandBack)).await;
        let request = v1::TransitionRequest {
            request_id: admin.request_id().into(),
            name: LATE.to_owned(),
            ..Default::default()
        };
        // If the key has not come back, the check says so.
        while admin
            .enable_key(request.clone())
            .await
            .is_err_and(|it| it.code().is_none_or(opening::is_passing))
        {
            sleep(PAUSE).await;
        }
        opening::check(world, "at the new home", &[home.client(world, "app")]).await;
        let leaked = until_done(world, || admin.get_key(requests::get_key(LEAKED))).await;
        ensure!(
            leaked.state() == v1::KeyState::Compromised,
            "the new home has not learnt of a compromise"
        );
        Ok(())
    }

    async fn check_destroyed(&self, blobs: &[Vec<u8>]) -> Result<()> {
        for (site, blob) in (REGION..).zip(blobs) {
            let machines = self.cluster(site).machines;
            ensure!(
                !self.serves(machines, DESTROYED).await,
                "a destroyed key is back"
            );
            let place = machines.iter().find_map(|it| it.disk.find(blob));
            ensure!(place.is_none(), "destroyed material is back in {place:?}");
        }
        Ok(())
    }

    /// Nobody uses the site any more, so its log is complete.
    async fn lose_and_restore(&self) -> Result<()> {
        let (world, site, spare) = (self.world, &self.world.sites[self.site], &self.world.spare);
        let leaves = logs_and_disks::leaves(site);
        let trust = trust_in(&site.machines, &leaves).context("no node can sign")?;
        world.notes.lock().lost = Some(self.site);
        let entries = (0..)
            .zip(leaves.clone())
            .map(|(sequence, leaf)| v1::AuditEntry {
                sequence,
                leaf,
                ..Default::default()
            });
        let (name, api, peer) = (host(spare.id), api(spare.id), peer(spare.id));
        let restore = Restore {
            origin: Origin::Backup(pieces(&self.backup)),
            records: vec![pieces(&pieces_of_entries(entries.collect()))],
            sources: Vec::new(),
            archive: None,
            now: spare.clock.now(),
            trust,
            cluster: Some(site.cluster),
            first: Member {
                name,
                api,
                peer,
                ..Member::default()
            },
            until: None,
            accepts_loss: true,
            trusts_records: false,
            plan: None,
        };
        let (place, _) = restore
            .run(&spare.disk, &MemEntropy::new(world.plan.seed))
            .await?;
        spare.join(&world.plan, &place.to_text());
        spare.let_be_alone();
        unseal(world, &self.cluster(self.site)).await;
        let log = spare
            .replica()
            .context("it runs")?
            .audit_records(AuditSequence(0), leaves.len())?;
        ensure!(
            log.iter().map(|(_, it)| it).eq(&leaves),
            "the log does not begin with the lost one"
        );
        Ok(())
    }

    /// The regions still have the leases of the lost home, and must get none from the restored one.
    async fn revoke_at_restored_home(&self) -> Result<()> {
        let (world, home) = (self.world, slice::from_ref(&self.world.spare));
        follow(world, &self.cluster(REGION), &self.cluster(HOME)).await;
        if self.serves(&world.sites[REGION].machines, STEADY).await {
            world.count("use in a region after a restore of home");
        }
        let admin = world.client("admin", home, false);
        let request = v1::TransitionRequest {
            request_id: admin.request_id().into(),
            name: STEADY.to_owned(),
            ..Default::default()
        };
        until_done(world, || admin.suspend_key(request.clone())).await;
        for site in &world.sites[REGION..] {
            ensure!(
                !self.serves(&site.machines, STEADY).await,
                "{} uses a key that the restored home has suspended",
                site.name
            );
        }
        Ok(())
    }

    /// Whether any of these nodes lets a caller of home use the key.
    async fn serves(&self, region: &[Machine], key: &str) -> bool {
        let app = self
            .world
            .client("app", region, true)
            .with_deadline(PATIENCE);
        encrypt(self.world, &app, REGION, key).await.is_ok()
    }
}

/// What the operator has kept: the verifier key, and a checkpoint of the whole log.
fn trust_in(machines: &[Machine], leaves: &[Vec<u8>]) -> Option<Trust> {
    let mut log = conclave_core::AuditTree::default();
    for leaf in leaves {
        log.append(leaf);
    }
    let node = machines.iter().find(|it| it.is_unsealed())?;
    let key = node
        .replica()?
        .with_state(|it| Some(it.custody()?.audit_verifier_key.clone()))?;
    let mut trust = Trust::new(&key).ok()?;
    let checkpoint = node
        .context()?
        .seal
        .keys()
        .ok()?
        .checkpoint(log.size(), &log.root());
    trust.add_checkpoint(&checkpoint).ok()?;
    Some(trust)
}
