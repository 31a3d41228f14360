//! The loop that all kinds of trials share: a fault, then the checks.

use super::arena::Arena;
use super::draws::Draws;
use super::race::Race;
use super::report::Report;
use super::settings::{Kind, Settings};
use anyhow::Result;
use std::time::Duration;
use tokio::time::Instant;

/// After this many trials, all invariants are applied to the whole run.
const JUDGE_EVERY: u64 = 40;

/// Runs trials of one kind on one cluster, until one of them finds something.
pub(super) async fn trials(
    kind: Kind,
    settings: Settings,
    mut arena: Arena,
    mut one: impl AsyncFnMut(&mut Arena, &mut Draws, &mut Report) -> Result<Vec<String>>,
) -> Result<Report> {
    let mut report = Report::new(kind, settings.seed);
    let end = settings.first + settings.trials;
    let mut leader = None;
    arena.rest().await;
    let race = Race::begin(&arena.cluster, &settings, arena.work.gate()).await?;
    for trial in settings.first..end {
        let begun = Instant::now();
        let mut draws = Draws::of_trial(settings.seed, kind, trial);
        race.make_keys(&arena.cluster, trial).await?;
        let mut broken = settle(one(&mut arena, &mut draws, &mut report).await);
        if broken.is_empty() && settings.calls > 0 && settings.racers > 0 {
            arena.go();
            broken = settle(race.reaches(settings.calls).await.map(|()| Vec::new()));
        }
        if broken.is_empty() {
            broken = settle(arena.check(&mut draws).await);
        }
        arena.rest().await;
        broken.extend(race.judge(&mut report)?);
        if broken.is_empty() {
            note_leader(&mut arena, &mut report, &mut leader).await;
        }
        if broken.is_empty() && (trial + 1 == end || trial % JUDGE_EVERY == JUDGE_EVERY - 1) {
            broken = arena.judge();
        }
        report.trials += 1;
        progress(kind, trial, end, begun.elapsed());
        report.blame(trial, broken);
        if !report.is_well() {
            break;
        }
    }
    let (calls, acknowledged) = arena.counts();
    report.count_many("calls", u64::try_from(calls)?);
    report.count_many("calls acknowledged", u64::try_from(acknowledged)?);
    report.count_many("audit records", arena.records());
    race.end(&mut report);
    arena.close(report.is_well()).await?;
    Ok(report)
}

/// Counts changes of the leader, which show that the trials have an effect.
async fn note_leader(arena: &mut Arena, report: &mut Report, last: &mut Option<u64>) {
    let now = arena.cluster.leader().await.ok();
    if last.is_some() && now != *last {
        report.count("trials that began and ended with different leaders");
    }
    *last = now;
}

/// A trial that cannot be completed is a violation, too.
pub(super) fn settle(found: Result<Vec<String>>) -> Vec<String> {
    found.unwrap_or_else(|error| vec![format!("{error:#}")])
}

pub(super) fn progress(kind: Kind, trial: u64, end: u64, took: Duration) {
    eprintln!(
        "{kind}: trial {trial}, {} left, took {} ms",
        end - trial - 1,
        took.as_millis()
    );
}
