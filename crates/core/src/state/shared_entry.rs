//! Writes that share a log entry, and so a revision (docs/adr/0071).

use super::State;
use crate::change::Change;
use crate::command::Write;
use crate::descriptor::About;
use crate::entry::Entry;
use crate::level::Feature;
use crate::limits::WRITES_PER_COMMAND_MAX;
use crate::outcome::Outcome;
use crate::refusal::Refusal;
use crate::rules::Actor;

fn is_creation(write: &Write) -> bool {
    matches!(write.change, Change::CreateKey { .. })
}

impl State {
    /// A write that needs approval may not, because a proposal is named by its revision.
    pub fn may_share_entry(&self, write: &Write) -> bool {
        let since = write.change.shares_entries_since();
        since.is_some_and(|it| it <= self.level())
            && (is_creation(write)
                || write.actor == Actor::Node
                || self.requirements(&write.change).is_empty())
    }

    pub(super) fn write_each(&mut self, entry: Entry, writes: &[Write]) -> Outcome {
        if writes.len() > WRITES_PER_COMMAND_MAX || !self.has(Feature::SharedCreations) {
            return Outcome::BatchRefused;
        }
        let answer = |write: &Write| {
            let may_share = self.may_share_entry(write) && !self.is_second_change(entry, write);
            if may_share || self.is_repetition(entry, write) {
                self.write(entry, write)
            } else {
                Err(Refusal::Conflict)
            }
        };
        let answers = writes.iter().map(answer).collect();
        let stays_here = |write: &Write| {
            matches!(&write.change, Change::CreateKey { spec, .. }
                if !self.shared.in_regions.contains(&spec.name.keyring()))
        };
        let is_home = self.has(Feature::SharedKeyChanges) && !self.regions.links().is_empty();
        if is_home && !writes.iter().all(stays_here) {
            Outcome::EachWrittenAtHome(answers)
        } else {
            Outcome::EachWritten(answers)
        }
    }

    /// The answer to the first change of a key has this revision, so it must show the key as the entry leaves it.
    fn is_second_change(&self, entry: Entry, write: &Write) -> bool {
        let About::Key(name, _) = write.change.describe().about else {
            return false;
        };
        let key = self.keys.get(name).filter(|_| !is_creation(write));
        key.is_some_and(|it| it.info.revision == entry.revision)
    }

    /// A conflict says that nothing was done, so a request that was carried out must get its earlier answer.
    fn is_repetition(&self, entry: Entry, write: &Write) -> bool {
        let Actor::Principal(principal, _) = &write.actor else {
            return false;
        };
        self.has(Feature::SharedKeyChanges)
            && (self.requests.find(principal, write.request, entry.time)).is_some()
    }
}
