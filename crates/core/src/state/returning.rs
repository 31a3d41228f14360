//! At the home of a pair: proposes the merge to a site that must return, and links this site again (docs/adr/0095).

use super::State;
use super::differences::Returning;
use super::splits::NO_COPY;
use crate::entry::Entry;
use crate::ids::{ClusterId, Fingerprint, TimeMs};
use crate::keys::check_shareable;
use crate::level::Feature;
use crate::limits::QUOTA_PERCENT_DEFAULT;
use crate::merge::{Basis, Difference, Split, Summary};
use crate::names::{KeyringName, RegionName};
use crate::places::PlaceKind;
use crate::refusal::{Refusal, RegionRefusal};
use crate::regions::{
    Comparison, Home, Link, LinkState, PairWish, Partner, Proposal, Role, Share, ShareTerms, Site,
    StatesPage, Votes,
};
use std::collections::BTreeMap;

impl State {
    /// Whether a node should compare the sites. `yielding` is the link of the other site, if that has said that it is not home. `own` is
    /// this site's link.
    pub fn wants_comparison(&self, yielding: Option<Fingerprint>, own: Fingerprint) -> bool {
        let is_served = |it: &Link| it.state == LinkState::Linked && Some(it.id) == yielding;
        let has_left = yielding.is_some() && !self.link_to_other_site().is_some_and(is_served);
        (self.pair_proposal().is_some() || has_left) && self.takes_comparison(own)
    }

    pub fn is_home_that_merges(&self) -> bool {
        self.has(Feature::Merges) && self.regions.role() == Role::Home
    }

    /// What a merge would find in a page of the other site. This site says nothing about a keyring that it surely has never shared.
    pub fn preview(&self, page: &StatesPage) -> Vec<Difference> {
        let is_restored = self
            .shared
            .base
            .split()
            .is_some_and(Split::is_of_restored_site)
            || self.loss_in(page, Returning::Partner).is_some();
        let found = (is_restored || self.has_shared(&page.keyring))
            .then(|| self.differences(page, Returning::Partner));
        found.unwrap_or_default()
    }

    /// Whether the other site may have this keyring from this one.
    pub(super) fn has_shared(&self, keyring: &KeyringName) -> bool {
        let is_former =
            |kind: &PlaceKind| matches!(kind, PlaceKind::FormerRegion(it) if it == keyring);
        let is_taken = |it: &Home| it.later.taken.contains(keyring);
        self.regions.home().is_some_and(is_taken)
            || match self.link_to_other_site() {
                Some(link) => link.shares.contains_key(keyring),
                None => self.places().all().values().any(|it| is_former(&it.kind)),
            }
    }

    pub(super) fn is_new_comparison(&self, new: &Comparison) -> bool {
        let is_known = |it: &Proposal| {
            it.ours.later.difference.as_ref() == Some(&new.difference)
                && it.ours.offer.fingerprint() == new.offer.fingerprint()
        };
        self.regions.partner().map(|it| it.id) == new.pair
            && self.takes_comparison(new.offer.fingerprint())
            && !self.pair_proposal().is_some_and(is_known)
    }

    /// The custodians of both sites must vote again, because the difference has changed.
    pub(super) fn propose_merge(&mut self, entry: Entry, new: &Comparison) -> Result<(), Refusal> {
        let home = self.regions.home().ok_or(RegionRefusal::NoHome)?;
        let known = self.pair_proposal().map(|it| &it.ours);
        let web = known.map(|it| &it.web);
        let web = web.or(self.regions.partner().map(|it| &it.own_web));
        let wish = PairWish {
            web: web.cloned().unwrap_or_default(),
            other_name: known.map(|it| it.other_name.clone()),
            offer: new.offer.clone(),
            contact: new.contact.clone(),
        };
        let mut ours = self.own_site(entry, home, &wish)?;
        ours.later.difference = Some(new.difference.clone());
        self.put_proposal(Some(Proposal::new(ours, true, home.salt(), entry.time)));
        Ok(())
    }

