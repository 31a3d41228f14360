//! At home: the regions for which an answer must wait. Only a change that can take a right away needs their word (docs/adr/0061).

use super::Regions;
use super::cursor::Item;
use super::link::Share;
use crate::ids::{DataKeyId, Revision};
use crate::names::{KeyringName, RegionName};
use crate::rules::Scope;

/// The keyrings that an answer is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Extent {
    Scope(Scope),
    /// Each keyring in which a region may still have this data key, which home no longer has.
    DataKey(DataKeyId),
}

impl Extent {
    pub fn keyring(name: KeyringName) -> Self {
        Self::Scope(Scope::Keyring(name))
    }
}

impl Regions {
    /// Like [`Self::unsettled`], for an extent.
    pub fn unsettled_in<'a>(
        &'a self,
        extent: &'a Extent,
        through: Revision,
    ) -> impl Iterator<Item = (&'a RegionName, &'a KeyringName, &'a Share, Revision)> {
        let (scope, data_key) = match extent {
            Extent::Scope(scope) => (scope, None),
            Extent::DataKey(id) => (&Scope::All, Some(Item::DataKey(*id))),
        };
        self.unsettled(scope, through)
            .filter(move |(_, keyring, share, _)| {
                // No feed knows what the region of an ended share lacks.
                let feed = self.feeds.get(*keyring).filter(|_| share.is_open());
                feed.zip(data_key)
                    .is_none_or(|(feed, item)| feed.revisions.contains_key(&item))
            })
    }

    /// Like [`Self::unsettled_in`], without the harmless changes that have come since the last other one.
    pub fn unsettled_revocations<'a>(
        &'a self,
        extent: &'a Extent,
        through: Revision,
    ) -> impl Iterator<Item = (&'a RegionName, &'a KeyringName, &'a Share, Revision)> {
        self.unsettled_in(extent, through)
            .filter_map(move |(name, keyring, share, change)| {
                let feed = self.feeds.get(keyring).filter(|_| share.is_open());
                let change = feed.map_or(change, |it| change.min(it.revoked().max(share.id)));
                (!share.leases.has_settled(change)).then_some((name, keyring, share, change))
            })
    }
}
