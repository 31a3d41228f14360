//! Two clusters become a pair: a region and its home, or a cluster that has taken over and its former home (docs/adr/0079).

use super::State;
use crate::access::RulesChange;
use crate::audit::Note;
use crate::codec::Later;
use crate::entry::Entry;
use crate::ids::{Fingerprint, Revision};
use crate::level::Feature;
use crate::limits::{PROPOSAL_LIFE_MS, REGIONS_MAX, RULES_PER_CHANGE_MAX};
use crate::names::{KeyringName, PrincipalName, RegionName};
use crate::refusal::{PairRefusal, Refusal, RegionRefusal};
use crate::regions::{
    Ballot, Home, LinkState, MergeFields, PairWish, Partner, Proof, Proposal, Role, ShareTerms,
    Site, authority_digests,
};
use crate::rules::EVERY;
use conclave_record::AuditOperation as Op;
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// A proposal lasts for a day. That of a region also ends when its own rules on `*` change, because home would get the old ones.
    /// An approved one ends with the shares, because new custodians inherit only pairs that have formed.
    pub fn pair_proposal(&self) -> Option<&Proposal> {
        self.regions.proposal().filter(|it| {
            let has_own_rules = self.access.of_home().is_some();
            let custody = self
                .custody()
                .filter(|_| self.handover_of_shares().is_none());
            let votes_count = custody.is_some_and(|now| it.votes.missing(now, self.time) == 0);
            self.time.0.abs_diff(it.at.0) < PROPOSAL_LIFE_MS
                && (votes_count || !it.is_approved)
                && !(has_own_rules && self.access.changed(EVERY) > it.ours.since)
        })
    }

    /// Whether the sites are a pair, and neither has taken over since.
    pub fn is_paired(&self) -> bool {
        let follows = |it: &Home| it.later.partner.is_some() && !it.keeps_keys_of_another();
        self.regions.standby().is_some() || self.followed().is_ok_and(follows)
    }

    pub(super) fn propose_pair(&mut self, entry: Entry, wish: &PairWish) -> Result<(), Refusal> {
        let mut home = self.regions.home().ok_or(RegionRefusal::NoHome)?.clone();
        if let Some(partner) = home.later.partner.as_mut().filter(|_| self.is_paired()) {
            partner.own_web.clone_from(&wish.web);
            self.put_home(home);
            return Ok(());
        }
        let mut ours = self.own_site(entry, &home, wish)?;
        let known = self.pair_proposal().filter(|it| it.is_own).cloned();
        // A repetition keeps the votes.
        if let Some(known) = &known {
            (ours.since, ours.later) = (known.ours.since, known.ours.later.clone());
        }
        let proposal = if let Some(known) = known.filter(|it| it.ours.digest() == ours.digest()) {
            Proposal { ours, ..known }
        } else {
            ours.since = entry.revision;
            Proposal::new(ours, true, home.salt(), entry.time)
        };
        self.put_proposal(Some(proposal));
        Ok(())
    }

    pub(super) fn approve_pair(
        &mut self,
        entry: Entry,
        fingerprint: Fingerprint,
        vote: (&PrincipalName, &Proof),
        note: &mut Note,
    ) -> Result<(), Refusal> {
        self.check_no_new_shares(vote.1)?;
        let mut proposal = self.pair_proposal().ok_or(PairRefusal::NoProposal)?.clone();
        let decision = proposal.decision().ok_or(PairRefusal::NoAnswer)?;
        if !decision.starts_with(&Proposal::decision_prefix(fingerprint)) {
            return Err(PairRefusal::OtherFingerprint.into());
        }
        let mut ballot = Ballot::new(entry, self.cluster, &self.custodians, vote, note);
        let signatures = &mut proposal.signatures;
        proposal.is_approved |= proposal.votes.add(&mut ballot, &decision, signatures)?;
        self.put_proposal(Some(proposal));
        Ok(())
    }

    /// Refuses the proposal of another cluster, if this one cannot take the role that is left for it. Returns the name of that cluster.
    pub(super) fn check_proposal(&self, theirs: &Site) -> Result<&RegionName, Refusal> {
        let (cluster, merges) = (theirs.offer.region, self.has(Feature::Merges));
        let known = self
            .regions
            .link_of(cluster)
            .filter(|_| merges && theirs.is_home);
        let id = known.unwrap_or(theirs.offer.fingerprint());
        let (name, _) = (self.regions.announcer(id)).ok_or(RegionRefusal::UnknownLink)?;
        let home = self.regions.home();
        if let Some(other) = home.filter(|it| it.cluster != cluster) {
            return Err(PairRefusal::KnowsAnother(other.cluster).into());
        }
        let rival = self.pair_proposal().filter(|it| !it.is_own);
        if let Some(rival) = rival.filter(|it| it.ours.other_name != *name) {
            return Err(PairRefusal::Rival(rival.ours.other_name.clone()).into());
        }
        let links = self.regions.links();
        if theirs.other_name == *name || (!theirs.is_home && links.contains_key(&theirs.other_name))
        {
            return Err(PairRefusal::NameTaken(theirs.other_name.clone()).into());
        }
        let fence = self.regions.fence();
        if !theirs.is_home {
            let is_linked =
                (self.regions.link(id)).is_some_and(|(_, it)| it.state == LinkState::Linked);
            return match (fence, is_linked) {
                (Some(_), _) => Err(PairRefusal::Fenced.into()),
                (None, false) => Err(RegionRefusal::NotLinked(name.clone()).into()),
                (None, true) => Ok(name),
            };
        }
        if merges && self.regions.role() == Role::Home && self.regions.partner().is_some() {
            return Err(PairRefusal::IsHome.into());
        }
        let is_fenced =
            |it: &KeyringName| fence.is_some_and(|fence| fence.keyrings.contains_key(it));
        let mut shares = self
            .regions
            .shares()
            .filter(|(it, ..)| !merges || *it != name);
        match shares.find(|(_, keyring, share)| share.is_running() && !is_fenced(keyring)) {
            Some((region, keyring, _)) => {
                Err(PairRefusal::StillShares(region.clone(), keyring.clone()).into())
            }
            None => Ok(name),
        }
    }

    /// The keyrings that this cluster would hand back as the standby, each with the terms of its last share.
    pub(super) fn keyrings_to_hand_back(&self) -> BTreeMap<KeyringName, ShareTerms> {
        let copies = self
            .regions
            .home()
            .into_iter()
            .flat_map(|it| it.keyrings.keys());
        let mut all: BTreeMap<_, _> = copies
            .map(|it| (it.clone(), ShareTerms::default()))
            .collect();
        all.extend(
            self.regions
                .fence()
                .into_iter()
                .flat_map(|it| it.keyrings.clone()),
        );
        all
    }

    /// In the site that was called, when the custodians of both have approved.
    pub(super) fn form_pair(&mut self, entry: Entry, proposal: &Proposal) -> Result<(), Refusal> {
        let (theirs, partner) = proposal.partner().ok_or(Refusal::Conflict)?;
        let mut home = self.regions.home().cloned().unwrap_or_else(|| {
            let mut home = Home::new(theirs.offer.region, entry.revision);
            (home.has_taken_over, home.later.salt) = (true, Some(proposal.salt));
            home
        });
        let merges = self.has(Feature::Merges);
        if !merges || !theirs.web.is_empty() {
            home.web.clone_from(&theirs.web);
        }
        home.contact = theirs.contact.clone();
        home.later.vouched_authorities = authority_digests(home.trust());
        if theirs.is_home {
            self.regions.abandon(&mut self.shared, entry, |_| true);
            let copies = home.keyrings.clone();
            if merges {
                let merging = home.merging_mut();
                merging.was_home |= self.regions.role() == Role::Fenced;
                merging.signed_claim = None;
            }
            home.become_region();
            home.reserve(self.keyrings_to_hand_back().into_keys().collect());
            if merges {
                // The merge needs to know how new each copy is.
                home.keyrings.extend(copies);
                home.keep_keyrings();
            }
            self.regions.put_fence(&mut self.shared.rows, None);
        } else {
            let link = self.regions.link(theirs.offer.fingerprint());
            let link = link.ok_or(RegionRefusal::UnknownLink)?.1.clone();
            let change = RulesChange {
                add: theirs.rules.clone(),
                ..RulesChange::default()
            };
            if !change.add.is_empty() {
                let add = self.check_rules_change(&change)?;
                self.change_rules_as_node(entry, &BTreeSet::new(), &add);
            }
            self.regions.make_standby(&mut self.shared, &partner, link);
        }
        self.begin_pair(entry, &mut home, partner);
        self.put_home(home);
        Ok(())
    }

    /// In the cluster that has taken over, when the former home has become its standby.
    pub(super) fn reinstate(&mut self, entry: Entry, proposal: &Proposal) -> Result<(), Refusal> {
        let (theirs, partner) = proposal.partner().ok_or(Refusal::Conflict)?;
        let mut home = self.regions.home().ok_or(RegionRefusal::NoHome)?.clone();
        self.check_room_for(&home, &partner.name)?;
        if self.has(Feature::Merges) {
            self.await_return(entry, &home, (&proposal.ours, theirs, &partner));
            *home.merging_mut() = MergeFields::default();
        } else {
            let mut terms = theirs.keyrings.clone();
            terms.retain(|it, _| home.later.taken.contains(it) && self.can_share(it));
            let kept = theirs.keyrings.keys().cloned();
            (self.regions).reinstate(&mut self.shared, (entry, &partner), (kept, terms), None);
        }
        home.later.taken.clear();
        home.contact.clone_from(&theirs.contact);
        self.begin_pair(entry, &mut home, partner);
        self.put_home(home);
        Ok(())
    }

    /// In a region whose home has formed the pair. The copy has home's rules of that moment or later, which replace the region's own.
    pub(super) fn become_standby(&mut self, entry: Entry, home: &mut Home, id: Fingerprint) {
        let proposal = self.pair_proposal().filter(|it| it.id() == Some(id));
        let Some((_, partner)) = proposal.and_then(Proposal::partner) else {
            return;
        };
        let own = self.access.rules_on(EVERY);
        let lacking = own.filter(|it| self.access.of_home().is_some_and(|home| !home.contains(it)));
        let lacking = lacking.cloned().collect();
        self.join_rules(entry);
        (home.above, home.other) = (Revision(0), None);
        self.begin_pair(entry, home, partner);
        self.change_rules_as_node(entry, &lacking, &BTreeSet::new());
    }

    pub(super) fn put_proposal(&mut self, proposal: Option<Proposal>) {
        self.regions.put_proposal(&mut self.shared.rows, proposal);
    }

    /// The other site's callers count here until an administrator leaves it.
    pub(super) fn end_pair(&mut self) {
        self.put_proposal(None);
        if let Some(mut home) = self.regions.home().cloned()
            && home.later.partner.take().is_some()
        {
            self.put_home(home);
        }
    }

    /// The claims of the other site of a pair that new secrets have ended count no longer.
    pub(super) fn forget_former_partner(&mut self) {
        if let Some(mut home) = self.regions.home().cloned()
            && home.merging_mut().former.take().is_some()
        {
            self.put_home(home);
        }
    }

    pub(super) fn end_pair_for_new_secrets(&mut self) {
        let partner = self.regions.partner().filter(|_| self.has(Feature::Merges));
        let former = partner.cloned();
        self.end_pair();
        if let (Some(former), Some(mut home)) = (former, self.regions.home().cloned()) {
            home.merging_mut().former = Some(former.into());
            self.put_home(home);
        }
    }

    fn begin_pair(&mut self, entry: Entry, home: &mut Home, partner: Partner) {
        let note = Note::of(partner.proof.decision.clone());
        self.shared.record_event(entry, Op::FormPair, note);
        (home.later.partner, home.later.shares_rules) = (Some(partner.into()), true);
        home.merging_mut().former = None;
        self.put_proposal(None);
    }

    pub(super) fn own_site(
        &self,
        entry: Entry,
        home: &Home,
        wish: &PairWish,
    ) -> Result<Site, Refusal> {
        if self.regions.fence().is_some() || home.keeps_keys_of_another() {
            return Err(PairRefusal::Fenced.into());
        }
        let name = wish.other_name.clone().or(home.named().map(|it| it.0));
        let other_name = name.ok_or(Refusal::Conflict)?;
        self.check_room_for(home, &other_name)?;
        let own = self.access.rules_on(EVERY);
        let rules = own.filter(|it| self.access.of_home().is_some_and(|home| !home.contains(it)));
        let rules: BTreeSet<_> = rules.cloned().collect();
        if rules.len() > RULES_PER_CHANGE_MAX {
            return Err(PairRefusal::TooManyRules.into());
        }
        Ok(Site {
            offer: wish.offer.clone(),
            contact: wish.contact.clone(),
            web: wish.web.clone(),
            other_name,
            since: entry.revision,
            epoch: self.regions.last_epoch(),
            is_home: home.has_taken_over,
            rules,
            keyrings: BTreeMap::new(),
            later: Later::default(),
        })
    }

    /// Refuses a name or a cluster that has a link already.
    fn check_room_for(&self, home: &Home, name: &RegionName) -> Result<(), RegionRefusal> {
        let links = self.regions.links();
        let mut taken = links.iter().filter(|(_, it)| !self.is_replaceable(it));
        match taken.find(|(it, link)| *it == name || link.offer.region == home.cluster) {
            Some((taken, _)) => Err(RegionRefusal::Exists(taken.clone())),
            None if links.len() >= REGIONS_MAX => Err(RegionRefusal::TooManyRegions),
            None => Ok(()),
        }
    }
}
