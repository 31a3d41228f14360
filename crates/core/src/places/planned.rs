//! [`PlannedRepository`]: a repository that a backup schedule has looked after. The cluster judges it by the last look of a job, until
//! somebody gives it up (docs/adr/0087).

use super::is_plain;
use crate::codec::Later;
use crate::ids::{LogIndex, SetId, TimeMs};
use crate::limits::PLACE_NAME_BYTES_MAX;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// The last entry of the log that the state has applied.
    pub index: LogIndex,
    pub time: TimeMs,
    /// Only these shares unseal a cluster that is restored from the backup.
    pub set: SetId,
    pub later: Later<()>,
}

/// What a job has seen in its repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Look {
    /// The whole path or the URL, which is the same on all machines.
    pub location: String,
    /// Whether the repository is on a disk of the job's machine.
    pub is_local: bool,
    /// The cluster's time just before the job listed the repository.
    pub at: TimeMs,
    /// The backup that a restore would take. `None` if there is none, or if it does not verify.
    pub newest: Option<Backup>,
    /// The job keeps all that is needed to undo a mistake of this age.
    pub undo_ms: u64,
    pub later: Later<()>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedRepository {
    /// For people.
    pub name: String,
    /// The machine of the last look.
    pub machine: String,
    pub is_on_member: bool,
    /// Whether several machines have ever reached the repository.
    pub is_shared: bool,
    pub look: Look,
    pub later: Later<()>,
}

impl Look {
    pub(super) fn is_bounded(&self) -> bool {
        is_plain(&self.location, PLACE_NAME_BYTES_MAX)
    }
}

impl PlannedRepository {
    /// Takes a job's look, unless it was overtaken on its way. Recorded time may have been set back, so no date stays in the future.
    pub(super) fn note(&mut self, (name, machine): (&str, &str), mut look: Look, now: TimeMs) {
        if look.at < self.look.at && self.look.at <= now {
            return;
        }
        look.at = look.at.min(now);
        if let Some(newest) = &mut look.newest {
            let same = self.look.newest.filter(|known| known.index == newest.index);
            newest.time = same.unwrap_or(*newest).time.min(now);
        }
        (self.name, self.machine) = (name.to_owned(), machine.to_owned());
        self.look = look;
    }

    /// Returns the only machine that can reach the repository, if it is a folder on one disk.
    pub fn only_machine(&self) -> Option<&str> {
        (self.look.is_local && !self.is_shared).then_some(&self.machine)
    }
}
