//! What this cluster announces to the other site, and what it does with the announcements and answers that it gets (docs/adr/0079).

use super::State;
use crate::codec::Later;
use crate::entry::Entry;
use crate::ids::{Fingerprint, Revision};
use crate::level::Feature;
use crate::refusal::{Malformation, Refusal};
use crate::regions::{
    Announcement, Answer, Claim, LinkState, PairEvent, Proposal, Role, Site, SiteFields,
};

impl State {
    /// The node adds the link and the contact. `None` if there is nobody to call.
    pub fn announcement(&self) -> Option<Announcement> {
        let (home, partner) = (self.regions.home()?, self.regions.partner());
        let own = self.pair_proposal().filter(|it| it.is_own);
        let merges = self.is_home_that_merges();
        // Custodians get nothing to sign before a node has compared the sites.
        let proposal = own.filter(|it| !merges || it.is_approved || it.difference().is_some());
        let shared = self.regions.standby().map(|(_, it)| it.open_keyrings().1);
        // The other site may be restored, too, from a time when it was home.
        let broken = partner.and_then(|it| self.regions.links().get(&it.name));
        let broken = broken.filter(|it| merges && it.state == LinkState::Broken);
        let shared = shared.or(broken.map(|it| it.shares.keys().cloned().collect()));
        let taken = home.later.taken.iter().cloned();
        let claim = Claim {
            keyrings: taken.chain(shared.into_iter().flatten()).collect(),
            since: home.later.home_since,
            epoch: home.last_partner().map(|it| it.epoch),
            has_taken_over: !home.later.taken.is_empty(),
        };
        let claims = !claim.keyrings.is_empty() && self.regions.fence().is_none();
        let is_in_pair = partner.is_some() && (merges || !home.has_taken_over);
        (claims || is_in_pair || own.is_some()).then(|| Announcement {
            claim: claims.then_some(claim),
            web: partner.map_or_default(|it| it.own_web.clone()),
            site: proposal.map(|it| it.ours.clone()),
            approved: proposal.filter(|it| it.is_approved).and_then(Proposal::id),
            ..Announcement::default()
        })
    }

    /// `known` is the link under which this site knows the caller.
    pub fn answer_to(&self, link: Fingerprint, known: Fingerprint) -> Answer {
        let is_its = |it: &&Proposal| {
            let theirs = it.theirs.as_ref();
            !it.is_own && theirs.is_some_and(|it| it.offer.fingerprint() == link)
        };
        let home = self.regions.home();
        Answer {
            pair: self.regions.partner_with(known).map(|it| it.id),
            site: (self.pair_proposal().filter(is_its)).map(|it| it.ours.clone()),
            contact: home.map_or_default(|it| it.contact.digest()),
            later: Later::default(),
        }
    }

    /// The claim of a takeover that no node has signed yet.
    pub fn unsigned_claim(&self) -> Option<Claim> {
        let home = self.regions.home().filter(|_| self.has(Feature::Merges))?;
        let claim = self.announcement()?.claim;
        claim.filter(|it| it.has_taken_over && home.merging().signed_claim.is_none())
    }

    /// Whether this site is not home for the cluster that has this link. Then that cluster may read its states.
    pub fn yields_to(&self, link: Fingerprint) -> bool {
        let by = self.regions.fence().and_then(|it| it.by.as_ref());
        by.is_some_and(|(_, it)| it.fingerprint() == link)
            || (self.regions.role() == Role::Standby && self.regions.partner_with(link).is_some())
    }

    /// Whether the event would change anything. Sites repeat their announcements, and a node commits only news.
    pub fn is_news(&self, event: &PairEvent) -> Result<bool, Refusal> {
        self.require(Feature::Pairs)?;
        if event.since() > self.level() {
            self.require(Feature::Merges)?;
        }
        if !event.is_bounded() {
            return Err(Refusal::Malformed(Malformation::Text));
        }
        Ok(match event {
            PairEvent::Claimed(link, claim) => self.is_new_claim(*link, claim),
            PairEvent::Signed(it) => self.unsigned_claim().as_ref() == Some(&it.claim),
            PairEvent::Compared(it) => self.is_new_comparison(it),
            PairEvent::Countered(it) => self.countering_link(it).is_some(),
            PairEvent::Reachable(link, contact, web) => {
                let is_standby = self.regions.standby().is_some_and(|(_, it)| it.id == *link);
                self.regions.home().is_some_and(|home| {
                    let has_moved = !web.is_empty() && *web != home.web;
                    is_standby
                        && (has_moved || contact.as_ref().is_some_and(|it| *it != home.contact))
                })
            }
            PairEvent::Proposed {
                theirs, approved, ..
            } => self.is_new_proposal(theirs, *approved)?,
            PairEvent::Answered((pair, proposed), answer) => {
                let is_new = |it: &Proposal| {
                    let is_formed = it.ours.is_home && it.is_approved && it.id() == answer.pair;
                    is_formed || (answer.site.is_some() && answer.site != it.theirs)
                };
                self.own_proposal(*proposed).is_some_and(is_new) || self.has_ended(*pair, answer)
            }
        })
    }

