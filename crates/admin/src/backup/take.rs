//! Runs the backup job: once, or on a schedule.

use super::host::Host;
use super::job::Task;
use super::keeper::Keeper;
use super::options::Options;
use super::store::Store;
use crate::context::Context;
use crate::error::Error;
use crate::limits::{
    BACKUP_LOOK_INTERVAL, EARLY_BACKUPS_APART, RECORD_SAVES_PER_READ_BACK, RENEWAL_LOOK_INTERVAL,
};
use crate::renew::keep_current;
use conclave_env::Entropy;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// When a schedule may next do each of its tasks.
struct Due {
    retry: Instant,
    early: Instant,
    read_back: Instant,
    /// Status shows a failed read-back until then, although a new backup has mended it.
    warns_until: Instant,
}

/// Takes one backup. With a schedule, goes on until the future is dropped, and keeps the profile's certificate current.
pub async fn run(
    options: Options,
    host: Arc<dyn Host>,
    entropy: &dyn Entropy,
    context: Context<'_>,
) -> Result<(), Error> {
    options.check()?;
    let store = Store::new(options, host, context.client()?, entropy).await?;
    let keeper = Arc::new(Keeper::new(store));
    let store = &keeper.store;
    let Some(every) = store.options.every else {
        return keeper.back_up(None).await;
    };
    store.job.look_for_node(&store.client, &*store.host).await;
    // A backup can take hours, so other tasks save the records and report meanwhile.
    let (pause, mut tasks) = (store.options.pause(), JoinSet::new());
    tasks.spawn(follow(keeper.clone(), pause));
    tasks.spawn(report(keeper.clone()));
    let (now, read_back) = (Instant::now(), pause * RECORD_SAVES_PER_READ_BACK);
    let mut next_renewal = now;
    let mut due = Due {
        retry: now,
        early: now,
        read_back: now + read_back,
        warns_until: now,
    };
    loop {
        if Instant::now() >= next_renewal {
            keep_current(context).await;
            next_renewal = Instant::now() + RENEWAL_LOOK_INTERVAL;
        }
        if store.job.may_work() {
            work(&keeper, every, &mut due).await;
            sleep(pause.min(BACKUP_LOOK_INTERVAL)).await;
        } else {
            keeper.stand_by().await;
            sleep(store.job.beat / 10).await;
        }
    }
}

async fn work(keeper: &Keeper, every: Duration, due: &mut Due) {
    let (taken, lacks_material) = keeper.last_taken().await;
    let now = Instant::now();
    let taken = taken.filter(|taken| taken.elapsed() < every);
    let (store, pause) = (&keeper.store, keeper.store.options.pause());
    if taken.is_none() && now >= due.retry {
        keeper.tell(keeper.back_up(None).await);
        due.retry = Instant::now() + pause;
    } else if taken.is_some()
        && !store.options.no_early_backups
        && now >= due.early
        && (lacks_material || keeper.is_material_missing().await)
    {
        keeper.tell(keeper.back_up(taken).await);
        // Early backups take a quarter of the time at most.
        due.early = now + EARLY_BACKUPS_APART.max(4 * now.elapsed());
    } else if taken.is_some() && now >= due.read_back {
        let read = keeper.read_back().await;
        if read.is_err() {
            due.warns_until = now + every;
        }
        if read.is_err() || now >= due.warns_until {
            store.job.note(Task::ReadBack, read.as_ref().copied());
        }
        keeper.tell(read);
        due.read_back = now + (pause * RECORD_SAVES_PER_READ_BACK).max(10 * now.elapsed());
    }
}

/// Saves the new records. A job without the turn only looks whether it could take over.
async fn follow(keeper: Arc<Keeper>, pause: Duration) {
    let store = &keeper.store;
    loop {
        if store.job.may_work() {
            let followed = keeper.follow().await;
            store.job.note(Task::Records, followed.as_ref().copied());
            keeper.tell(followed);
        } else {
            let location = store.options.to.as_deref().unwrap_or_default();
            keeper.tell(store.survey(location).map(drop));
            keeper.tell(store.job.report(&store.client).await.map_err(Into::into));
        }
        sleep(pause).await;
    }
}

/// Tells the cluster that the job runs. The other tasks print the errors of a cluster that does not answer.
async fn report(keeper: Arc<Keeper>) {
    let store = &keeper.store;
    loop {
        let next = Instant::now() + store.job.beat;
        drop(store.job.report(&store.client).await);
        tokio::time::sleep_until(next).await;
    }
}
