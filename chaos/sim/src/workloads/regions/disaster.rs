//! The end of a run with regions: home or a region is lost, and is restored from a backup that was taken under faults. The operators
//! follow docs/operate/a-lost-home.md.

use super::admin::Admin;
use super::cluster::{Cluster, until_done};
use super::founding::follow;
use super::keys::encrypt;
use super::parting::{Decision, forget, give_up, leave, link_again, take_over};
use super::restore::{lose_and_restore, take_backup};
use super::votes::require_signatures;
use super::{keys, lost_rule, opening, repeated_number};
use crate::invariants::regions::logs_and_disks;
use crate::plan::{HEALING, Stream, rng};
use crate::world::machine::Machine;
use crate::world::regions::keys::{DESTROYED, LATE, LEAKED, ROTATED, STEADY, UNSHARED};
use crate::world::regions::{HOME, World};
use crate::world::time::elapsed;
use anyhow::{Result, ensure};
use conclave_checker::requests;
use conclave_client::v1;
use conclave_core::Level;
use rand::RngExt as _;
use std::slice;
use std::time::Duration;
use tokio::time::sleep;

/// The region that is lost, or that has the newest keys when home is lost.
const REGION: usize = 1;
/// The region that takes over from a lost home, although it has missed the newest keys.
const HEIR: usize = 2;
/// Only home and one region hear of this rule.
const LATE_RULE: &str = "deny mallory all on cards";
const PAUSE: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Ending {
    /// The restored home revokes a key. Then one region takes over, and the other follows it.
    HomeLost,
    HomeLinkedAgain,
    /// The backup is from before the keyrings were shared, so home gives a lost version's number to other material. It is restored
    /// twice.
    HomeRepeatsNumber,
    /// The backup knows no region. One takes over and removes a rule, and the other brings its copy to the restored home.
    HeirLost,
    RegionLinkedAgain(Option<Decision>),
    RestoredRegionTakesOver,
}

pub(super) struct Disaster<'a> {
    world: &'a World,
    ending: Ending,
    /// The site that is lost.
    site: usize,
    backup_after: Duration,
    backup: Vec<v1::BackupPiece>,
    /// How many records of the audit log the restore gets.
    records: usize,
}

impl<'a> Disaster<'a> {
    /// Call this before the regions are linked.
    pub(super) async fn draw(world: &'a World) -> Self {
        let mut rng = rng(world.plan.seed, Stream::Backups);
        let (ending, site) = match rng.random_range(0..8) {
            0 => (
                Ending::RegionLinkedAgain(rng.random::<bool>().then_some(Decision::Leave)),
                REGION,
            ),
            1 => (Ending::RegionLinkedAgain(Some(Decision::Erase)), REGION),
            2 => (Ending::RestoredRegionTakesOver, REGION),
            3..6 => (Ending::HomeLost, HOME),
            6 if world.plan.upgrades.is_empty() => (Ending::HomeRepeatsNumber, HOME),
            7 if world.plan.upgrades.is_empty() && rng.random() => (Ending::HeirLost, HOME),
            _ => (Ending::HomeLinkedAgain, HOME),
        };
        let (backup, records) = if matches!(ending, Ending::HomeRepeatsNumber | Ending::HeirLost) {
            lost_rule::add(world, &Cluster::of(world, HOME)).await;
            let backup = take_backup(world, HOME).await;
            (backup, logs_and_disks::leaves(&world.sites[HOME]).len())
        } else {
            (Vec::new(), usize::MAX)
        };
        Self {
            world,
            ending,
            site,
            backup_after: rng
                .random_range(Duration::ZERO..world.plan.length.saturating_sub(HEALING)),
            backup,
            records,
        }
    }