    pub(super) fn apply_pair_event(
        &mut self,
        entry: Entry,
        event: &PairEvent,
    ) -> Result<(), Refusal> {
        if !self.is_news(event)? {
            return Ok(());
        }
        match event {
            PairEvent::Claimed(link, claim) => self.hear_claim(entry, *link, claim),
            PairEvent::Signed(signed) => {
                let mut home = self.regions.home().ok_or(Refusal::Conflict)?.clone();
                home.merging_mut().signed_claim = Some(signed.clone().into());
                self.put_home(home);
            }
            PairEvent::Countered(counter) => self.hear_counter_claim(entry, counter),
            PairEvent::Compared(comparison) => return self.propose_merge(entry, comparison),
            PairEvent::Reachable(_, contact, web) => {
                let mut home = self.regions.home().ok_or(Refusal::Conflict)?.clone();
                home.contact = contact.clone().unwrap_or(home.contact);
                if !web.is_empty() {
                    home.web.clone_from(web);
                }
                self.put_home(home);
            }
            PairEvent::Proposed {
                theirs,
                approved,
                offer,
                salt,
                contact,
            } => {
                let ours = Site {
                    offer: offer.clone(),
                    contact: contact.clone(),
                    web: Vec::new(),
                    other_name: self.check_proposal(theirs)?.clone(),
                    since: entry.revision,
                    epoch: self.regions.last_epoch(),
                    is_home: !theirs.is_home,
                    rules: std::collections::BTreeSet::new(),
                    keyrings: self.keyrings_to_hand_back(),
                    later: Later(self.site_fields()),
                };
                let new = || Proposal::new(ours, false, *salt, entry.time);
                let mut proposal = self.proposal_of(theirs).cloned().unwrap_or_else(new);
                proposal.theirs = Some(theirs.clone());
                if proposal.is_approved && proposal.id() == *approved {
                    return self.form_pair(entry, &proposal);
                }
                self.put_proposal(Some(proposal));
            }
            PairEvent::Answered((pair, _), answer) if self.has_ended(*pair, answer) => {
                self.end_pair();
            }
            PairEvent::Answered((_, proposed), answer) => {
                let mut proposal = self
                    .own_proposal(*proposed)
                    .ok_or(Refusal::Conflict)?
                    .clone();
                let Some(site) = &answer.site else {
                    return self.reinstate(entry, &proposal);
                };
                proposal.take_answer(site);
                self.put_proposal(Some(proposal));
            }
        }
        Ok(())
    }

    fn is_new_proposal(
        &self,
        theirs: &Site,
        approved: Option<Fingerprint>,
    ) -> Result<bool, Refusal> {
        let link = theirs.offer.fingerprint();
        // A node that lags may repeat a proposal that has ended.
        let is_formed =
            (self.regions.partner_with(link)).is_some_and(|it| theirs.since <= it.proposed);
        let known = self.pair_proposal().and_then(|it| it.theirs.as_ref());
        let is_older =
            known.is_some_and(|it| it.offer.fingerprint() == link && theirs.since < it.since);
        if is_formed || is_older {
            return Ok(false);
        }
        self.check_proposal(theirs)?;
        Ok(self.proposal_of(theirs).is_none_or(|it| {
            it.theirs.as_ref() != Some(theirs) || (it.is_approved && it.id() == approved)
        }))
    }

    fn site_fields(&self) -> SiteFields {
        let split = self.shared.base.split();
        SiteFields {
            awaited: split.map_or_default(|it| it.awaited.clone()),
            ..SiteFields::default()
        }
    }

    /// The proposal of the other site, unless something has changed on which custodians decide.
    fn proposal_of(&self, theirs: &Site) -> Option<&Proposal> {
        self.pair_proposal().filter(|it| {
            !it.is_own
                && it.theirs.as_ref().map(Site::digest) == Some(theirs.digest())
                && it.ours.keyrings == self.keyrings_to_hand_back()
        })
    }

    fn own_proposal(&self, since: Option<Revision>) -> Option<&Proposal> {
        let proposal = self.pair_proposal();
        proposal.filter(|it| it.is_own && Some(it.ours.since) == since)
    }

    /// In a standby: whether home has ended the pair.
    fn has_ended(&self, pair: Option<Fingerprint>, answer: &Answer) -> bool {
        let partner = self.regions.partner().filter(|it| Some(it.id) == pair);
        partner.is_some() && answer.pair.is_none() && self.followed().is_ok()
    }
}
