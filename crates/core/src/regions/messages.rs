//! What a region and its home say to each other (docs/internals/format/link.md). The region always asks.

use super::credential_keys::{CredentialKeys, CredentialKeysId};
use super::cursor::Cursor;
use super::encoded::encoded;
use super::inheritance::Inheritance;
use super::lease::Grant;
use super::offer::{Contact, Offer, are_addresses, is_trust_bounded};
use super::pair::Handover;
use crate::codec::{self, Later};
use crate::custody::HsmCard;
use crate::ids::{ClusterId, DataKeyId, Fingerprint, KeyId, Revision, TimeMs, VersionNumber};
use crate::keys::{DataKey, KeyCopy};
use crate::level::{Feature, Level};
use crate::limits::{CHECKPOINT_BYTES_MAX, SHARES_MAX, USES_REPORTED_MAX};
use crate::names::KeyringName;
use crate::rules::Rule;
use conclave_types::Trust;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Keys and data keys that a region has from an earlier link, on their way to home.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandBack {
    pub link: Fingerprint,
    pub keyring: KeyringName,
    /// Only keys and data keys.
    pub items: Vec<Update>,
    /// Has the key that wraps the material. If it is empty, each version has a digest in place of its material, and home only compares.
    pub encapsulated: Vec<u8>,
    /// For a region that wants to leave, and whose link home may not know. If one proof is right, home compares.
    pub proofs: Vec<PossessionProof>,
    pub later: Later<()>,
}

/// Shows that a region has the material of a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PossessionProof {
    pub key: KeyId,
    pub version: VersionNumber,
    pub digest: [u8; 32],
}

/// How far a region's copy of a keyring is. All revisions are home's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The entry that shared the keyring.
    pub share: Revision,
    pub rules: Revision,
    pub cursor: Cursor,
    /// The copy has all changes up to here. 0 until the first copy is complete.
    pub whole: Revision,
}

/// Asks for leases, and says what the region has committed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub link: Fingerprint,
    pub level: Level,
    /// The revision of the last [`Update::Shares`].
    pub listed: Revision,
    /// The revision of the last [`Update::Above`].
    pub above: Revision,
    /// The digest of the last [`Contact`].
    pub contact: [u8; 16],
    pub has_service_key: bool,
    pub keyrings: BTreeMap<KeyringName, Position>,
    /// Shared keyrings whose names the region has already.
    pub refused: BTreeSet<KeyringName>,
    /// Whether all nodes have erased all material that the region has lost.
    pub is_erased: bool,
    /// One node fetches the changes. The others ask only for leases.
    pub wants_changes: bool,
    /// 0 while it is unknown.
    pub round_trip_ms: u64,
    /// The signed root of the region's audit log.
    pub checkpoint: String,
    /// When versions were last used.
    pub used: Vec<(KeyId, VersionNumber, TimeMs)>,
    pub later: Later<RequestFields>,
}

/// The fields that a request has since the fourth level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestFields {
    /// Of the last [`Update::CredentialKeys`].
    pub credential_keys: CredentialKeysId,
    /// See [`super::Regions::origin_of_keys`].
    pub origin_of_keys: [u8; 16],
    /// Of the last [`Moved`].
    pub epoch: u64,
    /// The digest of the last [`OtherSite`], or zero.
    pub other: [u8; 16],
    /// From a standby: the id and the epoch of its pair.
    pub pair: Option<(Fingerprint, u64)>,
    pub later: Later<()>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    pub grants: Grants,
    /// Whether the region lacks something.
    pub has_news: bool,
    /// Complete sets of rules, on `*` (`None`) and on keyrings. The region commits the difference before the updates.
    pub rules: Vec<(Option<KeyringName>, BTreeSet<Rule>)>,
    /// All issuers with their keys, if the rules on `*` are there.
    pub key_sets: BTreeMap<String, String>,
    pub updates: Vec<Update>,
    /// Has the key that wraps the secrets in the updates.
    pub encapsulated: Vec<u8>,
    /// How long home has waited for a change.
    pub held_ms: u64,
    pub later: Later<()>,
}

/// Each with the entry that shared the keyring.
pub type Grants = BTreeMap<KeyringName, (Revision, Grant)>;

/// The clusters that have been home of a keyring, each with its revision up to which the keyring has its changes.
pub(crate) type EarlierHomes = BTreeMap<ClusterId, Revision>;

/// One change of a region's copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Update {
    Contact(Contact),
    /// Verifies home's credentials. Wrapped.
    ServiceKey(Vec<u8>),
    Shares {
        revision: Revision,
        keyrings: BTreeMap<KeyringName, Revision>,
        quota_percent: u8,
    },
    Rules {
        add: BTreeSet<Rule>,
        remove: BTreeSet<Rule>,
    },
    KeySet {
        issuer: String,
        keys: Option<String>,
    },
    /// The rules on `*` and the keys of issuers are complete up to this revision. Home has removed `unbound` issuers and bindings.
    Above {
        revision: Revision,
        unbound: u64,
    },
    /// The region has missed the removal of an issuer or a binding, and does not know which.
    EndLogins,
    Key(Box<KeyCopy>),
    /// `None` if the data key is deleted.
    DataKey(DataKeyId, Option<Box<DataKey>>),
    Position(KeyringName, Position),
    /// Takes the place of [`Self::ServiceKey`].
    CredentialKeys(Box<CredentialKeys>),
    OtherSite(Option<Box<OtherSite>>),
    /// Home has formed the pair that has this id.
    Paired(Fingerprint),
    /// For the standby.
    StepUp(Box<Handover>),
    Moved(Moved),
    /// For the standby, before [`Self::StepUp`].
    Inherit(Inheritance),
    /// After [`Self::Shares`], for those that have had another home.
    EarlierHomes(BTreeMap<KeyringName, EarlierHomes>),
    /// Each with its count of recoveries. A first copy does not show deletions, and [`Self::DataKey`] does not show this count.
    DeletedDataKeys(BTreeMap<DataKeyId, u32>),
}

