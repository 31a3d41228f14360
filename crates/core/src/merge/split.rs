//! The time after a takeover or a restore, in which other sites may have what this one lacks.

use super::losses::Loss;
use crate::codec::Later;
use crate::ids::{AuditSequence, ClusterId, KeyId, Revision, TimeMs, VersionNumber};
use crate::names::{KeyringName, RegionName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Split {
    pub basis: Basis,
    /// Each with the old home's revision that the base has. A copy up to this revision has nothing new.
    pub keyrings: BTreeMap<KeyringName, Revision>,
    /// The sites that have not returned yet. The id is zero if a restore knows only the name.
    pub awaited: BTreeMap<RegionName, ClusterId>,
    /// The sites that have followed this one since.
    pub(crate) returned: BTreeSet<ClusterId>,
    /// The entry that began the split.
    pub since: Revision,
    /// Zero if it is unknown.
    pub at: TimeMs,
    pub(crate) first_record: AuditSequence,
    /// What the custodians have agreed to erase when the other site of the pair has returned.
    pub(crate) erasures: BTreeSet<Erasure>,
    /// If this site was restored: it may have lost its own changes after this revision.
    pub(crate) restored_after: Option<Revision>,
    /// The last restore, unless that has begun the split. Other sites may have returned and followed this one in the lost time.
    pub(crate) restore: Option<Loss>,
    /// A restore with `--until` has left this site's later changes out. No copy may bring them back.
    pub(crate) has_gone_back: bool,
    pub(crate) later: Later<()>,
}

/// What the base of a split is. The later a variant, the surer it is that the other site had the same state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Basis {
    /// The site was home before, or has gone back on purpose. So its base may have what the other site never had.
    Unknown,
    /// A backup, with the records that the restore has replayed.
    Backup,
    /// The copy of the site that has taken over.
    Copy,
}

/// A key, or one of its versions, that the returning site has destroyed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Erasure {
    pub(crate) key: KeyId,
    pub(crate) version: Option<VersionNumber>,
    /// Whether the custodians have seen that home has used it since the split.
    pub(crate) is_used: bool,
}

impl Split {
    /// False when the custodians have given the old home up. The base stays, in case that this site returns after all.
    pub(crate) fn is_open(&self) -> bool {
        !self.awaited.is_empty()
    }

    pub fn covers(&self, keyring: &str) -> bool {
        self.keyrings.keys().any(|it| it.as_str() == keyring)
    }

    /// A restored site may have shared any keyring in the lost time.
    pub(crate) fn is_of_restored_site(&self) -> bool {
        self.restored_after.is_some() || self.has_gone_back
    }

    /// For messages.
    pub fn awaited_words(&self) -> String {
        let names: Vec<_> = self.awaited.keys().map(RegionName::as_str).collect();
        names.join(", ")
    }
}
