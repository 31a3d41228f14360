//! [`Operator`]: watches the status, takes backups by hand, and gives a repository up.

use super::PATIENCE;
use super::job::Job;
use crate::plan::StoreKind;
use crate::workloads::backups::read_backup;
use crate::workloads::key_users::now;
use crate::world::shared::{AllRight, Shared};
use crate::world::store::{Hostility, Store, Writer};
use crate::world::time::elapsed;
use conclave_client::{Client, v1};
use conclave_core::{Level, TimeMs};
use conclave_env::Clock as _;
use rand::seq::IteratorRandom as _;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(super) struct Operator<'a> {
    shared: &'a Shared,
    rng: ChaCha8Rng,
}

impl<'a> Operator<'a> {
    pub(super) fn new(shared: &'a Shared, rng: ChaCha8Rng) -> Self {
        Self { shared, rng }
    }

    /// Tells the invariants when a node's status is all right. The store turns hostile when the cluster has first seen a backup there. Below
    /// level 5, the cluster believes whoever confirms a backup, so the store behaves.
    pub(super) async fn watch_status(mut self) {
        let (shared, mut shown) = (self.shared, None);
        while shared.plan.always_has(Level::FIFTH) {
            self.pause(1, 4).await;
            let Some(_turn) = shared.fast_forward.turn() else {
                continue;
            };
            let seated = shared.seated();
            let members = (shared.machines.iter()).filter(|it| seated.contains_key(&it.id));
            let machine = members.choose(&mut self.rng).expect("there are members");
            let now = machine.clock.now().min(TimeMs(now(shared).time_ms));
            let client = shared.client_at("admin", machine.id, self.rng.next_u64(), PATIENCE);
            let status = client.cluster_status(v1::ClusterStatusRequest::default());
            let status = status.await.unwrap_or_default();
            let Some(recovery) = status.recovery else {
                continue;
            };
            if recovery.warnings.is_empty() {
                let applied = status.applied_index;
                *shared.all_right.lock() = Some(AllRight { applied, now });
            } else {
                shared.count("status warns");
            }
            if shown.as_ref() != Some(&recovery.warnings) {
                let line = format!(
                    "status of node {} warns: {:?}",
                    machine.id, recovery.warnings
                );
                shared.trace.line(elapsed(), &line);
                shown = Some(recovery.warnings);
            }
            let mut store = shared.store.lock();
            let has_backup = |it: &v1::PlannedRepository| {
                it.location == store.location && it.backup_at.is_some()
            };
            if store.hostility.is_none() && recovery.repositories.iter().any(has_backup) {
                let rng = ChaCha8Rng::from_rng(&mut self.rng);
                store.hostility = Some(Hostility::draw(rng, &store, shared.plan.healing_from()));
            }
        }
    }

    /// Takes several backups in a row into the repository, or one into a file that is then lost.
    pub(super) async fn take_backups(mut self) {
        let shared = self.shared;
        loop {
            self.pause(20, 200).await;
            if self.rng.random() {
                drop(timeout(3 * PATIENCE, take_single_file(shared, self.client())).await);
                continue;
            }
            for _ in 0..self.rng.random_range(1..=6) {
                if Job::by_hand(shared, &mut self.rng).run(5 * PATIENCE).await {
                    shared.count("backup by hand");
                }
            }
        }
    }

    /// In a third of the runs, a second schedule writes to another place for a while, and this repository is then given up.
    pub(super) async fn try_another_place(mut self) {
        let shared = self.shared;
        if !shared.plan.always_has(Level::FIFTH) || self.rng.random_ratio(2, 3) {
            return;
        }
        while shared.store.lock().hostility.is_none() {
            self.pause(1, 5).await;
        }
        let scratch = shared.folders.root().join("trial");
        let store = Store::new(StoreKind::Bucket, "trial", scratch);
        let job = Job::new(shared, &store, Writer::Cluster, 0, &mut self.rng);
        job.run(Duration::from_secs(self.rng.random_range(5..=25)))
            .await;
        let location = store.lock().location.clone();
        loop {
            self.pause(2, 15).await;
            if let Some(_turn) = shared.fast_forward.turn()
                && give_up(&self.client(), &location).await.is_some()
            {
                return;
            }
        }
    }

    fn client(&mut self) -> Client {
        let (first, entropy) = (self.rng.next_u32().into(), self.rng.next_u64());
        self.shared.client("admin", first, entropy, PATIENCE)
    }

    async fn pause(&mut self, least_s: u64, most_s: u64) {
        let pause_ms = self.rng.random_range(least_s * 1_000..=most_s * 1_000);
        sleep(Duration::from_millis(pause_ms)).await;
    }
}

async fn take_single_file(shared: &Shared, client: Client) -> Option<()> {
    let manifest = read_backup(&client, None).await?.pop()?.checkpoint;
    let request = v1::ConfirmBackupRequest {
        request_id: Vec::new(),
        manifest,
    };
    client.confirm_backup(request).await.ok()?;
    shared.count("single file confirmed");
    Some(())
}

/// `None` if a call has failed.
async fn give_up(client: &Client, location: &str) -> Option<()> {
    let status = client.cluster_status(v1::ClusterStatusRequest::default());
    let planned = status.await.ok()?.recovery?.repositories;
    for repository in planned.into_iter().filter(|it| it.location == location) {
        let request = v1::GiveUpRepositoryRequest {
            request_id: Vec::new(),
            repository_id: repository.repository_id,
        };
        client.give_up_repository(request).await.ok()?;
    }
    Some(())
}
