//! [`Round`]: lists the keys at one target, does the work that waits, and reports what has changed.

use crate::clouds::{Cloud, Known, Original};
use crate::entry::{Entry, Need, join, printable};
use crate::error::{Result, stuck};
use crate::limits::{
    INSPECTED_MAX, KEYS_AT_ONCE, LOOK_PAUSE, LOOKS_MAX, OTHERS_INSPECTED_MIN, STEPS_MAX,
    URGENT_RETRIES_MAX, WORK_MAX,
};
use crate::plan::{self, Plan, Step};
use crate::report::Reports;
use conclave_client::Client;
use conclave_client::v1::{CloudCopy, CloudTarget, Sighting};
use futures::{StreamExt as _, stream};
use prost_types::Timestamp;
use std::time::SystemTime;
use tokio::time::{Instant, sleep};

pub(crate) struct Round<'a> {
    pub(crate) client: &'a Client,
    pub(crate) target: &'a CloudTarget,
    pub(crate) cloud: &'a dyn Cloud,
}

#[derive(Debug, Default)]
pub(crate) struct Summary {
    pub(crate) keys: usize,
    /// Copies whose work has failed.
    pub(crate) failed: usize,
    /// Copies whose work did not fit into this round.
    pub(crate) left: usize,
}

impl Round<'_> {
    pub(crate) async fn run(&self) -> Result<Summary> {
        let keys = self.client.cloud_keys(&self.target.name, false).await?;
        let known: Known = keys
            .iter()
            .filter_map(|it| it.seen.clone())
            .map(|it| (it.id.clone(), it))
            .collect();
        let entries = in_order(join(keys, self.cloud.list(&known).await?));

        let (mut summary, mut reports) = (
            Summary {
                keys: entries.len(),
                ..Summary::default()
            },
            Reports::new(self.client, self.target),
        );
        let until = Instant::now() + WORK_MAX;
        let visit = |(mut entry, need): (Entry, Need)| async move {
            let is_visited = need < Need::Nothing && Instant::now() < until;
            if is_visited {
                Box::pin(self.visit(&mut entry)).await;
            } else if entry.copy.is_some() && entry.seen != entry.old {
                // So that the next round inspects this copy early.
                entry.seen.inspected_at = None;
            }
            (entry, need, is_visited)
        };
        let mut visits = stream::iter(entries)
            .map(visit)
            .buffer_unordered(KEYS_AT_ONCE);
        while let Some((entry, need, is_visited)) = visits.next().await {
            summary.left +=
                usize::from(need <= Need::Changed && !is_visited && entry.old.problem.is_empty());
            summary.failed += usize::from(entry.copy.is_some() && !entry.seen.problem.is_empty());
            if is_visited || entry.seen != entry.old {
                // After this report, the cluster refuses to export these versions again.
                let is_urgent = entry.is_done || !entry.arrived.is_empty();
                reports.add(entry, is_urgent).await?;
            }
        }
        reports.end("").await?;
        Ok(summary)
    }

    async fn visit(&self, entry: &mut Entry) {
        let mut done = self.work(entry).await;
        if done.is_ok() && entry.exists && !entry.copy.as_ref().is_some_and(plan::has_work) {
            match self.cloud.last_use(&entry.seen).await {
                Ok(at) => entry.seen.used_at = at.or(entry.seen.used_at),
                // Nothing is wrong with a copy because of this.
                Err(error) if entry.copy.is_some() => self.warn(entry, &error.to_string()),
                Err(error) => done = Err(error),
            }
        }
        entry.seen.problem = done.err().map_or_default(|it| it.to_string());
        entry.seen.inspected_at = Some(now());
        if !entry.seen.problem.is_empty() {
            self.warn(entry, &entry.seen.problem);
        }
    }

    fn warn(&self, entry: &Entry, text: &str) {
        let key = entry.copy.as_ref().map_or(&entry.seen.id, |it| &it.key);
        tracing::warn!(target = self.target.name, key, "{}", printable(text));
    }

    /// Takes steps until none is left. Takes no step twice in a row, because a cloud can show its effect late.
    async fn work(&self, entry: &mut Entry) -> Result<()> {
        if !entry.seen.id.is_empty() {
            self.note(
                self.cloud.inspect(&entry.seen, entry.copy.as_ref()).await?,
                entry,
            );
        }
        let Some(copy) = &entry.copy.clone().filter(plan::has_work) else {
            return Ok(());
        };
        let (mut last, mut looks) = (None, 0);
        for _ in 0..STEPS_MAX {
            let Some(step) = self.next_step(copy, entry)? else {
                return Ok(());
            };
            if last.as_ref() == Some(&step) || step == Step::Wait {
                if looks == LOOKS_MAX {
                    return Err(stuck(
                        "the cloud has not finished the last step yet: the bridge will look again",
                    ));
                }
                sleep(LOOK_PAUSE * (1 << looks)).await;
                looks += 1;
            } else {
                tracing::info!(
                    target = self.target.name,
                    key = copy.key,
                    "the bridge {step}"
                );
                self.take(&step, copy, entry).await?;
                (last, looks) = (Some(step), 0);
            }
            if last != Some(Step::Create)
                && let Some(seen) = self.cloud.inspect(&entry.seen, Some(copy)).await?
            {
                self.note(Some(seen), entry);
            }
        }
        Err(stuck(format!(
            "the copy is not as wanted after {STEPS_MAX} steps: check whether another program or a second bridge changes it"
        )))
    }

    fn note(&self, fresh: Option<Sighting>, entry: &mut Entry) {
        entry.is_ours = fresh
            .as_ref()
            .zip(entry.copy.as_ref())
            .is_some_and(|(key, copy)| self.cloud.is_ours(key, copy));
        entry.saw(fresh);
    }

    fn next_step(&self, copy: &CloudCopy, entry: &mut Entry) -> Result<Option<Step>> {
        if !entry.exists {
            entry.is_done = copy.order != 0;
            return Ok(plan::first_step(copy));
        }
        if !entry.is_ours {
            return Err(stuck(format!(
                "the key lacks the tag conclave-copy={}: if it is the copy, put the tag back",
                copy.mark
            )));
        }
        let plan = Plan {
            copy,
            key: &entry.seen,
            can_make_current: &|it| self.cloud.can_make_current(&entry.seen, it),
        };
        entry.arrived = plan.arrived();
        if copy.order != 0 && !entry.is_done {
            match plan.for_order() {
                None => entry.is_done = true,
                step => return Ok(step),
            }
        }
        let mending = (copy.order != 0).then(|| plan.after_order()).flatten();
        Ok(mending.or_else(|| plan.for_versions()))
    }

    async fn take(&self, step: &Step, copy: &CloudCopy, entry: &mut Entry) -> Result<()> {
        match step {
            Step::Create if entry.is_name_taken => {
                Err(stuck(format!("another key has the name {}", copy.name)))
            }
            Step::Create => self
                .cloud
                .create(copy)
                .await
                .map(|it| self.note(Some(it), entry)),
            Step::Name => self.cloud.name(&entry.seen, copy).await,
            Step::Import { version, into } => {
                let original = Original {
                    client: self.client,
                    target: self.target,
                    copy,
                    version: *version,
                };
                self.cloud
                    .import(&entry.seen, into.as_deref(), original)
                    .await?;
                entry
                    .copy
                    .iter_mut()
                    .for_each(|it| it.in_transit.push(*version));
                Ok(())
            }
            Step::Change(version, change) => self.cloud.change(&entry.seen, version, *change).await,
            Step::Wait => Ok(()),
            Step::Refuse(why) => Err(stuck(*why)),
        }
    }
}

