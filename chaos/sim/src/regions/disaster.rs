//! The end of a run with regions: home or a region is lost, and is restored from a backup that was taken under faults. The operators
//! follow docs/operate/regions.md.

use super::founding::{follow, link, unseal, until_done};
use super::keys::{DESTROYED, ROTATED, STEADY, encrypt};
use super::{HOME, World, verdict};
use crate::disaster::{pieces, read_backup};
use crate::machine::{Machine, api, host, peer};
use crate::plan::{HEALING, Stream, rng};
use crate::shared::elapsed;
use anyhow::{Context as _, Result, ensure};
use conclave_backup::{Trust, pieces_of_entries};
use conclave_checker::shares::confirmation;
use conclave_client::v1;
use conclave_core::AuditSequence;
use conclave_core::members::Member;
use conclave_crypto::ShareFile;
use conclave_env::Clock as _;
use conclave_mem::MemEntropy;
use conclave_server::restore::{Origin, Restore};
use rand::Rng as _;
use std::slice;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The region that is lost, or that takes over.
const REGION: usize = 1;
const PAUSE: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Ending {
    /// The restored home revokes a key, and then the region takes over.
    HomeLost,
    RegionLinkedAgain,
    RestoredRegionTakesOver,
}

pub(super) struct Disaster<'a> {
    world: &'a World,
    ending: Ending,
    /// The site that is lost.
    site: usize,
    backup: Vec<v1::BackupPiece>,
    /// The custodians' shares, by site.
    shares: Vec<Vec<ShareFile>>,
}

impl<'a> Disaster<'a> {
    pub(super) async fn prepare(world: &'a World, shares: Vec<Vec<ShareFile>>) -> Self {
        let mut rng = rng(world.plan.seed, Stream::Backups);
        let (ending, site) = match rng.random_range(0..4) {
            0 => (Ending::RegionLinkedAgain, REGION),
            1 => (Ending::RestoredRegionTakesOver, REGION),
            _ => (Ending::HomeLost, HOME),
        };
        sleep(rng.random_range(Duration::ZERO..world.plan.length.saturating_sub(HEALING))).await;
        let admin = world.client("admin", &world.sites[site].machines, false);
        loop {
            if let Ok(Some(backup)) = timeout(10 * PATIENCE, read_backup(&admin)).await {
                return Self {
                    world,
                    ending,
                    site,
                    backup,
                    shares,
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
        if let Err(error) = self.recover(&blobs[REGION - 1]).await {
            world.fail(
                "regions_outlast_a_disaster",
                "P1, P5, P6",
                format!("{ending:?}: {error:#}"),
            );
        }
    }

    async fn recover(&self, destroyed: &[u8]) -> Result<()> {
        let (world, spare) = (self.world, slice::from_ref(&self.world.spare));
        let app = world.caller("app", HOME);
        let key = if matches!(self.ending, Ending::RestoredRegionTakesOver) {
            STEADY
        } else {
            ROTATED
        };
        let ciphertext = until_done(world, || encrypt(world, &app, HOME, key)).await;
        self.lose_and_restore().await?;
        let heir = if self.site == HOME {
            self.revoke_at_restored_home().await?;
            &world.sites[REGION].machines
        } else {
            sleep(2 * PATIENCE).await;
            ensure!(
                !self.serves(spare, STEADY).await,
                "a restored region has a lease"
            );
            spare
        };
        match self.ending {
            Ending::RegionLinkedAgain => self.link_again().await,
            Ending::HomeLost | Ending::RestoredRegionTakesOver => self.take_over(heir).await,
        }
        let app = world.client("app", heir, true);
        let request = v1::DecryptRequest {
            ciphertext,
            ..Default::default()
        };
        let opened = until_done(world, || app.decrypt(request.clone())).await;
        ensure!(
            opened.plaintext.expose() == key.as_bytes(),
            "a ciphertext opens wrongly"
        );
        ensure!(
            !self.serves(heir, DESTROYED).await,
            "a destroyed key is back"
        );
        let place = heir.iter().find_map(|it| it.disk.find(destroyed));
        ensure!(place.is_none(), "destroyed material is back in {place:?}");
        Ok(())
    }

    /// Nobody uses the site any more, so its log is complete.
    async fn lose_and_restore(&self) -> Result<()> {
        let (world, site, spare) = (self.world, &self.world.sites[self.site], &self.world.spare);
        let leaves = verdict::leaves(site);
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
        };
        let (place, _) = restore
            .run(&spare.disk, &MemEntropy::new(world.plan.seed))
            .await?;
        spare.join(&world.plan, &place.to_text());
        spare.let_be_alone();
        unseal(world, slice::from_ref(spare), &self.shares[self.site]).await;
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
        follow(world, &world.sites[REGION].machines, home).await;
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

    async fn link_again(&self) {
        let (world, spare) = (self.world, slice::from_ref(&self.world.spare));
        let (admin, own_admin) = (
            world.caller("admin", HOME),
            world.client("admin", spare, false),
        );
        for force in [false, true] {
            let (request_id, region) = (
                admin.request_id().into(),
                world.sites[REGION].name.to_owned(),
            );
            let request = v1::RemoveRegionRequest {
                request_id,
                region,
                force,
            };
            until_done(world, || admin.remove_region(request.clone())).await;
        }
        let request = v1::LeaveHomeRequest {
            request_id: own_admin.request_id().into(),
        };
        until_done(world, || own_admin.leave_home(request.clone())).await;
        link(world, (REGION, spare), &admin, &self.shares[HOME]).await;
    }

    async fn take_over(&self, region: &[Machine]) {
        for file in &self.shares[REGION] {
            let v1::ConfirmRequest {
                request_id,
                set_id,
                proof,
            } = confirmation(file);
            let request = v1::TakeOverRequest {
                request_id,
                set_id,
                proof,
            };
            let custodian = self.world.client(file.custodian.as_str(), region, false);
            until_done(self.world, || custodian.take_over(request.clone())).await;
        }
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
