//! What all attacks work with: the attacker's time, its share of the CPU, its connections, and the count of outcomes.

mod budget;
pub(crate) mod connections;
pub(crate) mod flood;
pub(crate) mod tally;

pub(crate) use budget::Budget;

use crate::world::Target;
use anyhow::Result;
use std::time::Duration;
use tally::{Goal, Tally};
use tokio::time::Instant;

/// How much longer an attacker may go on to reach its goal. Beside a compiler, `heavy-contexts` needs about two minutes.
const OVERTIME_MAX: Duration = Duration::from_secs(600);

/// An attack with a time limit and a share of the CPU.
pub(crate) struct Attacker<'a> {
    pub(crate) target: &'a Target,
    pub(crate) budget: Budget,
    goal: Goal,
    end: Instant,
    tally: Tally,
}

impl<'a> Attacker<'a> {
    pub(crate) fn begin(target: &'a Target, goal: Goal, length: Duration) -> Result<Self> {
        let budget = Budget::begin()?;
        Ok(Self {
            target,
            budget,
            goal,
            end: budget.begun() + length,
            tally: Tally::default(),
        })
    }

    pub(crate) fn into_tally(self) -> Tally {
        self.tally
    }

    /// Waits until the attacker may use the CPU again. `false` when its time is over.
    pub(crate) async fn goes_on(&self) -> Result<bool> {
        let end = match self.tally.lacks(self.goal) {
            None => self.end,
            Some(_) => self.end + OVERTIME_MAX,
        };
        self.budget.rest(end).await?;
        Ok(Instant::now() < end)
    }

    pub(crate) fn count(&self) -> usize {
        usize::try_from(self.tally.attempts()).unwrap_or(usize::MAX)
    }

    pub(crate) fn times(&self, outcome: &str) -> u64 {
        self.tally.outcomes.get(outcome).copied().unwrap_or(0)
    }

    pub(crate) fn note(&mut self, outcome: impl Into<String>) {
        *self.tally.outcomes.entry(outcome.into()).or_default() += 1;
    }

    pub(crate) fn was_let_in(&mut self, doing: &str) {
        *self.tally.let_in.entry(doing.to_owned()).or_default() += 1;
    }

    /// Counts all attempts with this outcome as let in.
    pub(crate) fn forbid(&mut self, outcome: &str, doing: &str) {
        if let Some(times) = self.tally.outcomes.remove(outcome) {
            self.tally.let_in.insert(doing.to_owned(), times);
        }
    }
}
