//! The result of a siege, for people and for programs.

use super::good::Seen;
use crate::attacker::tally::Tally;
use crate::attacks::Attack;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// How many times longer than in peace the good client may wait.
const SLOWER_MAX: f64 = 5.0;
/// The part of the answers in peace that the good client must still get.
const RATE_MIN: f64 = 0.5;
const MEMORY_MIB_MAX: u64 = 512;

/// One attack, and what the good client saw of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Measured {
    pub attack: Attack,
    pub client: Seen,
    /// Measured in peace right after an attack that slowed the client. If this is slow, too, the machine may be busy
    /// with something else.
    pub peace_after: Option<Seen>,
    /// The most memory that a node had.
    pub memory_mib: u64,
    pub tally: Tally,
    /// What is wrong with the nodes after the attack.
    pub broken: Vec<String>,
}

impl Measured {
    /// What must not happen in any siege, however busy the machine is.
    pub fn violations(&self) -> Vec<String> {
        let failed = self.client.failed.iter();
        let failed = failed.map(|(text, n)| format!("{n} good calls failed: {text}"));
        let away = self.client.turned_away.iter();
        let away = away.map(|(text, n)| format!("{n} newcomers were turned away: {text}"));
        let let_in = self.tally.let_in.iter();
        let let_in = let_in.map(|(what, n)| format!("let in {n} times: {what}"));
        let memory = (self.memory_mib > MEMORY_MIB_MAX)
            .then(|| format!("a node took {} MiB of memory", self.memory_mib));
        let all = self.broken.iter().cloned().chain(failed).chain(away);
        let all = all.chain(let_in).chain(memory);
        let all = all.chain(self.tally.lacks(self.attack.goal()));
        all.map(|text| format!("{}: {text}", self.attack)).collect()
    }
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Seen {
            per_second,
            p50_ms,
            p99_ms,
            newcomers,
            ..
        } = &self.client;
        write!(
            f,
            "| {} | {} | {per_second:.0} | {p50_ms:.1} | {p99_ms:.1} | {newcomers} | {} |",
            self.attack,
            self.tally.attempts(),
            self.memory_mib
        )
    }
}

/// All measurements of a siege. The first one is the peace before the attacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    /// How long each attack lasted.
    pub seconds: u64,
    pub measured: Vec<Measured>,
}

impl Report {
    pub(super) fn new(length: Duration, peace: Measured) -> Self {
        Self {
            seconds: length.as_secs(),
            measured: vec![peace],
        }
    }

    pub(super) fn add(&mut self, measured: Measured) {
        self.measured.push(measured);
    }

    pub fn violations(&self) -> Vec<String> {
        self.measured
            .iter()
            .flat_map(Measured::violations)
            .collect()
    }

    /// Whether the good client is much slower than in the peace before all attacks.
    pub(super) fn is_slow(&self, client: &Seen) -> bool {
        let peace = &self.measured[0].client;
        client.per_second < peace.per_second * RATE_MIN || client.p99_ms > peace.p99_ms * SLOWER_MAX
    }

    /// Attacks that slowed the good client too much, while the machine was not busy with something else.
    pub fn slow(&self) -> Vec<String> {
        let is_slow = |it: &&Measured| {
            let is_busy = it.peace_after.as_ref().is_some_and(|it| self.is_slow(it));
            self.is_slow(&it.client) && !is_busy
        };
        let slow = self.measured.iter().filter(is_slow);
        let text = |it: &Measured| {
            let (rate, p99) = (it.client.per_second, it.client.p99_ms);
            let attack = it.attack;
            format!("{attack}: the good client got {rate:.0} answers a second, p99 {p99:.1} ms")
        };
        slow.map(text).collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "| attack | attempts in {} s | good answers a second | p50 ms | p99 ms | newcomers | memory MiB |",
            self.seconds
        )?;
        writeln!(f, "|---|---|---|---|---|---|---|")?;
        for measured in &self.measured {
            writeln!(f, "{measured}")?;
        }
        Ok(())
    }
}
