//! At home: links regions, and shares keyrings with them.

use super::Regions;
use super::link::{Link, LinkState, Share, ShareState};
use super::offer::Offer;
use super::votes::{Ballot, Votes};
use crate::audit::Note;
use crate::entry::Entry;
use crate::ids::{ClusterId, Fingerprint, Revision};
use crate::keys::{Keys, check_shareable};
use crate::level::{Feature, Level};
use crate::limits::{LEASE_ROUND_TRIPS_MIN, QUOTA_PERCENT, REGIONS_MAX, SHARES_MAX};
use crate::names::{KeyringName, RegionName};
use crate::refusal::{Refusal, RegionRefusal};
use crate::rules::{Identity, Rule};
use crate::shared::Shared;
use conclave_record::details::Sharing;
use conclave_record::{AuditOperation as Op, AuditRecord, UnreadableRecord};
use std::collections::BTreeSet;

impl Regions {
    pub(crate) fn add(
        &mut self,
        shared: &mut Shared,
        (entry, cluster): (Entry, ClusterId),
        name: &RegionName,
        (offer, quota_percent, has_credentials): (&Offer, u8, bool),
    ) -> Result<(), RegionRefusal> {
        if self.home.as_ref().is_some_and(|it| !it.has_taken_over) {
            return Err(RegionRefusal::IsRegion);
        }
        // A region that has followed a switchover still names its first home.
        let other = self
            .home()
            .filter(|it| it.later.shares_rules)
            .map(|it| it.cluster);
        if (offer.home != cluster && Some(offer.home) != other) || offer.region == cluster {
            let (asked, this) = (offer.home, cluster);
            return Err(RegionRefusal::OtherHome { asked, this });
        }
        check_level(shared, offer.level)?;
        let mut others = self.links.iter();
        let is_same =
            |(it, link): &(&RegionName, &Link)| *it == name || link.offer.region == offer.region;
        if let Some((taken, _)) = others.find(is_same) {
            return Err(RegionRefusal::Exists(taken.clone()));
        }
        if self.links.len() >= REGIONS_MAX {
            return Err(RegionRefusal::TooManyRegions);
        }
        let parts = self.links.values().map(|it| it.quota_percent);
        let left = parts.fold(*QUOTA_PERCENT.end(), u8::saturating_sub);
        if quota_percent > left {
            // A former home has kept its large part, so the new region's part comes from there.
            let standby = self
                .standby()
                .map(|(it, link)| (it.name.clone(), link.clone()));
            let (site, mut link) = standby.ok_or(RegionRefusal::QuotaLeft(left))?;
            let least = 100_u8.saturating_sub(*QUOTA_PERCENT.end());
            let most = left.saturating_add(link.quota_percent.saturating_sub(least));
            let spare = most.checked_sub(quota_percent);
            let spare = spare.ok_or(RegionRefusal::QuotaLeft(most))?;
            (link.quota_percent, link.listed) = (least.saturating_add(spare), entry.revision);
            self.put_link(shared, &site, Some(link));
        }
        let mut link = Link::new(
            offer.clone(),
            quota_percent,
            has_credentials,
            entry.revision,
        );
        if shared.has(Feature::CustodianSignatures) {
            link.later.proposed = entry.revision;
        }
        self.put_link(shared, name, Some(link));
        Ok(())
    }

    pub(crate) fn approve(
        &mut self,
        shared: &mut Shared,
        (name, id): (&RegionName, Fingerprint),
        ballot: &mut Ballot<'_>,
    ) -> Result<(), Refusal> {
        let mut link = self.find(name, Some(id))?.clone();
        let decision = link.decision(name);
        match &mut link.state {
            LinkState::Proposed(votes) => {
                if votes.add(ballot, &decision, &mut link.later.signatures)? {
                    link.state = LinkState::Linked;
                    let words = format!("region {name} with fingerprint {id}");
                    shared.record_event(ballot.entry, Op::LinkRegion, Note::of(words));
                }
            }
            LinkState::Linked => {}
            LinkState::Removed | LinkState::Broken | LinkState::TakenOver => {
                return Err(RegionRefusal::NotLinked(name.clone()).into());
            }
        }
        self.put_link(shared, name, Some(link));
        Ok(())
    }

