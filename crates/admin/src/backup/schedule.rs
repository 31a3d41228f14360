//! [`Schedule`]: decides whether a backup is due. It goes on from the repository's newest backup, so a restart takes no extra one.

use super::cluster::{Cluster, time_ms};
use super::newest::Newest;
use super::options::{Options, ms};
use super::records::Seen;
use super::view::View;
use crate::limits::EARLY_BACKUPS_APART;
use conclave_core::{Revision, TimeMs};
use std::time::Duration;
use tokio::time::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Regular,
    /// Out of turn. The next backup replaces it.
    Early,
}

pub(super) struct Schedule<'a> {
    options: &'a Options,
    every: Duration,
    /// The repository's last regular backup, and when the next is due. From then on, a monotonic clock counts.
    regular: Option<(String, Instant)>,
    /// When this process began its last backup that it has stored.
    stored_at: Option<Instant>,
    /// Whether the last attempt has failed. Status says so until one succeeds.
    has_failed: bool,
    retry_at: Instant,
    early_at: Instant,
}

/// What a schedule decides by.
#[derive(Clone, Copy)]
pub(super) struct Situation<'a> {
    pub(super) view: &'a View,
    /// May be newer than that of the view.
    pub(super) cluster: &'a Cluster,
    pub(super) records: &'a Seen,
    /// When the job last found a backup gone or damaged.
    pub(super) last_loss: Option<Instant>,
    pub(super) now: Instant,
}

impl<'a> Schedule<'a> {
    pub(super) fn new(options: &'a Options, every: Duration, now: Instant) -> Self {
        Self {
            options,
            every,
            regular: None,
            stored_at: None,
            has_failed: false,
            retry_at: now,
            early_at: now,
        }
    }

    pub(super) fn due(&mut self, situation: Situation<'_>) -> Option<Kind> {
        let Situation {
            view,
            cluster,
            last_loss,
            now,
            ..
        } = situation;
        let has_old_shares =
            |newest: &&Newest| Some(newest.backup.set) != cluster.set && !cluster.is_renewing;
        let newest = view
            .newest
            .as_deref()
            .filter(|newest| !has_old_shares(newest));
        let newest = newest.filter(|_| last_loss <= self.stored_at);
        let Some(newest) = newest.filter(|_| now < self.next_regular(view, now)) else {
            return (now >= self.retry_at).then_some(Kind::Regular);
        };
        let may_be_early =
            !self.options.no_early_backups && now >= self.early_at && !cluster.is_renewing;
        (may_be_early && (self.has_failed || is_outdated(newest, situation))).then_some(Kind::Early)
    }

    /// Notes an attempt that began at `begun`. `stored` is the name of the new backup.
    pub(super) fn note(&mut self, kind: Kind, begun: Instant, stored: Option<String>) {
        self.has_failed = stored.is_none();
        self.stored_at = stored.as_ref().map(|_| begun).or(self.stored_at);
        match kind {
            // Early backups take a quarter of the time at most.
            Kind::Early => self.early_at = begun + EARLY_BACKUPS_APART.max(4 * begun.elapsed()),
            Kind::Regular => {
                // Also after a success, so that a repository which loses each backup is not flooded.
                let pause = self.options.pause();
                self.retry_at = begun
                    + stored
                        .as_ref()
                        .map_or(pause, |_| pause.min(EARLY_BACKUPS_APART));
                self.regular = stored
                    .map(|name| (name, begun + self.every))
                    .or(self.regular.take());
            }
        }
    }

    fn next_regular(&mut self, view: &View, now: Instant) -> Instant {
        let listing = &view.listing;
        let last = listing
            .backups()
            .rfind(|backup| !listing.is_early(backup.name));
        let Some(last) = last else { return now };
        // The clocks may have jumped ahead.
        let end = last.before.map(|before| before.plus(ms(self.every)));
        if end.is_some_and(|end| Some(end) <= view.cluster.now()) {
            return now;
        }
        if let Some((_, due)) = self.regular.as_ref().filter(|(name, _)| name == last.name) {
            return *due;
        }
        let taken = last.before.map(|before| TimeMs(before.0 - 1_000));
        let today = view.cluster.now().unwrap_or(view.now.machine);
        // A date in the future tells nothing.
        let age_ms = taken.and_then(|taken| today.0.checked_sub(taken.0));
        let left_ms = age_ms.map_or(0, |age_ms| ms(self.every).saturating_sub(age_ms));
        let due = now + Duration::from_millis(left_ms);
        self.regular.insert((last.name.to_owned(), due)).1
    }
}

/// Whether the newest backup lacks key material, or a destruction that the job is to erase. In doubt, it does.
fn is_outdated(
    newest: &Newest,
    Situation {
        view,
        cluster,
        records,
        ..
    }: Situation<'_>,
) -> bool {
    let recovery = &cluster.recovery;
    // The counts are of the newest backup that anybody has confirmed, wherever it is.
    let is_counted = recovery.versions_without_backup > 0 || recovery.data_keys_without_backup > 0;
    let confirmed = time_ms(recovery.backup_at);
    let is_confirmed = confirmed == Some(newest.backup.time);
    let lacks_material = records
        .has_material_from(newest.log.size())
        .unwrap_or(!is_confirmed);
    let awaits_erasure = cluster.planned(view.id.id).is_some_and(|planned| {
        let is_due = time_ms(planned.erasure_due_at).is_some_and(|due| Some(due) <= cluster.now());
        is_due
            && !newest
                .destroyed
                .has_any_after(Revision(planned.erased_revision))
    });
    is_counted || lacks_material || confirmed < Some(newest.backup.time) || awaits_erasure
}
