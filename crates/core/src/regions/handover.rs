//! At the home of a pair: whether it can step down, and how its links go to the other site (docs/adr/0079).

use super::Regions;
use super::link::{Link, LinkState, Share, ShareState, ShareTerms};
use super::pair::{Handover, Partner};
use super::voucher::Voucher;
use crate::custody::HsmCard;
use crate::entry::Entry;
use crate::ids::{ClusterId, Revision};
use crate::level::Feature;
use crate::limits::QUOTA_PERCENT;
use crate::names::{KeyringName, RegionName};
use crate::refusal::PairRefusal;
use crate::shared::Shared;
use std::collections::BTreeMap;

impl Regions {
    pub fn partner(&self) -> Option<&Partner> {
        self.home.as_ref()?.later.partner.as_deref()
    }

    /// From stepping down until the new home answers.
    pub(crate) fn handover(&self) -> Option<&Handover> {
        self.partner()?.handover.as_ref()
    }

    /// The highest epoch that this cluster or one of its regions may know, also from a pair that has ended.
    pub(crate) fn last_epoch(&self) -> u64 {
        let links = self.links.values().map(|it| it.later.epoch);
        let own = self.home.as_ref().map(|it| it.later.epoch);
        let pair = self.home().and_then(|it| Some(it.last_partner()?.epoch));
        links.chain(own).chain(pair).max().unwrap_or(0)
    }

    /// At the home of a pair: the link of the standby.
    pub fn standby(&self) -> Option<(&Partner, &Link)> {
        let partner = self.partner()?;
        let link = self.links.get(&partner.name)?;
        let is_of_pair = link.later.voucher.as_ref()?.proof.since == partner.proof.since;
        (is_of_pair && link.is_to_other_site() && link.state == LinkState::Linked)
            .then_some((partner, link))
    }

    pub fn is_standby(&self, link: &Link) -> bool {
        self.standby().is_some_and(|(_, it)| it.id == link.id)
    }

    /// Refuses a switchover for a reason that does not pass by itself.
    pub(crate) fn check_handover(&self) -> Result<(&Partner, &Link), PairRefusal> {
        let (partner, standby) = self.standby().ok_or(PairRefusal::NoStandby)?;
        if self.fence.is_some() {
            return Err(PairRefusal::Fenced);
        }
        if self.links.contains_key(&partner.own_name) && partner.own_name != partner.name {
            return Err(PairRefusal::NameTaken(partner.own_name.clone()));
        }
        for (name, link) in &self.links {
            let has_ended = |it: &Share| matches!(it.state, ShareState::Ended(_));
            if link.state != LinkState::Linked || link.shares.values().any(has_ended) {
                return Err(PairRefusal::Unsettled(name.clone()));
            }
        }
        // A cluster cannot be home for one keyring and a region for another.
        let is_there = |it: &&KeyringName| standby.shares.get(*it).is_some_and(Share::is_open);
        match self.feeds.keys().find(|it| !is_there(it)) {
            Some(keyring) => Err(PairRefusal::LacksKeyring(
                partner.name.clone(),
                keyring.clone(),
            )),
            None => Ok((partner, standby)),
        }
    }

    /// The first region for which a switchover must wait. The standby needs all changes. Any other region must be unable to miss one,
    /// because nobody would wait for it afterwards. It must also know where to find the new home.
    pub fn holds_up_handover(&self) -> Option<&RegionName> {
        let is_ready = |link: &Link| {
            let is_settled = |(keyring, share): (&KeyringName, &Share)| {
                share.leases.has_settled(self.changed(keyring, share))
            };
            if self.is_standby(link) {
                self.is_whole(link)
            } else {
                link.later.knows_standby && link.open_shares().all(is_settled)
            }
        };
        let waiting = self.links.iter().find(|(_, link)| !is_ready(link));
        waiting.map(|(name, _)| name)
    }