    pub(crate) fn end_votes(&mut self, shared: &mut Shared) {
        for (name, mut link) in self.links.clone() {
            if let LinkState::Proposed(votes) = &mut link.state {
                *votes = Votes::default();
                self.put_link(shared, &name, Some(link));
            }
        }
    }

    pub(crate) fn remove(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &RegionName,
        force: bool,
    ) -> Result<(), RegionRefusal> {
        let mut link = self.find(name, None)?.clone();
        link.end_shares(entry.revision, |_| true);
        if force && link.shares.values().any(Share::is_running) {
            return Err(RegionRefusal::MayServe(name.clone()));
        }
        if !matches!(link.state, LinkState::Broken | LinkState::TakenOver) {
            link.state = LinkState::Removed;
        }
        link.record_root(shared, entry, name);
        let stays = !force && !link.shares.is_empty();
        for (keyring, share) in link.shares.iter().filter(|_| !stays) {
            shared.note_former(share.former(name, keyring, entry.time));
        }
        self.put_link_at(shared, entry.time, name, stays.then_some(link));
        Ok(())
    }

    pub(crate) fn check_share(
        &self,
        (keys, level): (&Keys, Level),
        (name, id): (&RegionName, Fingerprint),
        (keyring, lease_ms): (&KeyringName, u64),
    ) -> Result<&Link, RegionRefusal> {
        let link = self.find(name, Some(id))?;
        if link.state != LinkState::Linked {
            return Err(RegionRefusal::NotLinked(name.clone()));
        }
        if link.round_trip_ms == 0 {
            return Err(RegionRefusal::NotHeard(name.clone()));
        }
        let shortest_ms = link.round_trip_ms.saturating_mul(LEASE_ROUND_TRIPS_MIN);
        if lease_ms < shortest_ms {
            return Err(RegionRefusal::LeaseTooShort(name.clone(), shortest_ms));
        }
        match link.shares.get(keyring).map(|it| it.state) {
            Some(ShareState::Ended(_)) => return Err(RegionRefusal::NotErased(vec![name.clone()])),
            None if link.shares.len() >= SHARES_MAX => return Err(RegionRefusal::TooManyShares),
            Some(ShareState::Open | ShareState::Refused) | None => {}
        }
        keys.list(&format!("{keyring}/"), None)
            .try_for_each(|key| check_shareable(key, 0, level))?;
        Ok(link)
    }

    pub(crate) fn share(
        &mut self,
        shared: &mut Shared,
        (entry, keys): (Entry, &Keys),
        (name, id): (&RegionName, Fingerprint),
        (keyring, lease_ms): (&KeyringName, u64),
    ) -> Result<(), RegionRefusal> {
        let mut link = self
            .check_share((keys, shared.level), (name, id), (keyring, lease_ms))?
            .clone();
        if let Some(share) = link.shares.get_mut(keyring).filter(|it| it.is_open()) {
            share.leases.set_length(lease_ms, entry.revision);
        } else {
            link.shares
                .insert(keyring.clone(), Share::new(entry.revision, lease_ms));
            link.listed = entry.revision;
        }
        self.put_link(shared, name, Some(link));
        Ok(())
    }

    pub(crate) fn unshare(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        name: &RegionName,
        keyring: &KeyringName,
    ) -> Result<(), RegionRefusal> {
        let mut link = self.find(name, None)?.clone();
        if !link.shares.contains_key(keyring) {
            return Err(RegionRefusal::NotShared(name.clone(), keyring.clone()));
        }
        link.end_shares(entry.revision, |it| it == keyring);
        self.put_link_at(shared, entry.time, name, Some(link));
        Ok(())
    }