/// A cluster whose callers count as home's: the other site of home's pair, or the home from which it has taken over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherSite {
    pub cluster: ClusterId,
    /// Empty if it cannot become home.
    pub web: Vec<String>,
    pub trust: Trust,
}

/// The link has a new home.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moved {
    pub home: ClusterId,
    pub epoch: u64,
    /// The new id of each share. `None` if the region may lack something, and must copy its keyrings again.
    pub shares: Option<BTreeMap<KeyringName, Revision>>,
}

encoded!(Offer, Request, Reply, HandBack);

impl Position {
    /// Of an outdated copy, until home has listed its shares.
    pub(crate) const UNLISTED: Self = Self {
        share: Revision(u64::MAX),
        rules: Revision(0),
        cursor: Cursor::Start,
        whole: Revision(0),
    };

    /// Whether the first copy is complete.
    pub fn is_complete(&self) -> bool {
        self.whole > Revision(0)
    }

    /// This position, before the changes that have come since the copy was last whole.
    pub(crate) fn rewound(&self) -> Self {
        let cursor = if self.is_complete() {
            Cursor::Following(self.whole, None)
        } else {
            Cursor::Start
        };
        Self { cursor, ..*self }
    }

    /// A copy that has everything of the entry that made the share.
    pub(crate) fn at(share: Revision) -> Self {
        Self {
            share,
            rules: Revision(0),
            cursor: Cursor::Following(share, None),
            whole: share,
        }
    }
}

impl OtherSite {
    pub(crate) fn is_bounded(&self) -> bool {
        are_addresses(&self.web) && is_trust_bounded(&self.trust)
    }
}

impl HandBack {
    /// Names the key of home for which a region wraps material.
    pub fn fingerprint_of(receiving_key: &[u8]) -> Fingerprint {
        Fingerprint(codec::digest(&receiving_key))
    }

    /// What the region signs. No [`Request`] begins like this, because no link has this fingerprint.
    pub fn signed_form(encoded: &[u8]) -> Vec<u8> {
        [b"conclave/1/link-hand-back".as_slice(), encoded].concat()
    }
}

impl Request {
    /// What the region signs to say which authorities people have named in it.
    pub fn authorities_form(digests: &[u8]) -> Vec<u8> {
        [b"conclave/1/link-authorities".as_slice(), digests].concat()
    }

    pub fn is_bounded(&self) -> bool {
        self.keyrings.len().saturating_add(self.refused.len()) <= SHARES_MAX
            && self.checkpoint.len() <= CHECKPOINT_BYTES_MAX
            && self.used.len() <= USES_REPORTED_MAX
    }
}

impl Update {
    /// Whether only the next [`Self::Position`] depends on this update.
    pub fn is_item(&self) -> bool {
        matches!(self, Self::Key(_) | Self::DataKey(..))
    }

    /// Whether this update belongs to a list of shares, which home does not send again.
    pub(crate) fn is_of_list(&self) -> bool {
        matches!(
            self,
            Self::Shares { .. } | Self::EarlierHomes(_) | Self::DeletedDataKeys(_)
        )
    }

    pub(super) fn since(&self) -> Level {
        match self {
            Self::CredentialKeys(_) => Feature::ServiceKeyRotation.level(),
            Self::Inherit(_) | Self::EarlierHomes(_) | Self::DeletedDataKeys(_) => {
                Feature::Merges.level()
            }
            Self::StepUp(handover) => {
                let levels = handover.hsm_cards.values().map(HsmCard::since);
                levels.fold(Feature::Pairs.level(), Level::max)
            }
            Self::OtherSite(_) | Self::Paired(_) | Self::Moved(_) => Feature::Pairs.level(),
            // Older nodes do not take such a rule.
            Self::Rules { add, .. }
                if add
                    .iter()
                    .any(|rule| rule.since() >= Feature::CreationQuotas.level()) =>
            {
                Feature::CreationQuotas.level()
            }
            Self::Contact(_)
            | Self::ServiceKey(_)
            | Self::Shares { .. }
            | Self::Rules { .. }
            | Self::KeySet { .. }
            | Self::Above { .. }
            | Self::EndLogins
            | Self::DataKey(_, None)
            | Self::Position(..) => Feature::Regions.level(),
            Self::DataKey(_, Some(it)) => Feature::Regions.level().max(it.later.since()),
            Self::Key(copy) => Feature::Regions.level().max(copy.since()),
        }
    }

    /// The key of an item.
    pub fn key(&self) -> Option<KeyId> {
        if let Self::Key(copy) = self {
            Some(copy.info.id)
        } else if let Self::DataKey(_, data_key) = self {
            data_key.as_ref().map(|it| it.key)
        } else {
            None
        }
    }

    pub fn encoded_bytes(&self) -> usize {
        codec::encoded_bytes(self)
    }
}
