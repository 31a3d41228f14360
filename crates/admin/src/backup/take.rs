//! Runs the backup job: once, or on a schedule.

use super::cluster::Cluster;
use super::heartbeat::Task;
use super::host::Host;
use super::job::Job;
use super::options::Options;
use super::records::Records;
use super::schedule::{Kind, Schedule, Situation};
use super::upkeep::Upkeep;
use super::view::View;
use crate::context::Context;
use crate::error::Error;
use crate::limits::{
    BACKUP_LOOK_INTERVAL, LOOKS_PER_READ_BACK, RENEWAL_LOOK_INTERVAL, REPOSITORY_LOOK_INTERVAL_MAX,
};
use crate::renew::keep_current;
use conclave_env::Entropy;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// Takes one backup. With a schedule, goes on until the future is dropped, and keeps the profile's certificate current.
pub async fn run(
    options: Options,
    host: Arc<dyn Host>,
    entropy: &dyn Entropy,
    context: Context<'_>,
) -> Result<(), Error> {
    options.check()?;
    let job = Arc::new(Job::new(options, host, context.client()?, entropy).await?);
    let records = Arc::new(Records::default());
    let Some(every) = job.options.every else {
        return Box::pin(once(&job, &records)).await;
    };
    job.heartbeat.look_for_node(&job.client, &*job.host).await;
    // A backup or an erasure can take hours, so each part of the work has its own task.
    let mut tasks = JoinSet::new();
    tasks.spawn(beat(Arc::clone(&job)));
    tasks.spawn(follow(Arc::clone(&job), Arc::clone(&records)));
    tasks.spawn(keep_up(Arc::clone(&job), Arc::clone(&records)));
    tasks.spawn(back_up(job, records, every));
    loop {
        keep_current(context).await;
        if let Ok(Some(Err(failure))) = timeout(RENEWAL_LOOK_INTERVAL, tasks.join_next()).await {
            // Otherwise the heartbeat would go on without the work.
            std::panic::resume_unwind(failure.into_panic());
        }
    }
}

async fn once(job: &Job, records: &Records) -> Result<(), Error> {
    if let Some(path) = &job.options.out {
        return job.deposit_file(path).await;
    }
    let view = job.look(false).await?;
    let newest = match job.deposit(&view, Kind::Regular).await {
        Ok(newest) => newest,
        Err(error) => {
            // A cluster that gives no backup, as in a rekey, still has records that a restore needs.
            if let Err(unsaved) = records.save(job, &view).await {
                job.host.dialog().warn(&format!(
                    "the later records are not saved either: {unsaved}"
                ));
            }
            return Err(error);
        }
    };
    // The shares may have changed meanwhile, and the new custodians need their `.identity` files.
    let view = job.look(false).await?;
    let kept = job.keep_checkpoint(Some(&newest.manifest)).await;
    job.confirm(&newest.manifest).await.and(kept)?;
    let kept = job.keep_checkpoint(None).await;
    job.excuse(kept.and(records.save(job, &view).await));
    Upkeep::default().pass(job, records).await
}

/// Takes each backup that is due. It waits for no other task, except for a look.
async fn back_up(job: Arc<Job>, records: Arc<Records>, every: Duration) {
    let mut schedule = Schedule::new(&job.options, every, Instant::now());
    loop {
        let latest = job
            .latest
            .lock()
            .clone()
            .filter(|_| job.heartbeat.may_work());
        let Some(view) = latest else {
            sleep(job.heartbeat.period / 10).await;
            continue;
        };
        let mut due = |view: &View, cluster: &Cluster| {
            schedule.due(Situation {
                view,
                cluster,
                records: &records.seen.lock(),
                last_loss: job.heartbeat.last_loss(),
                now: Instant::now(),
            })
        };
        // Asking the cluster is cheap, and listing the repository is not. The task that looks prints the errors.
        if let Ok(cluster) = Cluster::ask(&job.client).await
            && due(&view, &cluster).is_some()
            && let Ok(view) = job.look(false).await
            && let Some(kind) = due(&view, &view.cluster)
        {
            let begun = Instant::now();
            let stored = job.tell(Box::pin(job.deposit(&view, kind)).await);
            schedule.note(
                kind,
                begun,
                stored.as_ref().map(|newest| newest.name.clone()),
            );
            if let Some(newest) = stored {
                let confirmed = confirm(&job, &records, &newest.manifest).await;
                job.heartbeat
                    .note(Task::Confirm, confirmed.as_ref().copied());
                job.tell(confirmed);
            }
        }
        sleep(job.options.pause().min(BACKUP_LOOK_INTERVAL)).await;
    }
}

