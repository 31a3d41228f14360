//! Two backup jobs that take turns under faults.

use super::backups::read_backup;
use crate::plan::SERVICE_WITHIN;
use crate::world::shared::Shared;
use crate::world::time::elapsed;
use conclave_client::{Client, v1};
use rand::{Rng as _, RngCore as _};
use rand_chacha::ChaCha8Rng;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

const PATIENCE: Duration = Duration::from_secs(3);
const LEASE_MS: u64 = 10_000;
const REPOSITORY: [u8; 16] = [7; 16];

pub(super) async fn run(shared: Shared, rng: ChaCha8Rng) {
    tokio::join!(biased; take_turns(&shared, rng), take_last(&shared));
}

/// Only leaps of time make destructions due.
async fn take_last(shared: &Shared) {
    let plan = &shared.plan;
    if !plan.has_disaster || plan.leaps.is_empty() {
        return;
    }
    sleep((plan.healing_from() + SERVICE_WITHIN).saturating_sub(elapsed())).await;
    if shared.backups.lock().is_empty() {
        return;
    }
    let client = shared.client("admin", 0, plan.seed, PATIENCE);
    let read = tokio::time::timeout(2 * PATIENCE, read_backup(&client, None)).await;
    let is_whole =
        |all: &Vec<v1::BackupPiece>| all.last().is_some_and(|it| !it.checkpoint.is_empty());
    *shared.last_backup.lock() = read.ok().flatten().filter(is_whole);
}

async fn take_turns(shared: &Shared, mut rng: ChaCha8Rng) {
    for job in [1, 2].into_iter().cycle() {
        sleep(Duration::from_secs(rng.random_range(5..=50))).await;
        if !shared.plan.has_disaster || elapsed() >= shared.plan.healing_from() {
            return;
        }
        if let Some(_turn) = shared
            .fast_forward
            .turn()
            .filter(|_| shared.is_founded.load(Ordering::Relaxed))
        {
            let client = shared.client("admin", rng.next_u32().into(), rng.next_u64(), PATIENCE);
            drop(tokio::time::timeout(3 * PATIENCE, work(shared, client, job)).await);
        }
    }
}

/// Below level 4, the cluster refuses all calls but those for the backup itself.
async fn work(shared: &Shared, client: Client, job: u8) -> Option<()> {
    let repository = v1::BackupDestination {
        name: "s3://backups/kms".to_owned(),
        repository_id: REPOSITORY.into(),
        has_older_backups: !shared.backups.lock().is_empty(),
    };
    let report = v1::ReportBackupJobRequest {
        job_id: vec![job; 16],
        machine: format!("machine{job}"),
        place: repository.name.clone(),
        repository_id: REPOSITORY.into(),
        takes_turns: true,
        lease_ms: LEASE_MS,
        ..Default::default()
    };
    let turn = client.report_backup_job(report).await;
    if turn.is_ok_and(|it| !it.may_work) {
        return None;
    }
    let pieces = read_backup(&client, Some(repository.clone())).await?;
    let manifest = Some(pieces.last()?.checkpoint.clone()).filter(|it| !it.is_empty())?;
    shared.backups.lock().push(pieces);
    let stored = v1::ConfirmBackupRequest {
        request_id: Vec::new(),
        manifest,
    };
    client.confirm_backup(stored).await.ok()?;
    let identity = client.get_backup_identity(v1::GetBackupIdentityRequest::default());
    identity.await.ok()?;
    let erased = v1::ConfirmBackupErasureRequest {
        repository: Some(repository),
        through_revision: u64::MAX,
        ..Default::default()
    };
    client.confirm_backup_erasure(erased).await.ok().map(drop)
}
