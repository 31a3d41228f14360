//! [`Tracker`]: decides which warnings have begun or ended, and which of these nobody has delivered yet. It does no I/O.

use super::warning::Warning;
use crate::limits::{NOTICE_END_KEPT_MS, NOTICE_GATHER_MAX, NOTICE_SETTLE, NOTICE_WARNINGS_MAX};
use conclave_client::v1::DeliveredNotice;
use conclave_core::TimeMs;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// All times of the type `Duration` count from the start of the process, so a clock that jumps delays no notice.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Tracker {
    open: BTreeMap<u64, Tracked>,
    /// When the ends of recent warnings were delivered.
    ended: BTreeMap<u64, TimeMs>,
}

#[derive(Serialize, Deserialize)]
struct Tracked {
    warning: Warning,
    stage: Stage,
    #[serde(skip)]
    seen_since: Duration,
    #[serde(skip)]
    gone_since: Option<Duration>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    /// It may still pass without a notice.
    Seen,
    /// It gets its notice, even if it ends before.
    Begun(TimeMs),
    Delivered(TimeMs),
}

/// A warning that has begun or ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct News {
    pub(super) id: u64,
    pub(super) warning: Warning,
    pub(super) has_ended: bool,
}

impl Tracker {
    /// Takes the warnings of one look. A missing warning does not end if the look `cannot_see` it.
    pub(super) fn observe(
        &mut self,
        warnings: &[Warning],
        cannot_see: impl Fn(&Warning) -> bool,
        now: Duration,
        time: TimeMs,
    ) {
        let present = self.identify(warnings);
        for (id, tracked) in &mut self.open {
            if let Some(warning) = present.get(id) {
                (tracked.warning, tracked.gone_since) = ((*warning).clone(), None);
                if tracked.stage == Stage::Seen && now >= tracked.seen_since + NOTICE_SETTLE {
                    tracked.stage = Stage::Begun(time);
                }
            } else if tracked.stage != Stage::Seen && cannot_see(&tracked.warning) {
                tracked.gone_since = None;
            } else {
                tracked.gone_since.get_or_insert(now);
            }
        }
        let is_cut = warnings.iter().any(Warning::cuts_endings);
        self.open.retain(|_, tracked| match tracked.stage {
            Stage::Seen => !tracked.is_over(now),
            Stage::Begun(_) => true,
            // It may only have lost its line, so nobody hears that it has ended.
            Stage::Delivered(_) => {
                !(is_cut && tracked.gone_since.is_some() && tracked.warning.can_be_cut())
            }
        });
        (self.ended).retain(|_, at| at.0.abs_diff(time.0) < NOTICE_END_KEPT_MS);
        for (id, warning) in present {
            if self.open.len() < NOTICE_WARNINGS_MAX {
                self.open.entry(id).or_insert_with(|| Tracked {
                    warning: warning.clone(),
                    stage: Stage::Seen,
                    seen_since: now,
                    gone_since: None,
                });
            }
        }
    }