/// Confirms a new backup if a look finds it, and has the records up to it saved.
async fn confirm(job: &Job, records: &Records, manifest: &str) -> Result<(), Error> {
    let view = job.look(false).await?;
    let is_there = (view.newest.as_ref()).is_some_and(|newest| newest.manifest == manifest);
    let confirmed = if is_there {
        job.confirm(manifest).await
    } else {
        Ok(())
    };
    records.wanted.notify_one();
    confirmed
}

/// Keeps the newest checkpoint, and saves the records up to it.
async fn save_records(job: &Job, records: &Records) -> Result<(), Error> {
    // This comes first, so that a restore knows if the records never reached the repository.
    let kept = job.keep_checkpoint(None).await;
    let view = job.look(false).await?;
    let saved = kept.and(Box::pin(records.save(job, &view)).await);
    job.heartbeat.note(Task::Records, saved.as_ref().copied());
    saved
}

/// Looks at the repository regularly, and saves the new records. A job without the turn only looks whether it could take over.
async fn follow(job: Arc<Job>, records: Arc<Records>) {
    let (pause, now) = (job.options.pause(), Instant::now());
    let interval = pause.min(REPOSITORY_LOOK_INTERVAL_MAX);
    let (mut save_at, mut stand_by_at, mut read_at) =
        (now, now, now + interval * LOOKS_PER_READ_BACK);
    let mut is_wanted = false;
    loop {
        let now = Instant::now();
        if !job.heartbeat.may_work() {
            if now >= stand_by_at {
                job.tell(job.stand_by().await);
                job.tell(job.heartbeat.report(&job.client).await.map_err(Into::into));
                stand_by_at = now + interval;
            }
            save_at = now;
            sleep(job.heartbeat.period / 10).await;
            continue;
        }
        stand_by_at = now;
        if now >= read_at {
            job.tell(job.read_back().await);
            read_at = now + (interval * LOOKS_PER_READ_BACK).max(10 * now.elapsed());
        }
        if is_wanted || now >= save_at {
            job.tell(save_records(&job, &records).await);
            save_at = now + pause;
        } else {
            job.tell(job.look(false).await);
        }
        // The upkeep deletes an early backup only when the records after it are saved.
        if is_wanted {
            job.changed.notify_one();
        }
        is_wanted = timeout(interval, records.wanted.notified()).await.is_ok();
    }
}

/// Deletes and erases whenever the backups have changed, or a destruction is due. Hidden versions change unseen, so also regularly.
async fn keep_up(job: Arc<Job>, records: Arc<Records>) {
    let (mut upkeep, interval) = (
        Upkeep::default(),
        job.options.pause().min(REPOSITORY_LOOK_INTERVAL_MAX),
    );
    loop {
        drop(timeout(interval * LOOKS_PER_READ_BACK, job.changed.notified()).await);
        if job.heartbeat.may_work() && job.latest.lock().is_some() {
            // If the cluster's log contradicts the kept checkpoint, all backups stay as they are.
            let passed = match job.keep_checkpoint(None).await {
                Ok(()) => Box::pin(upkeep.pass(&job, &records)).await,
                contradicted => contradicted,
            };
            job.heartbeat.note(Task::Upkeep, passed.as_ref().copied());
            job.tell(passed);
        }
        sleep(job.heartbeat.period / 10).await;
    }
}

/// Tells the cluster that the job runs. The other tasks print the errors of a cluster that does not answer.
async fn beat(job: Arc<Job>) {
    loop {
        let begun = Instant::now();
        drop(job.heartbeat.report(&job.client).await);
        job.heartbeat.wait(begun).await;
    }
}
