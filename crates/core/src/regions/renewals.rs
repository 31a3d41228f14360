//! At home: commits a region's request before it gets its leases, and notes when leases have ended.

use super::Regions;
use super::link::{Link, LinkState, ShareState, note_on};
use super::links::check_level;
use super::messages::Request;
use crate::entry::Entry;
use crate::ids::{Fingerprint, Revision};
use crate::keys::Keys;
use crate::level::Level;
use crate::limits::REGION_ROOTS_APART_MS;
use crate::names::{KeyringName, RegionName};
use crate::refusal::{Refusal, RegionRefusal};
use crate::shared::Shared;
use conclave_record::AuditOperation as Op;

impl Regions {
    /// The link of a region that may ask for leases.
    pub fn served(&self, id: Fingerprint) -> Result<(&RegionName, &Link), RegionRefusal> {
        let (name, link) = self.link(id).ok_or(RegionRefusal::UnknownLink)?;
        match link.state {
            LinkState::Linked | LinkState::Removed => Ok((name, link)),
            LinkState::Proposed(_) | LinkState::TakenOver => {
                Err(RegionRefusal::NotLinked(name.clone()))
            }
            LinkState::Broken => Err(RegionRefusal::HomeRestored),
        }
    }

    /// The served regions that this node has not seen at this level. Home might refuse their requests if it rose to it.
    pub fn below(&self, level: Level) -> impl Iterator<Item = &RegionName> {
        self.links.iter().filter_map(move |(name, link)| {
            let known = link.offer.level.max(link.reported.level);
            (known < level && self.served(link.id).is_ok()).then_some(name)
        })
    }

    pub(crate) fn renew(
        &mut self,
        shared: &mut Shared,
        (entry, keys): (Entry, &mut Keys),
        request: &Request,
        records: u64,
    ) -> Result<(), Refusal> {
        let (name, link) = self.served(request.link)?;
        let (name, mut link) = (name.clone(), link.clone());
        check_level(shared, request.level)?;
        if request.later.epoch != link.later.epoch {
            return Err(Refusal::Conflict);
        }
        if self.standby().is_some() && !link.later.knows_standby {
            link.later.knows_standby = request.later.other == self.digest_of_other(&link);
        }
        link.reported.level = link.reported.level.max(request.level);
        link.reported.contact = request.contact;
        link.heard_at = Some(entry.time);
        if request.round_trip_ms > 0 {
            link.round_trip_ms = request.round_trip_ms;
        }
        if records > link.root.0 {
            link.root = (records, request.checkpoint.clone());
        }
        for (keyring, share) in link.shares.clone() {
            if self.renew_share(&mut link, &keyring, request, entry.revision) {
                if !link.shares.contains_key(&keyring) {
                    let former = share.former(&name, &keyring, entry.time);
                    shared.note_former(former.erased_through(Revision(u64::MAX)));
                }
                // The region's own records of the erasure are under this root.
                link.record_root(shared, entry, &name);
                let words = format!("region {name} has erased all keys that it has lost");
                shared.record_event(entry, Op::RegionErased, note_on(&keyring, words));
            }
        }
        if entry.time.0.abs_diff(link.recorded.1.0) >= REGION_ROOTS_APART_MS {
            link.record_root(shared, entry, &name);
        }
        for (id, number, at) in &request.used {
            let keyring = keys.by_id(*id).map(|key| key.info.name.keyring());
            if keyring.is_some_and(|it| link.shares.contains_key(&it)) {
                keys.note_use_elsewhere(shared, (*id, *number), entry.time.min(*at));
            }
        }
        let stays = link.state == LinkState::Linked || !link.shares.is_empty();
        self.put_link_at(shared, entry.time, &name, stays.then_some(link));
        Ok(())
    }

    /// Whether the region has now erased something.
    fn renew_share(
        &self,
        link: &mut Link,
        keyring: &KeyringName,
        request: &Request,
        now: Revision,
    ) -> bool {
        let Some(share) = link.shares.get_mut(keyring) else {
            return false;
        };
        let changed = self.changed(keyring, share);
        match share.state {
            ShareState::Open if request.listed >= share.id && request.refused.contains(keyring) => {
                (share.state, link.listed) = (ShareState::Refused, now);
                false
            }
            ShareState::Open => {
                share.leases.grant(now);
                let position = request.keyrings.get(keyring);
                let whole = position
                    .filter(|it| it.share == share.id)
                    .map(|it| it.whole);
                let whole = whole.map(|it| if it >= changed { now } else { it });
                share.leases.confirm(whole.unwrap_or_default());
                let before = share.erased;
                share.erased = before.max(whole.filter(|_| request.is_erased).unwrap_or_default());
                let destroyed = self.feeds.get(keyring).map(|it| it.marks.destroyed);
                destroyed.is_some_and(|it| before.max(share.id) < it && it <= share.erased)
            }
            ShareState::Ended(revision) if request.listed >= revision => {
                share.leases.confirm(now);
                request.is_erased && link.shares.remove(keyring).is_some()
            }
            ShareState::Ended(_) | ShareState::Refused => false,
        }
    }

    pub(crate) fn expire(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        (id, keyring): (Fingerprint, &KeyringName),
        through: Revision,
    ) -> Result<(), Refusal> {
        let (name, link) = self.link(id).ok_or(Refusal::Conflict)?;
        let (name, mut link) = (name.clone(), link.clone());
        let share = link.shares.get_mut(keyring);
        let share = share.filter(|it| through < entry.revision && !it.leases.have_ended());
        let leases = &mut share.ok_or(Refusal::Conflict)?.leases;
        leases.expire(through);
        if leases.have_ended() {
            link.record_root(shared, entry, &name);
            let words = format!(
                "region {name} has no lease any more, and its records from {} on are under no root of home",
                link.recorded.0
            );
            shared.record_event(entry, Op::LeaseEnded, note_on(keyring, words));
        }
        self.put_link_at(shared, entry.time, &name, Some(link));
        Ok(())
    }
}
