//! A home hears that another cluster has its keyrings now, and stops them. Its custodians can take them back (docs/adr/0079).

use super::State;
use crate::audit::{Note, Replay, Replayed};
use crate::entry::Entry;
use crate::ids::Fingerprint;
use crate::keys::BlockOwner;
use crate::level::Feature;
use crate::names::{KeyringName, PrincipalName};
use crate::refusal::Refusal;
use crate::regions::{
    Ballot, Claim, CounterClaim, Decision, Fence, Home, LinkState, Partner, Proof, Share,
    ShareTerms,
};
use conclave_record::{AuditOperation as Op, AuditRecord};
use std::collections::BTreeSet;

impl State {
    pub(super) fn is_new_claim(&self, id: Fingerprint, claim: &Claim) -> bool {
        let fence = self.regions.fence();
        let is_fenced =
            |it: &KeyringName| fence.is_some_and(|fence| fence.keyrings.contains_key(it));
        let stops_more = || !self.claimed(id, claim).iter().all(is_fenced);
        let Some(partner) = self.regions.partner_with(id) else {
            let link = self.regions.link(id);
            let former = self.regions.former_with(id);
            let is_outdated = former.zip(claim.epoch).is_some_and(|(former, epoch)| {
                epoch < former.epoch || (epoch == former.epoch && self.wins_tie(former))
            });
            return !is_outdated
                && (link.is_some_and(|(_, it)| it.state != LinkState::TakenOver) || stops_more());
        };
        let is_new = match (claim.epoch, self.followed()) {
            (Some(epoch), _) if epoch != partner.epoch => epoch > partner.epoch,
            // The other site has taken over, although this one had stepped down for it.
            (_, Ok(home)) => {
                claim.has_taken_over && !home.keyrings.is_empty() && !home.keeps_keys_of_another()
            }
            (Some(_), Err(_)) if !self.has(Feature::Merges) => false,
            (Some(_), Err(_)) if fence.is_some() => stops_more() || !self.yields_to(id),
            (Some(_), Err(_)) => claim.has_taken_over && !self.wins_tie(partner),
            (None, Err(_)) => stops_more(),
        };
        is_new && claim.since > partner.proposed
    }

    /// Restores can lead both sites to one epoch.
    fn wins_tie(&self, other: &Partner) -> bool {
        let home = self.regions.home();
        self.regions.fence().is_none()
            && home.is_some_and(|it| !it.later.taken.is_empty())
            && Some(other.proof.offer.region) <= self.cluster
    }

    pub(super) fn hear_claim(&mut self, entry: Entry, id: Fingerprint, claim: &Claim) {
        let Some((name, offer)) = self.regions.announcer(id) else {
            return;
        };
        let (name, offer, keyrings) = (name.clone(), offer.clone(), self.claimed(id, claim));
        let home = self
            .regions
            .home()
            .filter(|_| self.regions.partner_with(id).is_some());
        if let Some(mut home) = home.cloned() {
            // The other site has all that came before the restore.
            let restore = self.shared.base.split().and_then(|split| split.restore);
            if restore.is_some() && self.has_ended_split(&home, claim) {
                self.move_base_up(restore);
            }
            if let Some(partner) = &mut home.later.partner {
                partner.epoch = partner.epoch.max(claim.epoch.unwrap_or(0));
                (partner.handover, partner.switching_until) = Default::default();
            }
            // A standby has nothing to stop. But the new home knows nothing of its copy.
            let is_standby = !home.has_taken_over;
            home.keep_keyrings();
            self.put_home(home);
            if is_standby {
                return;
            }
        }
        let home = self.regions.former_with(id).and(self.regions.home());
        if let Some(mut home) = home.cloned() {
            if let Some(former) = home.last_partner_mut() {
                former.epoch = former.epoch.max(claim.epoch.unwrap_or(0));
            }
            self.put_home(home);
        }
        if self.has(Feature::Merges) && self.pair_proposal().is_some_and(|it| it.is_own) {
            self.put_proposal(None);
        }
        let known = self.regions.fence().cloned();
        let mut fence = known.unwrap_or_else(|| Fence::new(entry.revision));
        let link = self.regions.link(id).map(|(_, it)| it);
        let new = keyrings
            .iter()
            .filter(|it| !fence.keyrings.contains_key(*it));
        let new: Vec<_> = new.collect();
        for keyring in &new {
            let share = link.and_then(|it| it.shares.get(*keyring));
            // After taking its keyrings back, this site has no link.
            let kept = || self.regions.home()?.merging().terms.get(*keyring).copied();
            let terms = share.map(Share::terms).or_else(kept).unwrap_or_default();
            fence.keyrings.insert((*keyring).clone(), terms);
        }
        let words = format!("site {name} has taken the keyring over");
        self.change_owner(entry, new.into_iter(), Op::Fence, &words);
        self.regions.note_takeover(&mut self.shared, id);
        fence.by = Some((name, offer));
        self.put_fence(Some(fence));
    }

    /// Whether this site is restored into a split that has ended since: the other site has got a later epoch without a takeover, and a
    /// switchover needs the merge. A takeover that the restore has replayed has no signed claim, and may be later.
    fn has_ended_split(&self, home: &Home, claim: &Claim) -> bool {
        let epoch = self.regions.partner().map(|partner| partner.epoch);
        !claim.has_taken_over && claim.epoch > epoch && home.merging().signed_claim.is_some()
    }

