//! The rows in which a site keeps its base and its losses.

use crate::codec::{self, Later};
use crate::ids::{KeyId, Revision, VersionNumber};
use crate::rows::{Rows, Table};
use crate::rules::Rule;
use serde::{Deserialize, Serialize};

/// Begins the name of each row. They follow the rows of regions.
pub(crate) const BASE_ROW: &[u8] = b"+~";

/// A key as a whole, or one of its versions.
pub(super) type Part = (KeyId, Option<VersionNumber>);

#[derive(Serialize, Deserialize)]
pub(crate) enum BaseRow {
    Split,
    Key(KeyId),
    Rule(Rule),
    Recorded([u8; 16]),
    LostLife(Part),
    Losses,
    RestoredKey((KeyId, Revision)),
    RestoredRule((Rule, Revision)),
}

impl BaseRow {
    pub(super) fn name(&self) -> Vec<u8> {
        [BASE_ROW, &codec::encode(self)].concat()
    }

    pub(super) fn save(&self, rows: &mut Rows, value: impl Serialize) {
        rows.save_bytes(Table::Aliases, self.name(), encode(value));
    }
}

pub(super) fn encode(value: impl Serialize) -> Vec<u8> {
    codec::encode(&(value, Later(())))
}
