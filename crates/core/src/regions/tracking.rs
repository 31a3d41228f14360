//! At home: finds out from the rows of each entry what the regions must get. So no other subject knows of regions, and no change is
//! forgotten.

use super::Regions;
use super::cursor::Item;
use crate::access::{Access, Logins};
use crate::entry::Entry;
use crate::ids::{DataKeyId, KeyId, Revision};
use crate::keys::{Key, Keys};
use crate::level::Feature;
use crate::limits::TICK_WORK_MAX;
use crate::names::KeyringName;
use crate::rows::Table;
use crate::rules::Scope;
use crate::shared::Shared;
use std::collections::{BTreeMap, BTreeSet};

impl Regions {
    /// `first_row` is the first row that this entry has changed.
    pub(crate) fn track(
        &mut self,
        shared: &mut Shared,
        (now, first_row, is_harmless): (Revision, usize, bool),
        (access, logins, keys): (&Access, &Logins, &Keys),
    ) {
        let deleted = std::mem::take(&mut shared.deleted_data_keys);
        if self.feeds.is_empty() {
            return;
        }
        let mut items: BTreeSet<_> = deleted
            .iter()
            .map(|(id, key)| (*key, Item::DataKey(*id)))
            .collect();
        let mut has_rules = false;
        for row in shared.rows.after(first_row) {
            has_rules |= matches!(row.table, Table::Rules | Table::Logins);
            if row.table == Table::Keys {
                items.extend(KeyId::from_slice(&row.key).map(|id| (id, Item::Key(id))));
            } else if row.table == Table::DataKeys {
                let id = DataKeyId::from_slice(&row.key);
                items.extend(id.and_then(|id| Some((keys.data_key(id)?.key, Item::DataKey(id)))));
            }
        }
        // A cluster that steps up changes each key, and its regions have them all.
        let new = self.shares().take_while(|_| !items.is_empty());
        let new = new.filter(|(.., it)| it.id == now && it.since() < now);
        let mut new: BTreeSet<_> = new.map(|(_, it, _)| it.clone()).collect();
        new.retain(|it| {
            self.shares()
                .all(|(_, of, share)| of != it || share.id == now)
        });
        let is_new = |keyring: &KeyringName| new.contains(keyring);
        let mut changed = BTreeMap::new();
        for (key, item) in items {
            let keyring = keys.by_id(key).map(|it| it.info.name.keyring());
            if let Some(keyring) = keyring.filter(|it| self.feeds.contains_key(it) && !is_new(it)) {
                self.put_item(shared, &keyring, item, now);
                changed.insert(keyring, now);
            }
        }
        for keyring in self.feeds.keys().filter(|_| has_rules) {
            let rules = access.revision_on(keyring.as_str()).max(logins.refreshed());
            changed.entry(keyring.clone()).or_insert(rules);
        }
        for (keyring, revision) in changed {
            if let Some(feed) = self.feeds.get_mut(&keyring).filter(|_| revision == now) {
                feed.classify(now, is_harmless);
            }
            self.mark(shared, &keyring, revision);
        }
    }

    /// Makes new versions primary when each region has them, or has lost its lease. A key that has no other version to protect with waits
    /// only for its second site.
    pub(crate) fn promote(
        &self,
        shared: &mut Shared,
        entry: Entry,
        access: &Access,
        keys: &mut Keys,
    ) {
        let knows_stops = shared.has(Feature::SecondSite);
        let is_ready = |key: &&Key| {
            let (keyring, revision) = (key.info.name.keyring(), key.info.revision);
            let has_second_site = !self.lacks_second_site(&keyring, revision);
            let scope = Scope::Keyring(keyring);
            let is_everywhere = self.unsettled(&scope, revision).next().is_none();
            has_second_site && (is_everywhere || (knows_stops && !key.has_usable_primary()))
        };
        let ready = keys.with_next_primary().filter(is_ready);
        let ready = ready.take(TICK_WORK_MAX).map(|key| key.info.name.clone());
        for name in ready.collect::<Vec<_>>() {
            keys.promote(shared, entry, access, &name);
        }
    }

    /// The revision up to which all regions have the keyring. `None` if it has no open share.
    pub(super) fn confirmed_by_all(&self, keyring: &KeyringName) -> Option<Revision> {
        let open = self.open_shares(keyring);
        open.map(|it| it.leases.confirmed()).min()
    }
}
