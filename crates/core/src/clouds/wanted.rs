//! The state that a copy in a cloud should have.

use crate::rules::Permission;
use serde::{Deserialize, Serialize};

/// The desired state of a copy, ordered by strictness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Wanted {
    Enabled,
    Disabled,
    Deleted,
}

impl Wanted {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Enabled => "enabled",
            Self::Disabled => "disabled",
            Self::Deleted => "deleted",
        }
    }

    pub(crate) fn act(self) -> Permission {
        match self {
            Self::Enabled => Permission::ExportKey,
            Self::Disabled => Permission::ChangeState,
            Self::Deleted => Permission::DestroyKey,
        }
    }
}
