//! The fields that keys have gained since the first level. A new stored field of a key is declared here, and nowhere else in this
//! package.

use super::origin::{Loan, Origin};
use crate::codec::later_fields;
use crate::context::Pairs;
use crate::ids::{TimeMs, VersionNumber};
use crate::level::{Feature, Level};
use crate::lifecycle::KeyState;
use crate::merge::Past;
use crate::names::PrincipalName;

later_fields! {
    /// The later fields of [`super::KeyInfo`].
    pub struct KeyFields {
        WayBack {
            /// See [`crate::Life::earlier`].
            earlier: Option<KeyState>,
        }
        KeyFields {
            origin: Origin,
            /// `None` until a lent key gets its material for the first time.
            loan: Option<Box<Loan>>,
        }
        ThirdFields {
            /// While this version is the primary one, the rotation period counts from this time.
            period_start: Option<(VersionNumber, TimeMs)>,
            /// See [`super::KeyInfo::next_primary`].
            next_primary: Option<VersionNumber>,
            /// See [`super::KeyInfo::is_of_home`].
            is_of_home: bool,
        }
        FifthFields {
            properties: Pairs,
            /// Who has scheduled the destruction of the whole key. A copy takes this name to sites that lack the audit record.
            destruction_asked_by: Option<Box<PrincipalName>>,
            past: Past,
        }
        // The group of the open level is the last before the simulator's.
        #[cfg(feature = "next-level")]
        NextFields {
            note: String,
        }
    }
}

later_fields! {
    /// The fields that [`super::KeyVersion`] has gained after its [`super::WayBack`].
    pub struct VersionFields {
        VersionFields {
            /// Who has scheduled the destruction of this version alone.
            destruction_asked_by: Option<Box<PrincipalName>>,
            past: Past,
        }
    }
}

later_fields! {
    /// The later fields of [`super::KeySpec`]: those that the owner chooses for a new key.
    pub struct SpecFields {
        SpecFields {
            origin: Origin,
        }
        FifthSpecFields {
            properties: Pairs,
        }
    }
}

later_fields! {
    /// The later fields of [`super::KeyUpdate`].
    pub struct UpdateFields {
        UpdateFields {
            /// They are set after the labels. An empty value removes a property.
            properties: Pairs,
        }
    }
}

impl KeyFields {
    /// The level that a region must have for a copy with these values, beyond that of regions themselves.
    pub(crate) fn since(&self) -> Level {
        level_of_properties(&self.properties)
    }
}

impl SpecFields {
    /// The level that the cluster must have for these values.
    pub(super) fn since(&self) -> Level {
        let Self { origin, properties } = self;
        origin.since().max(level_of_properties(properties))
    }

    /// The fields with which the new key begins.
    pub(super) fn of_new_key(&self) -> KeyFields {
        let Self { origin, properties } = self.clone();
        KeyFields {
            origin,
            properties,
            ..KeyFields::default()
        }
    }
}

/// The level that the cluster must have for these properties.
pub(crate) fn level_of_properties(properties: &Pairs) -> Level {
    if properties.is_empty() {
        Level::FIRST
    } else {
        Feature::KeyProperties.level()
    }
}
