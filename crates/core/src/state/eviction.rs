//! Decides which destroyed keys nothing needs in memory any more, so that they can become tombstones (docs/adr/0078).

use super::State;
use crate::entry::Entry;
use crate::ids::KeyId;
use crate::keys::{Key, tombstones};
use crate::level::Feature;
use crate::limits::TICK_WORK_MAX;

impl State {
    /// The next keys for [`Body::Evict`](crate::Body::Evict). The `kept` keys that were destroyed last stay in memory.
    pub fn evictable(&self, kept: usize) -> Vec<KeyId> {
        let (count, destroyed) = self.keys.destroyed();
        let older = destroyed.take(count.saturating_sub(kept));
        let mut versions = 0_usize;
        let has_room = |key: &&Key| {
            let before = versions;
            versions = versions.saturating_add(key.versions.iter().count());
            before < TICK_WORK_MAX
        };
        let ready = older.filter(|it| self.is_evictable(it));
        ready.take_while(has_room).map(|it| it.info.id).collect()
    }

    /// Skips the keys that are still needed, or are gone already.
    pub(super) fn evict(&mut self, entry: Entry, ids: &[KeyId]) {
        for id in ids.iter().take(TICK_WORK_MAX) {
            if self.keys.by_id(*id).is_some_and(|it| self.is_evictable(it)) {
                self.keys
                    .evict(&mut self.shared, &self.custodians, entry, *id);
            }
        }
    }

    fn is_evictable(&self, key: &Key) -> bool {
        let info = &key.info;
        let Some(done) = info.destruction.as_ref().and_then(|it| it.done) else {
            return false;
        };
        self.has(Feature::Tombstones)
            && tombstones::fits(key)
            // Home and its regions compare their keys after a disaster.
            && !info.is_of_home()
            && !self.is_shared(&info.name)
            && self.shared.base.split_of(info.name.keyring_str()).is_none()
            && (self.regions)
                .unerased(info.name.keyring_str(), done.revision)
                .is_empty()
            && !self.keys.is_referred_to(info.id)
            && self.clouds.target_of(&info.name).is_none()
            && self.is_needed_nowhere(key, done)
    }
}
