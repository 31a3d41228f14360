//! [`Meter`] counts one principal's items under a `limit` rule. Seconds, hours and days are those of recorded time, in UTC.

use crate::codec::Later;
use crate::ids::TimeMs;
use crate::limits::{UNUSUAL_FACTOR, UNUSUAL_ITEMS_MIN};
use crate::rules::Quota;
use conclave_record::AuditOperation as Op;
use serde::{Deserialize, Serialize};
use std::ops::Range;

const SECOND_MS: u64 = 1_000;

pub(crate) const MINUTE_MS: u64 = 60_000;

const HOUR_MS: u64 = 3_600_000;

pub(crate) const DAY_MS: u64 = 86_400_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Meter {
    /// The time of the last item. The next three fields count the items of its second, hour and day.
    last: TimeMs,
    second: u64,
    hour: u64,
    pub(crate) day: u64,
    /// The items of the busiest earlier hour. This number loses a sixteenth on each day with items.
    busiest_hour: u64,
    /// The time of the first item. In its first 24 hours, a meter only learns what is usual.
    first: Option<TimeMs>,
    later: Later<()>,
}

/// The part of a [`Quota`] that one cluster has. It can be 0.
#[derive(Clone, Copy)]
pub(crate) struct Allowance {
    second: Option<u64>,
    day: Option<u64>,
    /// Other clusters have the rest.
    is_part: bool,
}

impl Allowance {
    pub(crate) fn of(quota: Quota, part: impl Fn(u64) -> u64) -> Self {
        let [second, day] = [quota.second, quota.day].map(|max| max.map(|it| part(it.get())));
        let is_part = [second, day] != [quota.second, quota.day].map(|max| max.map(u64::from));
        Self {
            second,
            day,
            is_part,
        }
    }

    /// The rate that a caller can keep up, rounded up.
    pub(crate) fn per_second(self) -> Option<u64> {
        let of_day = self.day.map(|items| items.div_ceil(86_400));
        self.second.into_iter().chain(of_day).min()
    }
}

/// The second or the day in which a quota has no room.
pub(crate) struct Full {
    pub(crate) during: Range<TimeMs>,
    pub(crate) advice: &'static str,
}

/// The second, minute, hour or day around `time`.
pub(crate) fn window(time: TimeMs, length_ms: u64) -> Range<TimeMs> {
    let start = time
        .0
        .saturating_sub(time.0.checked_rem(length_ms).unwrap_or(0));
    TimeMs(start)..TimeMs(start.saturating_add(length_ms))
}

impl Meter {
    /// The meter without the counts of windows that have ended.
    pub(crate) fn at(mut self, now: TimeMs) -> Self {
        let has_ended = |length_ms| !window(self.last, length_ms).contains(&now);
        if has_ended(SECOND_MS) {
            self.second = 0;
        }
        if has_ended(HOUR_MS) {
            (self.busiest_hour, self.hour) = (self.busiest_hour.max(self.hour), 0);
        }
        if has_ended(DAY_MS) {
            (self.busiest_hour, self.day) =
                (self.busiest_hour.saturating_sub(self.busiest_hour / 16), 0);
        }
        Self {
            last: now,
            first: Some(self.first.unwrap_or(now).min(now)),
            ..self
        }
    }

    pub(crate) fn check(self, quota: Allowance, items: u64) -> Result<(), Full> {
        let exceeds =
            |max: Option<u64>, used: u64| max.is_some_and(|max| used.saturating_add(items) > max);
        let is_too_large = exceeds(quota.second, 0) || exceeds(quota.day, 0);
        let (length_ms, advice) = if is_too_large && quota.is_part {
            (
                DAY_MS,
                "this cluster's part of it is too small for this call, so raise the limit or call another cluster",
            )
        } else if is_too_large {
            (DAY_MS, "send fewer items in one call")
        } else if exceeds(quota.day, self.day) && quota.is_part {
            (
                DAY_MS,
                "this cluster has used its part of it, and the count begins again at 00:00 UTC",
            )
        } else if exceeds(quota.day, self.day) {
            (DAY_MS, "the count begins again at 00:00 UTC")
        } else if exceeds(quota.second, self.second) {
            (SECOND_MS, "try again in a second")
        } else {
            return Ok(());
        };
        Err(Full {
            during: window(self.last, length_ms),
            advice,
        })
    }

    /// Returns the alerts that these items cause: the operation and the words for the audit log.
    pub(crate) fn count(
        &mut self,
        quota: Allowance,
        items: u64,
    ) -> impl Iterator<Item = (Op, String)> + use<> {
        let before = *self;
        for count in [&mut self.second, &mut self.hour, &mut self.day] {
            *count = count.saturating_add(items);
        }
        let reaches = |mark: u64, before: u64, after: u64| before < mark && mark <= after;
        let nearly = quota
            .day
            .filter(|max| reaches(max.saturating_sub(max / 5), before.day, self.day));
        let nearly = nearly.map(|max| {
            (
                Op::QuotaNearlyUsed,
                format!("{} of {max} items today", self.day),
            )
        });

        let has_learned = self
            .first
            .is_some_and(|first| self.last.0.saturating_sub(first.0) >= DAY_MS);
        let mark = self
            .busiest_hour
            .saturating_mul(UNUSUAL_FACTOR)
            .max(UNUSUAL_ITEMS_MIN);
        let unusual = (has_learned && reaches(mark, before.hour, self.hour)).then(|| {
            (
                Op::UnusualRate,
                format!(
                    "{} items in this hour (usually at most {})",
                    self.hour, self.busiest_hour
                ),
            )
        });
        nearly.into_iter().chain(unusual)
    }
}
