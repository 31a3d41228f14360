//! The real backup jobs, which take turns in a hostile store, and the people around them.

mod job;
mod operator;
mod owner;
mod rehearsal;

use super::backups::read_backup;
use crate::plan::{Profile, SERVICE_WITHIN};
use crate::world::shared::Shared;
use crate::world::store::Writer;
use crate::world::time::elapsed;
use conclave_client::v1;
use futures::future::join_all;
use job::Job;
use operator::Operator;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const PATIENCE: Duration = Duration::from_secs(3);

pub(super) async fn run(shared: Shared, mut rng: ChaCha8Rng) {
    let (shared, plan) = (&shared, &shared.plan);
    if !plan.has_disaster {
        return;
    }
    let mut fork = || ChaCha8Rng::from_rng(&mut rng);
    let jobs = (1..=shared.schedule.jobs).map(|it| Box::pin(serve(shared, it, fork())));
    let jobs = join_all(jobs);
    let [monitor, by_hand, mover] = [(); 3].map(|()| Operator::new(shared, fork()));
    let (owner, rehearsal) = (fork(), fork());
    let in_own_profile = async {
        if plan.profile == Profile::Backups {
            tokio::join!(biased;
                owner::run(shared, owner),
                by_hand.take_backups(),
                Box::pin(rehearsal::run(shared, rehearsal)),
            );
        }
    };
    let all = async {
        while !shared.is_founded.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(200)).await;
        }
        tokio::join!(biased; jobs, monitor.watch_status(), mover.try_another_place(), in_own_profile);
    };
    // The jobs report all the time, and the nodes must become equal at the end.
    drop(timeout(plan.healing_from(), Box::pin(all)).await);
    take_last(shared).await;
}

/// The service on one machine. It starts its job again whenever that has ended, and is killed now and then.
async fn serve(shared: &Shared, number: u64, mut rng: ChaCha8Rng) {
    loop {
        let job = Job::new(shared, &shared.store, Writer::Cluster, number, &mut rng);
        let life_ms_max = [2_000, 30_000, 200_000, 200_000][rng.random_range(0..4)];
        job.run(Duration::from_millis(rng.random_range(0..life_ms_max)))
            .await;
        sleep(Duration::from_millis(rng.random_range(100..8_000))).await;
    }
}

/// Only leaps of time make destructions due.
async fn take_last(shared: &Shared) {
    let plan = &shared.plan;
    sleep((plan.healing_from() + SERVICE_WITHIN).saturating_sub(elapsed())).await;
    if plan.leaps.is_empty() || shared.store.lock().taken.is_empty() {
        return;
    }
    let client = shared.client("admin", 0, plan.seed, PATIENCE);
    let read = timeout(2 * PATIENCE, read_backup(&client, None)).await;
    let is_whole =
        |all: &Vec<v1::BackupPiece>| all.last().is_some_and(|it| !it.checkpoint.is_empty());
    *shared.last_backup.lock() = read.ok().flatten().filter(is_whole);
}
