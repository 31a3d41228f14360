//! What a next version of the program could add: one change, and the field `note` of keys. With the feature `next-level`, the simulator
//! proves that nodes of both versions work together (docs/internals/simulation.md). No other program uses this feature.

use crate::descriptor::{About, Descriptor};
use crate::level::Level;
use crate::names::KeyName;
use crate::rules::Permission;
use conclave_record::AuditOperation;
use serde::{Deserialize, Serialize};

/// Writes a note on a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetNote {
    pub name: KeyName,
    pub note: String,
}

impl SetNote {
    pub(crate) fn describe(&self) -> Descriptor<'_> {
        let about = About::Key(&self.name, None);
        let it = Descriptor::new(AuditOperation::SetKeyNote, Permission::LabelKey, about);
        Descriptor {
            since: Level::NEWEST,
            ..it
        }
    }
}
