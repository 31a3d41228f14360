//! Who has got the material of a key.

use super::{Places, exports_row};
use crate::codec::Later;
use crate::ids::{KeyId, TimeMs, VersionNumber};
use crate::level::Level;
use crate::limits::EXPORT_RECIPIENTS_MAX;
use crate::names::{KeyName, PrincipalName};
use crate::rows::Table;
use crate::shared::Shared;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Recipient {
    /// By the name of its target.
    Cloud(KeyName),
    Principal(PrincipalName),
    /// Stands for all beyond [`EXPORT_RECIPIENTS_MAX`].
    Others,
}

/// All exports of one key to one recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exported {
    pub lowest: VersionNumber,
    pub highest: VersionNumber,
    pub last_at: TimeMs,
    pub later: Later<()>,
}

impl Places {
    pub fn exports_of(&self, key: KeyId) -> impl Iterator<Item = (&Recipient, &Exported)> {
        self.exports.get(&key).into_iter().flatten()
    }
}

impl Shared {
    pub(crate) fn note_export(
        &mut self,
        (key, version): (KeyId, VersionNumber),
        mut to: Recipient,
        now: TimeMs,
    ) {
        if self.level < Level::FOURTH {
            return;
        }
        let all = self.places.exports.entry(key).or_default();
        if all.len() >= EXPORT_RECIPIENTS_MAX && !all.contains_key(&to) {
            to = Recipient::Others;
        }
        let known = all.entry(to).or_insert(Exported {
            lowest: version,
            highest: version,
            last_at: now,
            later: Later::default(),
        });
        (known.lowest, known.highest) = (known.lowest.min(version), known.highest.max(version));
        known.last_at = now;
        self.rows
            .save(Table::Meta, exports_row(key), &(&*all, Later(())));
    }
}
