//! What a merge compares. None of it is material.

use crate::context::Labels;
use crate::ids::{DataKeyId, KeyId, TimeMs, VersionNumber};
use crate::lifecycle::{KeyState, Life};
use crate::names::KeyName;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyFacts {
    pub id: KeyId,
    pub name: KeyName,
    /// The states of each version, and of the whole key (`None`).
    pub lives: BTreeMap<Option<VersionNumber>, Life>,
    /// Only of the parts that have one.
    pub pasts: BTreeMap<Option<VersionNumber>, Past>,
    pub labels: Labels,
    pub aliases: BTreeSet<KeyName>,
    /// The rotation, the re-wrap policy and the properties, in words.
    pub settings: String,
}

/// What the state of a key, or of a version, no longer shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Past {
    /// How often its destruction was cancelled.
    pub cancellations: u16,
    /// How often custodians have taken its deactivation or its compromise back.
    pub recoveries: u16,
    /// Whether its scheduled destruction was only allowed because that site knew of no use and no data key.
    pub is_unforced: bool,
    /// Its state just before it was destroyed. The other site can still cancel the destruction, and must then keep to this.
    pub last_life: Option<Life>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataKeyFacts {
    pub id: DataKeyId,
    pub key: KeyId,
    pub version: VersionNumber,
    /// Whether the site has destroyed this version.
    pub is_destroyed: bool,
    pub created_at: TimeMs,
    /// `None` for a data key without a life.
    pub state: Option<KeyState>,
    pub deactivate_at: Option<TimeMs>,
    pub changed_at: Option<TimeMs>,
    /// A digest.
    pub labels: [u8; 16],
    /// How often the custodians have taken its deletion back.
    pub recoveries: u32,
}

impl KeyFacts {
    pub(crate) fn state(&self, part: Option<VersionNumber>) -> Option<KeyState> {
        self.lives.get(&part).map(|it| it.state)
    }

    pub(crate) fn past(&self, part: Option<VersionNumber>) -> Past {
        self.pasts.get(&part).copied().unwrap_or_default()
    }

    /// How a line of the difference begins.
    pub(crate) fn subject(&self, part: Option<VersionNumber>) -> String {
        match part {
            None => self.name.to_string(),
            Some(number) => format!("{} version {number}", self.name),
        }
    }
}
