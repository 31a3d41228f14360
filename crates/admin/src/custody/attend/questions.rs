//! [`Questions`]: asks a custodian each thing once.

use crate::dialog::{Dialog, Topic};
use crate::error::Error;
use std::collections::BTreeMap;

pub(super) struct Questions<'a> {
    /// See [`super::AttendOptions::approved`].
    approved: &'a [String],
    /// By the fingerprint of what was asked.
    answers: BTreeMap<String, bool>,
    dialog: &'a dyn Dialog,
}

impl<'a> Questions<'a> {
    pub(super) fn new(approved: &'a [String], dialog: &'a dyn Dialog) -> Self {
        Self {
            approved,
            answers: BTreeMap::new(),
            dialog,
        }
    }

    /// Returns the answer. `None` until somebody has asked.
    pub(super) fn answer(&self, fingerprint: &str) -> Option<bool> {
        self.answers.get(fingerprint).copied()
    }

    pub(super) fn count(&self) -> usize {
        self.answers.len()
    }

    /// Shows the terms, and asks. Without a terminal, only `--approve` says yes.
    pub(super) async fn ask(
        &mut self,
        topic: Topic,
        fingerprint: &str,
        terms: &str,
        question: &str,
    ) -> Result<bool, Error> {
        if let Some(answer) = self.answer(fingerprint) {
            return Ok(answer);
        }
        let digits = |text: &str| text.replace(['-', ':', ' '], "").to_ascii_lowercase();
        let mut is_yes = self
            .approved
            .iter()
            .any(|approved| digits(approved) == digits(fingerprint));
        if is_yes || !self.dialog.can_ask() {
            self.dialog.note(&format!("\n{terms}\n"));
        } else {
            self.dialog.explain(&format!("\n{terms}\n"));
            is_yes = self.dialog.agrees(topic, question).await?;
        }
        self.answers.insert(fingerprint.to_owned(), is_yes);
        Ok(is_yes)
    }
}

pub(super) fn not_approved(what: &str, fingerprint: &str) -> Error {
    Error::Nodes {
        problem: format!("you have not approved {what} with the fingerprint {fingerprint}"),
        remedy: "if anything differs, call the security officer. Otherwise repeat the command at a terminal, or add --approve FINGERPRINT",
    }
}