    /// Drops the news that other senders have delivered. Only the last notice about a warning counts.
    pub(super) fn learn<'a>(
        &mut self,
        delivered: impl Iterator<Item = &'a DeliveredNotice>,
        now: Duration,
    ) {
        let mut last = BTreeMap::new();
        for notice in delivered {
            let entry = last.entry(notice.warning_id).or_insert((TimeMs(0), false));
            *entry = (TimeMs(notice.delivered_at_ms), notice.has_ended).max(*entry);
        }
        for (id, (at, has_ended)) in last {
            let Some(tracked) = self.open.get_mut(&id) else {
                continue;
            };
            let is_after_our_end = self.ended.get(&id).is_none_or(|end| *end < at);
            match tracked.stage {
                Stage::Begun(_) if !has_ended && is_after_our_end => self.note(id, false, at),
                Stage::Begun(since) | Stage::Delivered(since)
                    if has_ended && since < at && tracked.is_over(now) =>
                {
                    self.note(id, true, at);
                }
                Stage::Seen | Stage::Begun(_) | Stage::Delivered(_) => {}
            }
        }
    }

    /// Returns the news that has waited for `turn`, the most urgent first. Holds it back a little while more is about to follow, so that
    /// one event gives one notice.
    pub(super) fn due(&self, turn: Duration, now: Duration) -> Vec<News> {
        let (mut due, mut longest, mut is_quiet) = (Vec::new(), Duration::ZERO, true);
        for (id, tracked) in &self.open {
            let (since, has_ended) = match (tracked.stage, tracked.gone_since) {
                (Stage::Seen, Some(_)) | (Stage::Delivered(_), None) => continue,
                (Stage::Seen | Stage::Begun(_), _) => (tracked.seen_since, false),
                (Stage::Delivered(_), Some(since)) => (since, true),
            };
            let waited = now.checked_sub(since + NOTICE_SETTLE + turn);
            let Some(waited) = waited.filter(|_| tracked.stage != Stage::Seen) else {
                is_quiet = false;
                continue;
            };
            longest = longest.max(waited);
            due.push(News {
                id: *id,
                warning: tracked.warning.clone(),
                has_ended,
            });
        }
        due.retain(|_| is_quiet || longest >= NOTICE_GATHER_MAX);
        due.sort_by_cached_key(|news| {
            let Warning {
                is_urgent, text, ..
            } = &news.warning;
            (news.has_ended, !is_urgent, text.clone())
        });
        due
    }

    /// Notes that a notice about a warning was delivered.
    pub(super) fn note(&mut self, id: u64, has_ended: bool, at: TimeMs) {
        if has_ended {
            // The begin may have the date of a sender whose clock is ahead. It must not seem later than its end.
            let begun = match self.open.remove(&id).map(|tracked| tracked.stage) {
                Some(Stage::Delivered(begun)) => begun,
                Some(Stage::Seen | Stage::Begun(_)) | None => at,
            };
            self.ended.insert(id, at.max(begun));
            if self.ended.len() > NOTICE_WARNINGS_MAX {
                self.ended.pop_first();
            }
        } else if let Some(tracked) = self.open.get_mut(&id) {
            tracked.stage = Stage::Delivered(at);
            self.ended.remove(&id);
        }
    }

    /// Returns what the other senders need to know.
    pub(super) fn delivered(&self) -> Vec<DeliveredNotice> {
        let begun = (self.open.iter()).filter_map(|(id, tracked)| match tracked.stage {
            Stage::Delivered(at) => Some((*id, false, at)),
            Stage::Seen | Stage::Begun(_) => None,
        });
        let ended = self.ended.iter().map(|(id, at)| (*id, true, *at));
        let notice = |(warning_id, has_ended, at): (u64, bool, TimeMs)| DeliveredNotice {
            warning_id,
            has_ended,
            delivered_at_ms: at.0,
        };
        let all = begun.chain(ended).take(NOTICE_WARNINGS_MAX);
        all.map(notice).collect()
    }

    /// Gives each warning its id. Of several with one pattern, those whose text has not changed keep theirs.
    fn identify<'a>(&self, warnings: &'a [Warning]) -> BTreeMap<u64, &'a Warning> {
        let known: BTreeMap<_, _> = (self.open.iter())
            .map(|(id, tracked)| (&tracked.warning.text, *id))
            .collect();
        let (mut present, mut changed, mut texts) = (BTreeMap::new(), Vec::new(), BTreeSet::new());
        let distinct = (warnings.iter()).filter(|warning| texts.insert(&warning.text));
        for warning in distinct.take(NOTICE_WARNINGS_MAX) {
            match known.get(&warning.text) {
                Some(id) => drop(present.insert(*id, warning)),
                None => changed.push(warning),
            }
        }
        for warning in changed {
            let mut ids = (0..=present.len()).map(|number| warning.id(number));
            let free = ids.find(|id| !present.contains_key(id));
            present.extend(free.map(|id| (id, warning)));
        }
        present
    }
}