    pub(super) async fn prepare(&mut self) {
        if self.backup.is_empty() {
            sleep(self.backup_after).await;
            self.backup = take_backup(self.world, self.site).await;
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
        match self.ending {
            Ending::HomeRepeatsNumber => self.repeat_number().await,
            Ending::HeirLost => self.lose_heir().await,
            Ending::HomeLost
            | Ending::HomeLinkedAgain
            | Ending::RegionLinkedAgain(_)
            | Ending::RestoredRegionTakesOver => self.restore_linked_site(destroyed).await,
        }
    }

    async fn repeat_number(&self) -> Result<()> {
        repeated_number::revoke(self.world).await;
        self.lose_site(true).await?;
        repeated_number::return_region(self.world, &self.cluster(REGION)).await
    }

    async fn lose_heir(&self) -> Result<()> {
        self.lose_site(false).await?;
        let world = self.world;
        let [home, region, heir] = [HOME, REGION, HEIR].map(|site| self.cluster(site));
        take_over(world, &heir).await;
        lost_rule::remove(world, &heir).await;
        self.hand_back(&heir).await?;
        let in_region = world.client("app", region.machines, true);
        for key in [ROTATED, UNSHARED] {
            until_done(world, || encrypt(world, &in_region, REGION, key)).await;
        }
        self.cut_off(&region, HEIR).await;
        lost_rule::add_another(world, &home).await;
        link_again(world, &region, &home, Some(Decision::HandBack)).await;
        lost_rule::check(world, &home).await
    }

    async fn restore_linked_site(&self, destroyed: &[Vec<u8>]) -> Result<()> {
        let world = self.world;
        self.lose_site(false).await?;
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
                let admin = heir.client(world, "admin");
                let late = admin.get_key(requests::get_key(LATE)).await;
                ensure!(late.is_err(), "the heir has not missed the newest keys");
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
                give_up(world, &home).await;
            }
            Ending::HomeRepeatsNumber | Ending::HeirLost => unreachable!("its backup has no link"),
            Ending::RegionLinkedAgain(decision) => {
                forget(world, &region, &home).await;
                link_again(world, &region, &home, decision).await;
            }
            Ending::RestoredRegionTakesOver => {
                take_over(world, &region).await;
                until_done(world, || encrypt(world, &in_region, REGION, STEADY)).await;
                let both = [in_region, home.client(world, "app")];
                opening::check(world, "in any cluster", &both).await;
                give_up(world, &region).await;
                return self.check_destroyed(destroyed).await;
            }
        }
        for key in [ROTATED, UNSHARED] {
            until_done(world, || encrypt(world, &in_region, REGION, key)).await;
        }
        opening::check(world, "in the region", &[in_region]).await;
        self.check_destroyed(destroyed).await
    }

    async fn lose_site(&self, is_twice: bool) -> Result<()> {
        if self.site == HOME {
            self.add_late_keys().await;
        }
        let backup = (self.backup.as_slice(), self.records);
        lose_and_restore(self.world, self.site, backup, is_twice).await
    }

    fn cluster(&self, site: usize) -> Cluster<'_> {
        Cluster::of(self.world, site)
    }

    /// Gives a region the spare machine's address for its home, which does not answer there.
    async fn cut_off(&self, region: &Cluster<'_>, site: usize) {
        let machines = slice::from_ref(&self.world.spare);
        follow(self.world, region, &Cluster { site, machines }).await;
    }

    /// A rotated version, an imported one, a key, a rule and a compromise that only home and one region have.
    async fn add_late_keys(&self) {
        let world = self.world;
        self.cut_off(&self.cluster(HEIR), HOME).await;
        let (admin, app) = (world.caller("admin", HOME), world.caller("app", REGION));
        let request = v1::TransitionRequest {
            request_id: admin.request_id().into(),
            ..requests::transition(LEAKED)
        };
        until_done(world, || admin.mark_key_compromised(request.clone())).await;
        let request = v1::ChangeRulesRequest {
            request_id: admin.request_id().into(),
            ..requests::add_rule(LATE_RULE)
        };
        until_done(world, || admin.change_rules(request.clone())).await;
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
        let rules = until_done(world, || admin.list_rules(v1::ListRulesRequest::default())).await;
        let merges = world.plan.upgrades.is_empty() || world.plan.old_level >= Level::FOURTH;
        ensure!(
            !merges || rules.rules.iter().any(|it| it.text == LATE_RULE),
            "the new home has not learnt of a revocation"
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
