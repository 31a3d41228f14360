//! The result of a run, for people and for programs.

use super::settings::Kind;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The result of the trials of one kind.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    pub kind: Kind,
    pub seed: u64,
    pub trials: u64,
    /// Why no trial could run here.
    pub skipped: Option<String>,
    /// How often events happened, by their names.
    pub counts: BTreeMap<String, u64>,
    pub violations: Vec<String>,
    pub took_ms: u64,
}

impl Report {
    pub fn new(kind: Kind, seed: u64) -> Self {
        Self {
            kind,
            seed,
            trials: 0,
            skipped: None,
            counts: BTreeMap::new(),
            violations: Vec::new(),
            took_ms: 0,
        }
    }

    pub fn skipped(kind: Kind, seed: u64, why: impl fmt::Display) -> Self {
        let skipped = Some(why.to_string());
        Self {
            skipped,
            ..Self::new(kind, seed)
        }
    }

    pub fn count(&mut self, name: impl Into<String>) {
        self.count_many(name, 1);
    }

    pub fn count_many(&mut self, name: impl Into<String>, many: u64) {
        *self.counts.entry(name.into()).or_default() += many;
    }

    /// Records what is wrong after a trial, and prints it at once.
    pub fn blame(&mut self, trial: u64, broken: impl IntoIterator<Item = String>) {
        for text in broken {
            let text = format!("{} trial {trial} of seed {}: {text}", self.kind, self.seed);
            eprintln!("VIOLATION: {text}");
            self.violations.push(text);
        }
    }

    /// For what is wrong with the trials together.
    pub fn blame_all(&mut self, text: &str) {
        eprintln!("VIOLATION: {}: {text}", self.kind);
        self.violations.push(text.to_owned());
    }

    pub fn times(&self, name: &str) -> u64 {
        self.counts.get(name).copied().unwrap_or(0)
    }

    pub fn is_well(&self) -> bool {
        self.violations.is_empty()
    }

    pub fn took(&mut self, time: Duration) {
        self.took_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(why) = &self.skipped {
            return write!(f, "{}: SKIPPED: {why}", self.kind);
        }
        write!(
            f,
            "{}: {} trials in {} s, seed {}: {} violations",
            self.kind,
            self.trials,
            self.took_ms / 1_000,
            self.seed,
            self.violations.len()
        )?;
        for (name, count) in &self.counts {
            write!(f, "\n  {count:>8}  {name}")?;
        }
        Ok(())
    }
}
