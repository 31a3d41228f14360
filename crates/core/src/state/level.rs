//! The level of the cluster (docs/adr/0024).

use super::State;
use super::writes::Answer;
use crate::level::Level;
use crate::outcome::{Refusal, Written};

impl State {
    pub fn level(&self) -> Level {
        self.level
    }

    /// Refuses a change or a use that needs a higher level. It must not get into the log, not even as the record of a refusal,
    /// because some nodes may not be able to read it.
    pub fn check_level(&self, needs: Level) -> Result<(), Refusal> {
        let level = self.level;
        if needs > level {
            return Err(Refusal::AboveLevel { needs, level });
        }
        Ok(())
    }

    pub(super) fn raise_level(&mut self, to: Level) -> Answer {
        let level = self.level;
        if to != level.next() {
            return Err(Refusal::NotNextLevel { asked: to, level });
        }
        self.level = to;
        self.save_level();
        Ok(Written::Done)
    }

    #[cfg(feature = "next-level")]
    pub(super) fn set_note(
        &mut self,
        place: super::Place,
        it: &crate::next_level::SetNote,
    ) -> Answer {
        let key = self.keys.get_mut(&it.name);
        let key = key.ok_or_else(|| Refusal::KeyNotFound(it.name.clone()))?;
        it.carry_out(key, place.revision);
        let info = key.info.clone();
        self.save_key(&info);
        self.key_answer(&it.name)
    }
}
