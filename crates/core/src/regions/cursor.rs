//! How far a region has come through the items of a keyring.

use crate::ids::{DataKeyId, KeyId, Revision};
use crate::names::KeyName;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Item {
    Key(KeyId),
    DataKey(DataKeyId),
}

/// The last item that a region has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cursor {
    #[default]
    Start,
    /// The first copy goes through the keys by name, and through the data keys of each.
    Copying(KeyName, Option<DataKeyId>),
    /// Then the region follows the changes. `None` stands for all items of this revision.
    Following(Revision, Option<Item>),
}