    /// A region that was away would not see that a binding was removed and added again, which ends its logins.
    pub(crate) fn count_unbound(&mut self, shared: &mut Shared, removed: &BTreeSet<Rule>) {
        let count = unbound(removed.iter());
        if count > 0 {
            for (name, mut link) in self.links.clone() {
                link.unbound = link.unbound.saturating_add(count);
                self.put_link(shared, &name, Some(link));
            }
        }
    }

    /// For a restore: the region may have this keyring and a lease of this length, although the backup knows neither.
    pub(crate) fn remember_share(
        &mut self,
        shared: &mut Shared,
        record: &AuditRecord,
        now: Revision,
    ) -> Result<(), UnreadableRecord> {
        let Sharing {
            region, lease_ms, ..
        } = record.read()?;
        let name = RegionName::new(&region).map_err(|_| record.unreadable("region"))?;
        let keyring =
            KeyringName::new(&record.keyring).map_err(|_| record.unreadable("keyring"))?;
        // Nodes tell shares apart by their ids, and links by their fingerprints.
        let unknown = Offer {
            audit_key: region,
            ..Offer::default()
        };
        let partner = self.partner().filter(|_| shared.has(Feature::Merges));
        let partner = partner.filter(|it| it.name == name);
        let offer = partner.map_or(unknown, |it| it.proof.offer.clone());
        let unknown = || Link::new(offer, 0, false, now);
        let mut link = self.links.get(&name).cloned().unwrap_or_else(unknown);
        let id = (1..u64::MAX)
            .map(Revision)
            .find(|id| self.shares().all(|(.., it)| it.id != *id))
            .unwrap_or(now);
        let share = link
            .shares
            .entry(keyring)
            .or_insert(Share::new(id, lease_ms));
        share.state = ShareState::Ended(now);
        share.leases.set_length(lease_ms, now);
        self.put_link(shared, &name, Some(link));
        Ok(())
    }

    /// After a restore. The old incarnation may have granted leases until now, and the regions may have missed any change.
    pub(crate) fn break_links(&mut self, shared: &mut Shared, now: Revision) {
        shared.deleted_data_keys.clear();
        for (name, mut link) in self.links.clone() {
            link.state = LinkState::Broken;
            link.end_shares(now, |_| true);
            for share in link.shares.values_mut() {
                share.state = ShareState::Ended(now);
                share.leases.grant(now);
            }
            self.put_link(shared, &name, Some(link));
        }
    }

    /// The shares stay, so that changes still wait for the last leases.
    pub(crate) fn note_takeover(&mut self, shared: &mut Shared, id: Fingerprint) {
        if let Some((name, link)) = self.link(id) {
            let (name, mut link) = (name.clone(), link.clone());
            link.state = LinkState::TakenOver;
            self.put_link(shared, &name, Some(link));
        }
    }

    fn find(&self, name: &RegionName, id: Option<Fingerprint>) -> Result<&Link, RegionRefusal> {
        let link = self.links.get(name);
        let link = link.ok_or_else(|| RegionRefusal::NotFound(name.clone()))?;
        if id.is_some_and(|it| it != link.id) {
            return Err(RegionRefusal::OtherFingerprint(name.clone()));
        }
        Ok(link)
    }
}

/// How many of these removed rules end logins.
pub(crate) fn unbound<'a>(removed: impl Iterator<Item = &'a Rule>) -> u64 {
    let ends_logins = |it: &&Rule| {
        it.binding().is_some() || matches!(it.identity(), Some(Identity::Issuer { .. }))
    };
    removed.filter(ends_logins).map(|_| 1).sum()
}

/// A region of a lower level could not read all that home sends.
pub(super) fn check_level(shared: &Shared, region: Level) -> Result<(), RegionRefusal> {
    let home = shared.level;
    if region < home {
        return Err(RegionRefusal::LowerLevel { region, home });
    }
    Ok(())
}