impl Tracked {
    fn is_over(&self, now: Duration) -> bool {
        (self.gone_since).is_some_and(|since| now >= since + NOTICE_SETTLE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::NOTICE_TURN;

    /// Senders that look every five seconds.
    #[derive(Default)]
    struct Senders {
        trackers: [Tracker; 3],
        failing: [bool; 3],
        is_blind: bool,
        first_is_ahead_by: u64,
        seconds: u64,
    }

    impl Senders {
        /// Returns the notices of the next two minutes.
        fn see(&mut self, texts: &[&str]) -> Vec<String> {
            self.see_for(120, texts)
        }

        fn see_for(&mut self, seconds: u64, texts: &[&str]) -> Vec<String> {
            let warnings: Vec<_> = texts.iter().map(|text| Warning::new(text, false)).collect();
            let mut notices = Vec::new();
            for _ in 0..seconds / 5 {
                self.seconds += 5;
                notices.extend((0..3).filter_map(|rank| self.look(rank, &warnings)));
            }
            notices
        }

        fn look(&mut self, rank: u8, warnings: &[Warning]) -> Option<String> {
            let skew = if rank == 0 { self.first_is_ahead_by } else { 0 };
            let (now, time) = (
                Duration::from_secs(self.seconds),
                TimeMs(self.seconds + skew),
            );
            let delivered: Vec<_> = self.trackers.iter().flat_map(Tracker::delivered).collect();
            let tracker = &mut self.trackers[usize::from(rank)];
            tracker.observe(warnings, |_| self.is_blind, now, time);
            tracker.learn(delivered.iter(), now);
            let due = tracker.due(NOTICE_TURN * rank.into(), now);
            if due.is_empty() || self.failing[usize::from(rank)] {
                return None;
            }
            let lines = due.iter().map(|news| {
                tracker.note(news.id, news.has_ended, time);
                let sign = if news.has_ended { '-' } else { '+' };
                format!("{sign}{}", news.warning.text)
            });
            Some(lines.collect::<Vec<_>>().join(" "))
        }
    }

    const NONE: [&str; 0] = [];

    #[test]
    fn an_ending_that_loses_its_line_has_not_ended() {
        let ending = "the destruction of a/b (audit record 7), which is final at noon";
        let further = "1 further ending(s) have no line here, up to audit record 7";
        let mut senders = Senders::default();
        assert_eq!(senders.see(&[ending]), [format!("+{ending}")]);
        assert_eq!(senders.see(&[further]), [format!("+{further}")]);
        assert_eq!(senders.see(&[]), [format!("-{further}")]);
    }

    #[test]
    fn each_begin_and_each_end_is_delivered_once() {
        let mut senders = Senders::default();
        for _ in 0..3 {
            assert_eq!(senders.see(&["9 MiB left"]), ["+9 MiB left"]);
            assert_eq!(senders.see(&["8 MiB left"]), NONE);
            assert_eq!(senders.see(&[]), ["-8 MiB left"]);
        }
    }

    #[test]
    fn one_event_gives_one_notice_without_what_has_passed() {
        let mut senders = Senders::default();
        assert_eq!(senders.see_for(10, &["down"]), NONE);
        assert_eq!(senders.see_for(10, &["sealed"]), NONE);
        assert_eq!(senders.see(&["sealed", "no job"]), ["+no job +sealed"]);
    }

    #[test]
    fn a_further_subject_is_news_even_if_only_a_figure_shows_it() {
        let mut senders = Senders::default();
        assert_eq!(senders.see(&["7 ends"]), ["+7 ends"]);
        assert_eq!(senders.see(&["6 ends", "7 ends"]), ["+6 ends"]);
        assert_eq!(senders.see(&["6 ends"]), ["-7 ends"]);
    }

    #[test]
    fn warnings_that_keep_coming_hold_no_notice_back() {
        let mut senders = Senders::default();
        let passing = |number| senders.see_for(5, &["key", &format!("noise{number}")]);
        assert_eq!((0..10).flat_map(passing).collect::<Vec<_>>(), ["+key"]);
    }

    #[test]
    fn the_next_sender_delivers_what_the_first_cannot() {
        let mut senders = Senders::default();
        senders.failing[0] = true;
        assert_eq!(senders.see(&["sealed"]), ["+sealed"]);
        senders.failing[0] = false;
        assert_eq!(senders.see(&["sealed"]), NONE);
    }

    #[test]
    fn a_clock_that_is_ahead_hides_no_warning_that_returns() {
        let mut senders = Senders {
            first_is_ahead_by: 600,
            ..Senders::default()
        };
        assert_eq!(senders.see(&["sealed"]), ["+sealed"]);
        senders.failing[0] = true;
        assert_eq!(senders.see(&[])[0], "-sealed");
        assert_eq!(senders.see(&["sealed"])[0], "+sealed");
    }

    #[test]
    fn a_failed_notice_outlives_its_warning_and_a_restart() {
        let mut senders = Senders {
            failing: [true; 3],
            ..Senders::default()
        };
        assert_eq!([senders.see(&["sealed"]), senders.see(&[])], [NONE; 2]);
        let stored = serde_json::to_string(&senders.trackers).unwrap();
        senders.trackers = serde_json::from_str(&stored).unwrap();
        senders.failing = [false; 3];
        assert_eq!(senders.see(&[]), ["+sealed", "-sealed"]);
    }

    #[test]
    fn a_warning_does_not_end_while_nobody_can_see_it() {
        let mut senders = Senders::default();
        assert_eq!(senders.see(&["key"]), ["+key"]);
        senders.is_blind = true;
        assert_eq!(senders.see(&["locked out"]), ["+locked out"]);
    }
}
