//! Registered data keys. The cluster keeps them for their owners, wrapped by a version of a key, and re-wraps them when
//! this version is replaced.

use super::data_key_life::{DataKeyFields, DataKeyLife, unique_labels};
use crate::codec::{self, Later};
use crate::context::{EncryptionContext, Labels};
use crate::ids::{DataKeyId, KeyId, RequestId, Revision, TimeMs, VersionNumber};
use crate::level::{Feature, Level};
use crate::limits::{
    DATA_KEY_BYTES, DATA_KEY_WRAPPED_BYTES_INCLUDED, DATA_KEY_WRAPPED_BYTES_MAX, LIFE_BYTES,
    SHORT_DATA_KEY_WRAPPED_BYTES_MAX,
};
use crate::names::PrincipalName;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataKey {
    /// The key that wraps the data key. It never changes.
    pub key: KeyId,
    /// The version that wraps the data key now.
    pub version: VersionNumber,
    /// The data key as a message under that version (docs/internals/format/message.md), bound to the context.
    pub wrapped: Box<[u8]>,
    /// The data key stays bound to this context for ever.
    pub context: EncryptionContext,
    pub labels: Labels,
    pub created_at: TimeMs,
    /// The revision of its registration or last change. Re-wrapping does not change this revision, because the data key
    /// stays the same.
    pub revision: Revision,
    pub later: Later<DataKeyFields>,
}

impl DataKey {
    pub fn life(&self) -> Option<&DataKeyLife> {
        self.later.life.as_deref()
    }

    pub(crate) fn unique_labels(&self) -> impl Iterator<Item = &str> {
        unique_labels(&self.labels).filter(|_| self.life().is_some())
    }

    /// The memory that the data key takes, as counted for [`crate::limits::ENTRIES_BYTES_MAX`]. Re-wrapping does not
    /// change it.
    pub(crate) fn bytes(&self) -> usize {
        let texts = self.context.bytes().saturating_add(self.labels.bytes());
        let material = extra_bytes(&self.wrapped);
        let rows = self
            .unique_labels()
            .count()
            .saturating_add(self.life().into_iter().len());
        DATA_KEY_BYTES
            .saturating_add(rows.saturating_mul(LIFE_BYTES))
            .saturating_add(texts)
            .saturating_add(material)
    }
}

impl NewDataKey {
    /// The id of the data key that a request registers. The id depends only on the caller and the request, so a
    /// repeated request finds the data key of the first one.
    pub fn id_of_request(principal: &PrincipalName, request: RequestId) -> DataKeyId {
        DataKeyId(codec::digest(&("data-key", principal, request)))
    }

    /// The same for a caller's own material. The ids differ, because a repeated `GenerateDataKey` returns its data key in clear.
    pub fn id_of_own_material(principal: &PrincipalName, request: RequestId) -> DataKeyId {
        DataKeyId(codec::digest(&("own-data-key", principal, request)))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataKeyUse {
    Register(NewDataKey),
    /// The use opens a registered data key.
    Of {
        id: DataKeyId,
        /// The revision that the decision was based on.
        revision: Revision,
    },
}

impl DataKeyUse {
    pub fn id(&self) -> DataKeyId {
        match self {
            Self::Register(new) => new.id,
            Self::Of { id, .. } => *id,
        }
    }
}

/// A data key to be registered. Its key, version and context are in the record of the use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewDataKey {
    /// See [`Self::id_of_request`].
    pub id: DataKeyId,
    /// At most [`DATA_KEY_WRAPPED_BYTES_MAX`] bytes.
    pub wrapped: Box<[u8]>,
    pub labels: Labels,
    pub later: Later<DataKeyFields>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewrapped {
    pub id: DataKeyId,
    /// The version that wrapped the data key before. If another version wraps it now, the data key does not change.
    pub from: VersionNumber,
    /// Wrapped by the new version.
    pub wrapped: Box<[u8]>,
}

/// The memory that a long data key takes beyond [`DATA_KEY_BYTES`].
pub(crate) fn extra_bytes(wrapped: &[u8]) -> usize {
    wrapped
        .len()
        .saturating_sub(DATA_KEY_WRAPPED_BYTES_INCLUDED)
}

/// The first level that has data keys of this length.
pub(crate) fn level_of_data_key(wrapped: &[u8]) -> Level {
    if (SHORT_DATA_KEY_WRAPPED_BYTES_MAX + 1..=DATA_KEY_WRAPPED_BYTES_MAX).contains(&wrapped.len())
    {
        Feature::LongDataKeys.level()
    } else {
        Level::FIRST
    }
}

pub(crate) fn is_wrapped_data_key(wrapped: &[u8]) -> bool {
    (1..=DATA_KEY_WRAPPED_BYTES_MAX).contains(&wrapped.len())
}