/// The most urgent first. Routine beyond the limits becomes [`Need::Nothing`].
fn in_order(entries: Vec<Entry>) -> Vec<(Entry, Need)> {
    let now = now().seconds;
    let mut all: Vec<_> = entries
        .into_iter()
        .map(|it| {
            let need = it.need();
            (it, need)
        })
        .collect();
    // After a correction of time, an inspection can lie in the future.
    all.sort_by_key(|(it, need)| {
        (
            *need,
            it.old
                .inspected_at
                .map(|it| (it.seconds, it.nanos))
                .filter(|it| it.0 <= now),
        )
    });
    let (mut left, mut retries) = (INSPECTED_MAX + OTHERS_INSPECTED_MIN, 0..URGENT_RETRIES_MAX);
    for (entry, need) in &mut all {
        match *need {
            Need::Retirement if !entry.old.problem.is_empty() && retries.next().is_none() => {
                *need = Need::Failed;
            }
            Need::RoutineOfCopy if left > OTHERS_INSPECTED_MIN => left -= 1,
            Need::RoutineOfOther if left > 0 => left -= 1,
            Need::RoutineOfCopy | Need::RoutineOfOther => *need = Need::Nothing,
            _ => {}
        }
    }
    all.sort_by_key(|(_, need)| *need);
    all
}

#[expect(clippy::disallowed_methods, reason = "no simulator runs the bridge")]
fn now() -> Timestamp {
    SystemTime::now().into()
}
