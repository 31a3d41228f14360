//! What a merge finds, and what custodians see of it.

use super::split::Erasure;
use crate::codec;
use crate::ids::{DataKeyId, KeyId, TimeMs, VersionNumber};
use crate::lifecycle::{KeyState, Life};
use crate::limits::{DIFFERENCE_BYTES_MAX, DIFFERENCE_LINE_BYTES_MAX};
use crate::names::KeyName;
use crate::refusal::Refusal;
use crate::rules::Rule;
use conclave_types::sha256;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// One thing in which the sites differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Begins with its subject and a colon.
    pub line: String,
    /// The key whose history gets the line.
    pub(crate) key: Option<KeyId>,
    pub(crate) effect: Effect,
    /// Of the key and the line before it was cut.
    pub(crate) digest: [u8; 16],
}

/// What home does about a difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Home keeps what it has.
    Listed,
    /// Like [`Self::Listed`], but material, a revocation or a guard is lost.
    Lost,
    /// The returning site hands material back afterwards.
    Returns,
    Life(Option<VersionNumber>, Life),
    /// Like [`Self::Life`], for what the site has destroyed. With an erasure, the material goes when the site has returned.
    Destroyed(Option<VersionNumber>, Life, Option<Erasure>),
    /// Takes a deactivation back, and leaves the part disabled.
    Recovery(Option<VersionNumber>),
    /// `None` removes the label.
    Label(String, Option<String>),
    Alias(KeyName),
    /// Says whether home has the rule afterwards.
    Rule(Box<Rule>, bool),
    DataKey(DataKeyId, DataKeyStep),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DataKeyStep {
    Activate,
    Deactivate(TimeMs),
    MarkCompromised,
    /// After this many recoveries.
    Delete(u32),
}

/// The difference as custodians see it. Erasures come first, and then all else that is final. Material that only returns comes last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The first lines, up to [`DIFFERENCE_BYTES_MAX`].
    lines: BTreeMap<(u8, String), Option<Erasure>>,
    pub count: u64,
}

impl Difference {
    /// Cuts a long line, and escapes what a terminal would obey.
    pub(crate) fn new(subject: &str, words: &str, key: Option<KeyId>, effect: Effect) -> Self {
        let mut line = String::new();
        for it in subject.chars().chain(": ".chars()).chain(words.chars()) {
            if line.len() >= DIFFERENCE_LINE_BYTES_MAX {
                line.push('…');
                break;
            } else if it.is_control() {
                line.extend(it.escape_default());
            } else {
                line.push(it);
            }
        }
        Self {
            line,
            key,
            effect,
            digest: codec::digest(&(key, subject, words)),
        }
    }

    pub(crate) fn of_rule(rule: &Rule, words: &str, effect: Effect) -> Self {
        Self::new(&format!("rule `{rule}`"), words, None, effect)
    }

    pub(crate) fn of_refused_rule(rule: &Rule, is_added: bool, refusal: &Refusal) -> Self {
        let change = if is_added { "get" } else { "remove" };
        let words = format!("home cannot {change} it, so repeat this change by hand: {refusal}");
        Self::of_rule(rule, &words, Effect::Lost)
    }

    /// This change, for a home that does not make it. `None` for a compromise, which comes back with the material, or for no change.
    pub(crate) fn left_out(self) -> Option<Self> {
        let is_change = match self.effect {
            Effect::Listed | Effect::Lost | Effect::Returns => false,
            Effect::Life(_, life) => life != Life::COMPROMISED,
            Effect::DataKey(_, step) => step != DataKeyStep::MarkCompromised,
            Effect::Destroyed(..)
            | Effect::Recovery(_)
            | Effect::Label(..)
            | Effect::Alias(_)
            | Effect::Rule(..) => true,
        };
        let line = format!(
            "{}. But home cannot do this, because its restore has gone back on purpose",
            self.line
        );
        is_change.then(|| Self {
            digest: codec::digest(&(self.digest, &line)),
            line,
            effect: Effect::Lost,
            key: self.key,
        })
    }
}

impl Effect {
    /// Whether an administrator of home can take the change back. The next site that brings it must not make it again.
    pub(crate) fn is_made_once(&self) -> bool {
        matches!(
            self,
            Self::Life(..) | Self::Recovery(_) | Self::Label(..) | Self::Alias(_) | Self::Rule(..)
        )
    }

    /// A merge never lets a version protect again, so each change of its state stops it.
    pub(crate) fn stops(&self, version: VersionNumber) -> bool {
        matches!(self, Self::Life(part, _) | Self::Destroyed(part, ..) if *part == Some(version))
    }
}

impl Summary {
    pub fn add(&mut self, differences: Vec<Difference>) {
        let ends = |life: Life| {
            matches!(
                life.state,
                KeyState::Deactivated | KeyState::DestroyScheduled
            )
        };
        for Difference { line, effect, .. } in differences {
            let (rank, erasure) = match effect {
                Effect::Destroyed(.., erasure) => (0, erasure),
                Effect::Life(_, life) if ends(life) => (1, None),
                Effect::Lost | Effect::DataKey(_, DataKeyStep::Delete(_)) => (1, None),
                Effect::Life(..)
                | Effect::Recovery(_)
                | Effect::Label(..)
                | Effect::Alias(_)
                | Effect::Rule(..)
                | Effect::DataKey(..) => (2, None),
                Effect::Listed => (3, None),
                Effect::Returns => (4, None),
            };
            self.lines.insert((rank, line), erasure);
            self.count = self.count.saturating_add(1);
        }
        let mut bytes = 0_usize;
        self.lines.retain(|(_, line), _| {
            bytes = bytes.saturating_add(line.len());
            bytes <= DIFFERENCE_BYTES_MAX
        });
    }

    pub fn lines(&self) -> Vec<String> {
        self.lines.keys().map(|(_, line)| line.clone()).collect()
    }

    /// Only what the custodians see is erased.
    pub(crate) fn erasures(&self) -> BTreeSet<Erasure> {
        self.lines.values().flatten().copied().collect()
    }

    /// The part of the custodians' decision that names the difference. Their program checks it against the lines that it has shown.
    pub fn words(lines: &[String], count: u64) -> String {
        let digest = hex::encode(sha256(lines.join("\n").as_bytes()));
        format!(", merge {count} differences whose list has SHA-256 {digest}")
    }

    pub(crate) fn is_bounded(&self) -> bool {
        let lines = || self.lines.keys().map(|(_, line)| line);
        let bytes = lines().map(String::len).fold(0, usize::saturating_add);
        bytes <= DIFFERENCE_BYTES_MAX
            && lines().all(|it| !it.is_empty() && !it.contains(char::is_control))
    }
}
