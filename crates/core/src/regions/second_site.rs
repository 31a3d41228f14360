//! At home: keyrings whose new material counts only when a region has it, too. So the loss of home loses no key that anybody has used.

use super::Regions;
use super::link::Share;
use crate::ids::{Revision, VersionNumber};
use crate::keys::{DataKey, KeyInfo};
use crate::names::{KeyringName, RegionName};
use crate::shared::Shared;

impl Share {
    /// Since when the share asks for a second site.
    pub fn second_site(&self) -> Option<Revision> {
        self.later.second_site
    }
}

impl Regions {
    /// Whether an open share of the keyring asks for a second site.
    pub fn needs_second_site(&self, keyring: &KeyringName) -> bool {
        self.open_shares(keyring)
            .any(|it| it.second_site().is_some())
    }

    /// Call this after the share is made.
    pub(crate) fn set_second_site(
        &mut self,
        shared: &mut Shared,
        now: Revision,
        (name, keyring): (&RegionName, &KeyringName),
        is_needed: bool,
    ) {
        if let Some(mut link) = self.links.get(name).cloned()
            && let Some(share) = link.shares.get_mut(keyring)
            && share.second_site().is_some() != is_needed
        {
            share.later.second_site = is_needed.then_some(now);
            self.put_link(shared, name, Some(link));
        }
    }

    /// Whether the version may be only at home, although its keyring needs a second site.
    pub fn version_lacks_second_site(&self, key: &KeyInfo, number: VersionNumber) -> bool {
        key.is_held_back(number) && self.lacks_second_site(&key.name.keyring(), key.revision)
    }

    /// The same for a registered data key. After a change, its revision is no longer that of its registration. So nodes make no change
    /// but a revocation while this is true.
    pub fn data_key_lacks_second_site(&self, key: &KeyInfo, data_key: &DataKey) -> bool {
        !self.links.is_empty()
            && data_key.life().is_none_or(|it| it.changed_at.is_none())
            && self.lacks_second_site(&key.name.keyring(), data_key.revision)
    }

    /// The shares under which regions get the keyring's changes.
    pub fn open_shares<'a>(&'a self, keyring: &'a KeyringName) -> impl Iterator<Item = &'a Share> {
        let shares = self.links.values().filter_map(|it| it.shares.get(keyring));
        shares.filter(|it| it.is_open())
    }

    /// What is older than the setting stays usable, also during the first copy.
    pub(super) fn lacks_second_site(&self, keyring: &KeyringName, made: Revision) -> bool {
        let since = self.open_shares(keyring).filter_map(Share::second_site);
        since.min().is_some_and(|it| it < made)
            && self
                .open_shares(keyring)
                .all(|it| it.leases.confirmed() < made)
    }
}