    /// Links the other site in place of its earlier link. It first hands back what it keeps.
    pub(super) fn await_return(
        &mut self,
        entry: Entry,
        home: &Home,
        (ours, theirs, partner): (&Site, &Site, &Partner),
    ) {
        let earlier = self.link_to_other_site().cloned();
        let open = earlier.iter().flat_map(|it| &it.shares);
        let open = open.filter(|(_, it)| it.is_open());
        let mut terms: BTreeMap<_, _> = open
            .map(|(it, share)| (it.clone(), share.terms()))
            .collect();
        for (keyring, theirs) in theirs.keyrings.iter().filter(|(it, _)| self.has_shared(it)) {
            let share = earlier.as_ref().and_then(|it| it.shares.get(keyring));
            let own = share.map(Share::terms);
            let own = own.or(home.merging().terms.get(keyring).copied());
            terms.insert(keyring.clone(), own.unwrap_or(*theirs));
        }
        let keyrings = terms.keys().map(|it| (it.clone(), NO_COPY));
        // A restored site lacks what only its regions have.
        let returned = self.shared.base.split().map(|it| &it.returned);
        let is_missing = |(name, cluster): &(RegionName, ClusterId)| {
            *name != partner.own_name
                && Some(*cluster) != self.cluster
                && returned.is_none_or(|it| !it.contains(cluster))
        };
        let regions = theirs.later.awaited.clone().into_iter().filter(is_missing);
        let mut awaited: Vec<_> = regions.collect();
        awaited.push((partner.name.clone(), home.cluster));
        self.begin_split((entry, TimeMs(0)), Basis::Unknown, keyrings, awaited);
        if let Some(mut split) = self.shared.base.split().cloned() {
            let signed = ours.later.difference.as_ref();
            split.erasures = signed.map_or_default(Summary::erasures);
            self.shared.base.put_split(&mut self.shared.rows, split);
        }
        terms.retain(|keyring, _: &mut ShareTerms| self.can_share(keyring));
        let percent = earlier
            .as_ref()
            .map_or(home.quota_percent, |it| it.quota_percent);
        let percent = if percent == 0 {
            QUOTA_PERCENT_DEFAULT
        } else {
            percent
        };
        let (regions, shared) = (&mut self.regions, &mut self.shared);
        regions.abandon(shared, entry, |it| it.offer.region == home.cluster);
        let kept = theirs.keyrings.keys().cloned();
        regions.reinstate(shared, (entry, partner), (kept, terms), Some(percent));
    }

    pub(super) fn can_share(&self, keyring: &KeyringName) -> bool {
        self.check_can_share(keyring).is_ok()
    }

    pub(super) fn check_can_share(&self, keyring: &KeyringName) -> Result<(), RegionRefusal> {
        let prefix = format!("{keyring}/");
        let mut keys = self.keys.list(&prefix, None);
        keys.try_for_each(|key| check_shareable(key, 0, self.level()))
    }

    /// Whether a merge may replace this link: it leads to the other site, which can no longer serve under it.
    pub(super) fn is_replaceable(&self, link: &Link) -> bool {
        self.has(Feature::Merges)
            && self.regions.partner_with(link.id).is_some()
            && link.shares.values().all(|it| it.leases.have_ended())
    }

    /// A vote keeps the difference as it is, unless this site's keys have changed.
    fn takes_comparison(&self, own: Fingerprint) -> bool {
        let is_open = |it: &Proposal| {
            it.is_own
                && it.ours.is_home
                && (it.votes == Votes::default() || it.ours.offer.fingerprint() != own)
        };
        self.is_home_that_merges()
            && self
                .link_to_other_site()
                .is_none_or(|it| self.is_replaceable(it))
            && (self.pair_proposal()).map_or(self.regions.partner().is_some(), is_open)
    }

    fn link_to_other_site(&self) -> Option<&Link> {
        let (other, mut links) = (self.regions.home()?.cluster, self.regions.links().values());
        links.find(|it| it.offer.region == other)
    }
}
