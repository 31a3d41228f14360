//! [`ObservedKey`]: one key in a cloud, as the bridge has seen it. These are the bridge's words, and the bridge may lie.

use super::wanted::Wanted;
use crate::codec::{self, Later};
use crate::ids::{TimeMs, VersionNumber};
use crate::limits::{
    CLOUD_ID_BYTES_MAX, CLOUD_KEY_BYTES, CLOUD_VERSION_BYTES, CLOUD_VERSIONS_MAX, TEXT_BYTES_MAX,
};
use serde::{Deserialize, Serialize};

/// In the order of `conclave.v1.RemoteState`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoteState {
    #[default]
    Unknown,
    Enabled,
    Disabled,
    Empty,
    Deleting,
    Gone,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Sighting")]
pub struct ObservedKey {
    /// An ARN, a URL or a resource name. Empty until the copy exists.
    pub id: String,
    pub name: String,
    pub state: RemoteState,
    /// In the words of the cloud.
    pub algorithm: String,
    /// The value of our tag.
    pub mark: String,
    /// The id of the version that protects new data. Empty if the cloud has no such version.
    pub current: String,
    pub versions: Vec<ObservedVersion>,
    pub expires: bool,
    /// The cloud makes new versions by itself.
    pub rotates: bool,
    pub created_at: Option<TimeMs>,
    pub used_at: Option<TimeMs>,
    /// When the bridge last read the versions.
    pub inspected_at: Option<TimeMs>,
    /// Why the bridge could not do its work on this key.
    pub problem: String,
    pub later: Later<()>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "VersionSighting")]
pub struct ObservedVersion {
    pub id: String,
    /// `None` if the material did not come from this key.
    pub number: Option<VersionNumber>,
    pub state: RemoteState,
    pub later: Later<()>,
}

impl RemoteState {
    pub const ALL: [Self; 6] = [
        Self::Unknown,
        Self::Enabled,
        Self::Disabled,
        Self::Empty,
        Self::Deleting,
        Self::Gone,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "in an unknown state",
            Self::Enabled => "enabled",
            Self::Disabled => "disabled",
            Self::Empty => "without material",
            Self::Deleting => "about to be deleted",
            Self::Gone => "gone",
        }
    }

    pub(crate) fn meets(self, wanted: Wanted) -> bool {
        match wanted {
            Wanted::Enabled => self == Self::Enabled,
            Wanted::Disabled => matches!(self, Self::Disabled | Self::Empty),
            Wanted::Deleted => matches!(self, Self::Deleting | Self::Gone),
        }
    }
}

impl ObservedKey {
    pub(crate) fn version(&self, number: VersionNumber) -> Option<&ObservedVersion> {
        self.versions.iter().rfind(|it| it.number == Some(number))
    }

    pub(crate) fn is_bounded(&self) -> bool {
        let mut ids = self.versions.iter().map(|it| &it.id).chain([
            &self.algorithm,
            &self.mark,
            &self.current,
        ]);
        [&self.id, &self.name, &self.problem]
            .iter()
            .all(|it| is_text(it, TEXT_BYTES_MAX))
            && ids.all(|it| is_text(it, CLOUD_ID_BYTES_MAX))
            && self.versions.len() <= CLOUD_VERSIONS_MAX
    }

    /// As counted for [`crate::limits::ENTRIES_BYTES_MAX`].
    pub(crate) fn bytes(&self) -> usize {
        let versions = self.versions.len().saturating_mul(CLOUD_VERSION_BYTES);
        [versions, codec::encoded_bytes(self), self.id.len()]
            .into_iter()
            .fold(CLOUD_KEY_BYTES, usize::saturating_add)
    }
}

/// These texts reach terminals and the audit log.
pub(super) fn is_text(text: &str, bytes_max: usize) -> bool {
    text.len() <= bytes_max && text.bytes().all(|it| it == b' ' || it.is_ascii_graphic())
}
