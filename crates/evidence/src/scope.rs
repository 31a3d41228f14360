//! [`Scope`]: what an auditor has asked for.

use crate::words::{self, DAY_MS};
use prost_types::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scope {
    /// The first millisecond of the period.
    pub from_ms: u64,
    /// The first millisecond after the period.
    pub until_ms: u64,
    /// How many records to draw from each population.
    pub sample: u16,
    pub seed: u64,
}

/// Where a time lies, as seen from the period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Before,
    Inside,
    After,
}

impl Scope {
    /// Reads the beginning of a period: a day, or a moment in RFC 3339.
    pub fn parse_from(text: &str) -> Result<u64, &'static str> {
        let time = text
            .trim()
            .parse::<Timestamp>()
            .ok()
            .filter(|it| it.seconds >= 0);
        time.map(|it| words::ms(&it))
            .ok_or("write a day as in 2030-01-31, or a moment as in 2030-01-31T09:00:00Z")
    }

    /// Reads the end of a period. A day belongs to the period, and a moment does not.
    pub fn parse_to(text: &str) -> Result<u64, &'static str> {
        let rest_of_day = if text.contains(':') { 0 } else { DAY_MS };
        Ok(Self::parse_from(text)?.saturating_add(rest_of_day))
    }

    pub fn side(&self, time_ms: u64) -> Side {
        if time_ms < self.from_ms {
            Side::Before
        } else if time_ms < self.until_ms {
            Side::Inside
        } else {
            Side::After
        }
    }

    /// The period in words.
    pub fn period(&self) -> String {
        if self.from_ms.is_multiple_of(DAY_MS) && self.until_ms.is_multiple_of(DAY_MS) {
            return format!(
                "{} to {}",
                words::day(self.from_ms),
                words::day(self.until_ms.saturating_sub(1))
            );
        }
        format!(
            "{} to {} UTC",
            words::moment(self.from_ms),
            words::moment(self.until_ms)
        )
    }
}
