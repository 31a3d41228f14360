//! [`Ending`]: something that has stopped, and that the custodians can still bring back.

use crate::codec::Later;
use crate::ids::{AuditSequence, DataKeyId, KeyId, TimeMs, VersionNumber};
use crate::keys::{DataKey, is_person_key};
use crate::lifecycle::KeyState;
use crate::limits::ENDING_BYTES;
use crate::names::{KeyName, PrincipalName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Endings of one thing happen in the reverse of this order. So a recovery in this order undoes the newest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EndingKind {
    Destruction,
    Compromise,
    Deactivation,
    Disabling,
    /// A change of the re-wrap policy, which may deactivate versions later.
    Policy,
    DataKeyDeletion,
    DataKeyCompromise,
    DataKeyDeactivation,
    Forgetting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EndingId {
    /// The id of the key or of the data key. For a forgetting, the number of its record.
    pub subject: [u8; 16],
    /// 0 for a key as a whole, and for all that is no key.
    pub version: u32,
    pub kind: EndingKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ending {
    pub id: EndingId,
    /// The key, or the key of the data key, with the name that it had then. `None` for a forgetting.
    pub key: Option<(KeyId, KeyName)>,
    /// `None` for a re-wrap policy, for a destruction from before the protection, and for what a merge has brought.
    pub by: Option<PrincipalName>,
    pub record: AuditSequence,
    pub at: TimeMs,
    pub final_at: TimeMs,
    pub(crate) kept: Kept,
    pub later: Later<()>,
}

/// What a recovery needs, or what is still to be done when the ending is final.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kept {
    Nothing,
    /// The state before the ending.
    State(KeyState),
    /// The same, if the key's re-wrap policy has deactivated the version.
    StateBeforePolicy(KeyState),
    DataKey(Box<DataKey>),
    Records(Vec<AuditSequence>),
}

impl EndingKind {
    /// Whether data is lost when the ending is final. Administrators can undo the others, or they leave all data readable.
    pub fn is_told(self) -> bool {
        match self {
            Self::Destruction
            | Self::Compromise
            | Self::Deactivation
            | Self::DataKeyDeletion
            | Self::Forgetting => true,
            Self::Disabling
            | Self::Policy
            | Self::DataKeyCompromise
            | Self::DataKeyDeactivation => false,
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Destruction => "destruction",
            Self::Compromise => "compromise",
            Self::Deactivation => "deactivation",
            Self::Disabling => "disabling",
            Self::Policy => "rewrap-policy",
            Self::DataKeyDeletion => "data-key-deletion",
            Self::DataKeyCompromise => "data-key-compromise",
            Self::DataKeyDeactivation => "data-key-deactivation",
            Self::Forgetting => "forgetting",
        }
    }

    /// The state in which the ending leaves a key, a version or a data key.
    pub(crate) fn state(self) -> Option<KeyState> {
        Some(match self {
            Self::Destruction => KeyState::DestroyScheduled,
            Self::Compromise | Self::DataKeyCompromise => KeyState::Compromised,
            Self::Deactivation | Self::DataKeyDeactivation => KeyState::Deactivated,
            Self::Disabling => KeyState::Disabled,
            Self::DataKeyDeletion => KeyState::Destroyed,
            Self::Policy | Self::Forgetting => return None,
        })
    }

    pub(crate) const OF_KEYS: [Self; 4] = [
        Self::Destruction,
        Self::Compromise,
        Self::Deactivation,
        Self::Disabling,
    ];

    pub(crate) const OF_DATA_KEYS: [Self; 3] = [
        Self::DataKeyDeletion,
        Self::DataKeyCompromise,
        Self::DataKeyDeactivation,
    ];
}

impl EndingId {
    pub(crate) fn of_key(id: KeyId, version: Option<VersionNumber>, kind: EndingKind) -> Self {
        Self {
            subject: id.0,
            version: version.map_or(0, |number| number.0),
            kind,
        }
    }

    pub(crate) fn of_data_key(id: DataKeyId, kind: EndingKind) -> Self {
        Self {
            subject: id.0,
            version: 0,
            kind,
        }
    }

    pub(crate) fn of_forgetting(record: AuditSequence) -> Self {
        Self {
            subject: u128::from(record.0).to_be_bytes(),
            version: 0,
            kind: EndingKind::Forgetting,
        }
    }

    pub fn version(self) -> Option<VersionNumber> {
        (self.version > 0).then_some(VersionNumber(self.version))
    }

    pub fn data_key(self) -> Option<DataKeyId> {
        let is_data_key = EndingKind::OF_DATA_KEYS.contains(&self.kind);
        is_data_key.then_some(DataKeyId(self.subject))
    }
}

impl Ending {
    /// Whether this is the routine destruction of a person's key.
    pub fn is_erasure(&self) -> bool {
        (self.id.kind, self.id.version) == (EndingKind::Destruction, 0)
            && (self.key.as_ref()).is_some_and(|(_, name)| is_person_key(name))
    }

    /// The audit records whose personal data a forgetting removes.
    pub fn records(&self) -> &[AuditSequence] {
        if let Kept::Records(records) = &self.kept {
            records
        } else {
            &[]
        }
    }

    /// The memory that the ending takes of its keyring's share.
    pub(super) fn bytes(&self) -> usize {
        if let Kept::DataKey(data_key) = &self.kept {
            ENDING_BYTES.saturating_add(data_key.bytes())
        } else {
            ENDING_BYTES
        }
    }
}

/// If several keys of these endings have had one name, it belongs to the last of them. Returns the others.
pub fn earlier_holders<'a>(endings: impl Iterator<Item = &'a Ending>) -> BTreeSet<KeyId> {
    let mut holders = BTreeMap::<&KeyName, BTreeSet<_>>::new();
    for ending in
        endings.filter(|ending| (ending.id.kind, ending.id.version) == (EndingKind::Destruction, 0))
    {
        if let Some((id, name)) = &ending.key {
            holders
                .entry(name)
                .or_default()
                .insert((ending.record, *id));
        }
    }
    let earlier = holders.values().flat_map(|keys| keys.iter().rev().skip(1));
    earlier.map(|(_, id)| *id).collect()
}