    /// Forgets all links, and returns them as the standby needs them. This cluster takes the standby's place. Below level 5, it keeps
    /// its own part of each quota.
    pub(crate) fn hand_over(
        &mut self,
        shared: &mut Shared,
        now: Revision,
        partner: &Partner,
        hsm_cards: BTreeMap<ClusterId, HsmCard>,
    ) -> Handover {
        let parts = self.links.values().map(|it| it.quota_percent);
        let own_percent = parts.fold(100, u8::saturating_sub);
        // After a switchover below level 5, the standby's link has home's part. The part that this site had as the standby is right then.
        let earlier = self.home().map(|it| it.quota_percent).filter(|it| *it > 0);
        let mut links = BTreeMap::new();
        for (name, link) in &self.links {
            let (mut name, mut link) = (name.clone(), link.clone());
            link.later.was_whole = self.is_whole(&link);
            link.shares.retain(|_, it| it.is_open());
            if name == partner.name {
                let percent = if shared.has(Feature::Merges) {
                    link.quota_percent.min(earlier.unwrap_or(u8::MAX))
                } else {
                    own_percent
                };
                (name, link.quota_percent) = (partner.own_name.clone(), percent);
                // This cluster's nodes have given themselves leases.
                link.shares.values_mut().for_each(|it| it.leases.grant(now));
            }
            links.insert(name, link);
        }
        for name in self.links.keys().cloned().collect::<Vec<_>>() {
            self.put_link(shared, &name, None);
        }
        let epoch = partner.epoch.saturating_add(1);
        Handover {
            epoch,
            links,
            hsm_cards,
        }
    }

    /// Takes the links of the site that has stepped down.
    pub(crate) fn inherit(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        partner: &Partner,
        handover: &Handover,
    ) {
        let mut numbers = 1..=u16::MAX;
        for (name, theirs) in &handover.links {
            let mut link = theirs.clone();
            if *name == partner.name {
                link.offer.clone_from(&partner.proof.offer);
            }
            link.begin_again(entry.revision);
            (link.offer.level, link.later.epoch) = (shared.level, handover.epoch);
            link.later.knows_standby = true;
            link.later.voucher = Some(Box::new(Voucher {
                proof: partner.proof.clone(),
                signature: (theirs.later.voucher.as_ref())
                    .map_or_else(Vec::new, |it| it.signature.clone()),
            }));
            for (share, number) in link.shares.values_mut().zip(&mut numbers) {
                *share = share.inherited(entry.revision, number);
            }
            link.record_shares(shared, entry, name);
            self.put_link(shared, name, Some(link));
        }
    }

    /// At a home that has taken over: links the former home as the standby. It first hands back its keys of the `kept` keyrings.
    /// Without a `percent`, it gets all of each quota that this site did not have as the standby.
    pub(crate) fn reinstate(
        &mut self,
        shared: &mut Shared,
        (entry, partner): (Entry, &Partner),
        (kept, terms): (
            impl Iterator<Item = KeyringName>,
            BTreeMap<KeyringName, ShareTerms>,
        ),
        percent: Option<u8>,
    ) {
        let own = self.home.as_ref().map(|it| it.quota_percent);
        let parts = self.links.values().map(|it| it.quota_percent);
        let percent = match percent {
            Some(wanted) => wanted.min(parts.fold(*QUOTA_PERCENT.end(), u8::saturating_sub)),
            None => parts.chain(own).fold(100, u8::saturating_sub),
        };
        let percent = percent.max(1);
        let mut link = Link::new(partner.proof.offer.clone(), percent, true, entry.revision);
        link.begin_again(entry.revision);
        link.offer.later.keeps = kept.collect();
        for ((keyring, terms), number) in terms.into_iter().zip(1..=u16::MAX) {
            let mut share = Share::new(entry.revision, terms.lease_ms);
            share.later.second_site = terms.needs_second_site.then_some(entry.revision);
            link.shares
                .insert(keyring, share.inherited(entry.revision, number));
        }
        link.record_shares(shared, entry, &partner.name);
        self.make_standby(shared, partner, link);
    }

    pub(crate) fn make_standby(&mut self, shared: &mut Shared, partner: &Partner, mut link: Link) {
        for (name, mut other) in self.links.clone() {
            other.later.knows_standby = false;
            self.put_link(shared, &name, Some(other));
        }
        link.has_credentials = true;
        link.later.voucher = Some(Box::new(Voucher {
            proof: partner.proof.clone(),
            signature: Vec::new(),
        }));
        self.put_link(shared, &partner.name, Some(link));
    }

    /// Forgets the chosen links, although their regions may still have keys.
    pub(crate) fn abandon(
        &mut self,
        shared: &mut Shared,
        entry: Entry,
        is_chosen: impl Fn(&Link) -> bool,
    ) {
        for (name, link) in self.links.clone() {
            if is_chosen(&link) {
                for (keyring, share) in &link.shares {
                    shared.note_former(share.former(&name, keyring, entry.time));
                }
                self.put_link(shared, &name, None);
            }
        }
    }

    /// Whether the region has confirmed all changes of all its keyrings.
    fn is_whole(&self, link: &Link) -> bool {
        let mut shares = link.open_shares();
        shares.all(|(keyring, it)| it.leases.confirmed() >= self.changed(keyring, it))
    }
}
