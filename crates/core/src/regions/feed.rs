//! What has changed in a shared keyring, so that home sends a region only what it lacks.

use super::cursor::{Cursor, Item};
use super::messages::Update;
use crate::ids::{DataKeyId, KeyId, Revision};
use crate::keys::{Key, Keys};
use crate::limits::FEED_PAGE_BYTES;
use crate::names::KeyringName;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The last change of each item that some region may still lack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Feed {
    pub(super) marks: Marks,
    pub(super) revisions: BTreeMap<Item, Revision>,
    in_order: BTreeSet<(Revision, Item)>,
    harmless: Harmless,
}

/// The changes after the first revision, up to the second, have taken no right away. It has no row, so a node that has loaded the state
/// knows less and waits longer, and `apply` must decide nothing by it.
#[derive(Clone, Copy, Debug, Default, Eq)]
struct Harmless(Revision, Revision);

impl PartialEq for Harmless {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Marks {
    /// The last change of a key, a data key, or a rule that reaches the keyring.
    pub(super) changed: Revision,
    pub(super) destroyed: Revision,
}

/// The updates for one keyring in one reply.
pub(super) struct Page<'a> {
    keys: &'a Keys,
    sent: BTreeSet<KeyId>,
    bytes: usize,
    pub(super) updates: Vec<Update>,
    pub(super) cursor: Cursor,
}

impl Feed {
    /// The last change that may have taken a right away.
    pub(super) fn revoked(&self) -> Revision {
        let (Harmless(after, through), changed) = (self.harmless, self.marks.changed);
        if through == changed { after } else { changed }
    }

    /// Call this before the marks get the change.
    pub(super) fn classify(&mut self, now: Revision, is_harmless: bool) {
        self.harmless = Harmless(if is_harmless { self.revoked() } else { now }, now);
    }

    pub(super) fn put(&mut self, item: Item, revision: Revision) {
        if let Some(earlier) = self.revisions.insert(item, revision) {
            self.in_order.remove(&(earlier, item));
        }
        self.in_order.insert((revision, item));
    }

    /// Removes the oldest item, if all regions have it.
    pub(super) fn pop_through(&mut self, confirmed: Revision) -> Option<Item> {
        let (revision, item) = *self.in_order.first().filter(|(it, _)| *it <= confirmed)?;
        self.in_order.remove(&(revision, item));
        self.revisions.remove(&item);
        Some(item)
    }
}

impl<'a> Page<'a> {
    pub(super) fn after(cursor: Cursor, keys: &'a Keys) -> Self {
        Self {
            keys,
            sent: BTreeSet::new(),
            bytes: 0,
            updates: Vec::new(),
            cursor,
        }
    }

    /// Whether the page has all that was left. `share` is the entry that shared the keyring.
    pub(super) fn fill(&mut self, keyring: &KeyringName, share: Revision, feed: &Feed) -> bool {
        if !matches!(self.cursor, Cursor::Following(..)) {
            if !self.copy(keyring) {
                return false;
            }
            self.cursor = Cursor::Following(share, None);
        }
        self.follow(feed)
    }

    /// Whether the page has the rest of the first copy.
    pub(super) fn copy(&mut self, keyring: &KeyringName) -> bool {
        let (keys, mut after) = (self.keys, None);
        if let Cursor::Copying(name, data_key) = self.cursor.clone() {
            let begun = keys.get(&name).filter(|_| name.keyring() == *keyring);
            if begun.is_some_and(|key| !self.copy_data_keys(key, data_key)) {
                return false;
            }
            after = Some(name);
        }
        let prefix = format!("{keyring}/");
        keys.list(&prefix, after.as_ref()).all(|key| {
            let cursor = Cursor::Copying(key.info.name.clone(), None);
            self.add(Item::Key(key.info.id), cursor) && self.copy_data_keys(key, None)
        })
    }

    fn copy_data_keys(&mut self, key: &Key, after: Option<DataKeyId>) -> bool {
        let mut all = self.keys.data_keys_of(key.info.id, after);
        all.all(|(id, _)| {
            let cursor = Cursor::Copying(key.info.name.clone(), Some(id));
            self.add(Item::DataKey(id), cursor)
        })
    }

    fn follow(&mut self, feed: &Feed) -> bool {
        let Cursor::Following(revision, item) = self.cursor else {
            return false;
        };
        let is_sent =
            |(at, it): &&(Revision, Item)| *at == revision && item.is_none_or(|last| *it <= last);
        let first = (revision, Item::Key(KeyId::default()));
        let mut rest = feed.in_order.range(first..).skip_while(is_sent);
        rest.all(|(at, it)| self.add(*it, Cursor::Following(*at, Some(*it))))
    }

    /// False if the page is full.
    fn add(&mut self, item: Item, cursor: Cursor) -> bool {
        if self.bytes >= FEED_PAGE_BYTES {
            return false;
        }
        match item {
            Item::Key(id) => self.add_key(id),
            Item::DataKey(id) => {
                let found = self.keys.data_key(id);
                // The data key may be under a version that comes later in the feed.
                if let Some(data_key) = found {
                    self.add_key(data_key.key);
                }
                self.push(Update::DataKey(id, found.cloned().map(Box::new)));
            }
        }
        self.cursor = cursor;
        true
    }

    fn add_key(&mut self, id: KeyId) {
        if self.sent.insert(id)
            && let Some(copy) = self.keys.copy_of(id)
        {
            self.push(Update::Key(copy.into()));
        }
    }

    fn push(&mut self, update: Update) {
        self.bytes = self.bytes.saturating_add(update.encoded_bytes());
        self.updates.push(update);
    }
}
