//! What gives a site new keys for its link in the middle of a split: new secrets, or a restore.

use super::draw::Change;
use super::{Split, within};
use crate::invariants::broken;
use crate::invariants::regions::logs_and_disks;
use crate::workloads::regions::cluster::{Cluster, until_done};
use crate::workloads::regions::restore::{lose_and_restore, take_backup};
use conclave_checker::invariants::Violation;
use conclave_client::v1;
use rand::RngExt as _;
use std::slice;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mishap {
    NewSecrets(usize),
    /// The standby is restored, and then takes over.
    RestoreBeforeTakeover,
    /// From a backup from before the split.
    RestoreOld(usize),
    /// From a backup from the middle of the split.
    RestoreRecent(usize),
}

impl Split<'_> {
    /// `sites` has the sites that make changes. A run has only one spare machine.
    pub(super) fn draw_mishap(&mut self, sites: &[usize]) -> Option<Mishap> {
        let site = sites[self.rng.random_range(0..sites.len())];
        let has_spare = self.world.notes.lock().restored.is_none();
        match self.rng.random_range(0..12) {
            0..3 => Some(Mishap::NewSecrets(site)),
            3 if has_spare => Some(Mishap::RestoreBeforeTakeover),
            4 if has_spare => Some(Mishap::RestoreOld(site)),
            5 if has_spare => Some(Mishap::RestoreRecent(site)),
            _ => None,
        }
    }

    pub(super) async fn back_up(&mut self, site: usize) -> Result<(), Violation> {
        self.backup = within("a backup", take_backup(self.world, site)).await?;
        Ok(())
    }

    pub(super) async fn restore(&mut self, site: usize, records: usize) -> Result<(), Violation> {
        self.trace(&format!("{} is lost", self.world.sites[site].name));
        let restoring = Box::pin(lose_and_restore(
            self.world,
            site,
            (&self.backup, records),
            false,
        ));
        let restored = within("a restore", restoring).await?;
        self.has_new_keys = true;
        restored.map_err(|it| broken("regions_outlast_a_disaster", "P5", format!("{it:#}")))
    }

    /// Restores a site that is home, and notes what it has lost. Its last rotations have no record, so it cannot know their numbers.
    pub(super) async fn restore_home(&mut self, site: usize) -> Result<(), Violation> {
        self.look(slice::from_ref(&site)).await?;
        let records = logs_and_disks::leaves(&self.world.sites[site]).len();
        self.change_each_key(site, Change::Rotate).await?;
        self.restore(site, records).await?;
        let picture = self.picture_of(site).await?;
        self.record.note_restore(site, picture);
        self.change_each_key(site, Change::Rotate).await
    }

    /// Only a cluster that requires signatures can replace its secrets.
    pub(super) async fn replace_secrets(&mut self, site: usize) -> Result<(), Violation> {
        let (world, cluster) = (self.world, Cluster::of(self.world, site));
        let before = cluster.custody(world).await;
        if !before.requires_signatures {
            return Ok(());
        }
        let admin = cluster.client(world, "admin");
        let request = v1::ProposeHandoverRequest {
            request_id: admin.request_id().into(),
            kind: v1::HandoverKind::RotateRoot.into(),
            replace_secrets: true,
            ..Default::default()
        };
        let is_done = async || {
            for machine in cluster.machines {
                let machines = slice::from_ref(machine);
                let now = Cluster { site, machines }.custody(world).await;
                if now.set_id == before.set_id || now.needs_new_shares || !machine.is_unsealed() {
                    return false;
                }
            }
            true
        };
        let replacing = async {
            until_done(world, || admin.propose_handover(request.clone())).await;
            let attending = cluster.convene(world, is_done, async |custodian| {
                custodian.attend().await;
            });
            attending.await;
        };
        within("replacing the secrets", Box::pin(replacing)).await?;
        world.count("new secrets in a split");
        self.record.note_new_secrets(site);
        self.unpaired = Some(site).filter(|site| !self.record.knows(*site));
        self.has_new_keys = true;
        Ok(())
    }
}
