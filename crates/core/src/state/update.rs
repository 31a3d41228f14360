//! Carries out a [`KeyUpdate`]. Each of its changes is judged and recorded as if it had come alone, but all are checked before the first
//! is made.

use super::State;
use crate::audit::Note;
use crate::change::Change;
use crate::command::Write;
use crate::entry::Entry;
use crate::ids::TimeMs;
use crate::keys::{Goal, KeyUpdate, Move};
use crate::limits::GOALS_PER_UPDATE_MAX;
use crate::outcome::WriteResult;
use crate::refusal::{Malformation, Refusal};
use conclave_record::AuditOutcome;

impl State {
    /// The single changes that are left of an update, for a cluster whose level has no updates.
    pub fn changes_left(&self, update: &KeyUpdate, now: TimeMs) -> Result<Vec<Change>, Refusal> {
        let moves = self.check_update(update, now)?;
        let moves = moves
            .iter()
            .map(|it| update.change_of(it.version, it.goal, it.transition));
        Ok(moves.chain(update.settings()).collect())
    }

    pub(super) fn update_key(
        &mut self,
        entry: Entry,
        write: &Write,
        update: &KeyUpdate,
        whole: &Note,
    ) -> WriteResult {
        if update.goals.len() > GOALS_PER_UPDATE_MAX {
            return Err(Refusal::Malformed(Malformation::Transition));
        }
        let (name, moves) = (&update.name, self.check_update(update, entry.time)?);
        let id = self.keys.find(name)?.info.id;
        let note_of = |it: &Move| self.note(&update.change_of(it.version, it.goal, it.transition));
        let mut notes: Vec<_> = moves.iter().map(note_of).collect();
        if !moves.is_empty() {
            self.keys
                .make_moves(&mut self.shared, entry, name, &moves, &mut notes);
        }
        for change in update.settings() {
            let mut note = self.note(&change);
            let done = self.carry_out(entry, write, &change, &mut note);
            done.expect("the update was checked");
            notes.push(note);
        }
        if !notes.is_empty() {
            self.clouds
                .note_change_of(&mut self.shared, entry, name.as_str());
        }
        for note in notes {
            let note = Note {
                proposal: whole.proposal,
                ..note
            };
            self.record_write(entry, (write, 1), note, AuditOutcome::Allowed, "");
        }
        let key = self.keys.by_id(id).expect("an update removes no key");
        Ok(self.keys.view(key).into())
    }

    /// No change of an update depends on an earlier one, except the release of the name.
    pub(super) fn check_update(
        &self,
        update: &KeyUpdate,
        now: TimeMs,
    ) -> Result<Vec<Move>, Refusal> {
        let name = &update.name;
        self.keys.check_not_alias(name)?;
        let moves = self.keys.moves_of(update)?;
        for it in &moves {
            if let Goal::Destruction { unused_for_ms, .. } = it.goal {
                self.check_destruction(now, name, it.version, unused_for_ms)?;
            }
        }
        if let Some(rotation) = update.rotation {
            self.keys.check_rotation(name, rotation.0)?;
        }
        if update.has_labels() {
            self.keys.labels_after(
                &self.shared,
                name,
                &update.set_labels,
                &update.remove_labels,
            )?;
        }
        if !update.later.properties.is_empty() {
            let after = self
                .keys
                .properties_after(&self.shared, name, &update.later.properties)?;
            if after.bytes() > self.keys.find(name)?.info.fields().properties.bytes() {
                self.shared.capacity.check_memory(&name.keyring())?;
            }
        }
        if update.releases_name {
            let state = update
                .goals
                .get(&None)
                .and_then(|it| it.transition().target());
            self.check_release(name)?;
            self.keys.name_after_release(name, state)?;
        }
        Ok(moves)
    }
}