    /// The link under which this site knows the other, if the claim is new.
    pub(super) fn countering_link(&self, counter: &CounterClaim) -> Option<Fingerprint> {
        let home = self
            .regions
            .home()
            .filter(|it| it.cluster == counter.offer.region)?;
        let link = self.regions.link_of(home.cluster)?;
        (self.is_home_that_merges() && self.is_new_claim(link, &counter.claim)).then_some(link)
    }

    /// From now on, the other site's calls count under its present keys.
    pub(super) fn hear_counter_claim(&mut self, entry: Entry, counter: &CounterClaim) {
        let Some(link) = self.countering_link(counter) else {
            return;
        };
        self.hear_claim(entry, link, &counter.claim);
        if let Some(mut fence) = self.regions.fence().cloned() {
            fence.by = fence.by.map(|(name, _)| (name, counter.offer.clone()));
            self.put_fence(Some(fence));
        }
    }

    /// Counts a custodian's vote in a fenced cluster.
    pub(super) fn vote_to_take_back(
        &mut self,
        entry: Entry,
        mut fence: Fence,
        vote: (&PrincipalName, &Proof),
        note: &mut Note,
    ) -> Result<(), Refusal> {
        let decision = Decision::TakeOver.text(fence.cluster(), fence.since);
        let mut ballot = Ballot::new(entry, self.cluster, &self.custodians, vote, note);
        let unkept = &mut crate::custody::Signatures::new();
        if !fence.votes.add(&mut ballot, &decision, unkept)? {
            self.put_fence(Some(fence));
            return Ok(());
        }
        let mut links = self.regions.links().values();
        let link = links.find(|it| it.offer.region == fence.cluster());
        let percent = link.map(|it| it.quota_percent);
        (self.regions).abandon(&mut self.shared, entry, |it| {
            it.state == LinkState::TakenOver
        });
        for keyring in fence.keyrings.keys() {
            self.take_keyring(entry, keyring, BlockOwner::Home);
        }
        let words = format!("taken back from cluster {}", fence.cluster());
        self.change_owner(entry, fence.keyrings.keys(), Op::StepUp, &words);
        let home = self.regions.home();
        if let Some(mut home) = home.filter(|it| it.cluster == fence.cluster()).cloned() {
            home.note_takeover(entry.revision, fence.keyrings.keys().cloned().collect());
            if self.has(Feature::Merges) {
                // The other site gets its part and its leases as before.
                if let Some(percent) = percent {
                    (home.quota_percent, home.merging_mut().terms) = (percent, fence.keyrings);
                }
                self.begin_split_with(entry, entry.time, &home);
            }
            self.put_home(home);
        }
        self.regions.put_proposal(&mut self.shared.rows, None);
        self.put_fence(None);
        Ok(())
    }

    /// For a restore. A cluster that had stepped down comes back fenced, because it has missed what the other site has done.
    pub(super) fn change_owner_again(
        &mut self,
        entry: Entry,
        record: &AuditRecord,
        operation: Op,
    ) -> Replay {
        let keyring =
            KeyringName::new(&record.keyring).map_err(|_| record.unreadable("keyring"))?;
        let known = self.regions.fence().cloned();
        let mut fence = known.unwrap_or_else(|| Fence::new(entry.revision));
        let followed = self.followed().ok().cloned();
        match (operation == Op::StepUp, followed) {
            (true, Some(home)) => self.take_over(entry, home),
            (true, None) => {
                if fence.keyrings.remove(&keyring).is_some() {
                    self.take_keyring(entry, &keyring, BlockOwner::Home);
                }
            }
            (false, Some(_)) => return Ok(Replayed::Needless),
            (false, None) => {
                (self.keys).set_of_home(&mut self.shared, entry, &keyring, true);
                fence.keyrings.insert(keyring, ShareTerms::default());
            }
        }
        self.put_fence(Some(fence));
        Ok(Replayed::Done)
    }

    /// A fence without keyrings is none.
    pub(super) fn put_fence(&mut self, fence: Option<Fence>) {
        let fence = fence.filter(|it| !it.keyrings.is_empty());
        self.regions.put_fence(&mut self.shared.rows, fence);
        self.follow_with_rules();
    }

    /// A region can stop only the keyrings that it has got, or that it still keeps from an earlier link. A restore ends all shares, but
    /// the region has not heard of that.
    fn claimed(&self, id: Fingerprint, claim: &Claim) -> BTreeSet<KeyringName> {
        let link = self.regions.link(id).map(|(_, it)| it);
        let home = self.regions.former_with(id).and(self.regions.home());
        let is_kept = |keyring: &KeyringName| {
            self.has(Feature::Merges) && self.regions.check_hand_back(id, keyring).is_ok()
        };
        let has_got = |keyring: &&KeyringName| {
            let share = link.and_then(|it| it.shares.get(*keyring));
            let is_restored = link.is_some_and(|it| it.state == LinkState::Broken);
            self.regions.partner_with(id).is_some()
                || home.is_some_and(|it| it.later.taken.contains(*keyring))
                || share.is_some_and(|it| it.is_open() || is_restored)
                || is_kept(keyring)
        };
        claim.keyrings.iter().filter(has_got).cloned().collect()
    }
}
