//! What no later state takes back. Signatures and tags stay valid after the thing that they allow has ended, so a forged snapshot could
//! bring it back. A node that has seen the end refuses such a snapshot (docs/adr/0066).

use super::State;
use crate::custody::Custody;
use crate::ids::Revision;
use crate::names::RegionName;
use crate::regions::{Link, LinkState};

impl State {
    /// Says what `later` undoes, if it cannot have followed from this state. `applied` is the last entry of this state.
    pub fn undone_by(&self, later: &Self, applied: Revision) -> Option<String> {
        // Until all have confirmed, the ceremony can be held again.
        let is_signed = |it: &&Custody| it.signers().is_some() && it.unconfirmed().is_none();
        let ours = self.custody().filter(is_signed)?;
        let Some(theirs) = later.custody().filter(is_signed) else {
            return Some("it does not require the custodians' signatures".to_owned());
        };
        if is_older(theirs, ours) {
            return Some("it has a root key, a KEK or a service key that was replaced".to_owned());
        }
        if !self.may_get_pair_of(later, applied) {
            return Some("it has a pair or an epoch that has ended".to_owned());
        }
        for (name, link) in later.all_links() {
            let added = link.added_at();
            let mut known = self.all_links();
            let known = known.find(|(of, it)| *of == name && it.added_at() == added);
            let is_revived = if added <= applied {
                known.is_none_or(|(_, it)| has_ended(it) && !has_ended(link))
            } else {
                self.has_spent_voucher(link, applied)
            };
            if is_revived {
                return Some(format!("it links region {name}, which was removed"));
            }
        }
        let home = later.regions.home().filter(|it| it.since <= applied)?;
        let known = self.regions.home().filter(|it| it.since == home.since);
        // Only a pair makes a home a region again.
        let has_stepped_down = home.later.shares_rules;
        known
            .is_none_or(|it| it.has_taken_over && !home.has_taken_over && !has_stepped_down)
            .then(|| "it follows a home that this cluster has left".to_owned())
    }

    /// With the links that this site is handing over, because it vouches for them.
    fn all_links(&self) -> impl Iterator<Item = (&RegionName, &Link)> {
        let handed = self.regions.handover().into_iter().flat_map(|it| &it.links);
        let handed = handed.filter(|(_, it)| !it.is_to_other_site());
        self.regions.links().iter().chain(handed)
    }

    /// The entries that began this cluster's pair and its proposal.
    fn pairs_since(&self) -> impl Iterator<Item = Revision> {
        let pair = self.regions.partner().map(|it| it.proof.since);
        pair.into_iter()
            .chain(self.regions.proposal().map(|it| it.ours.since))
    }

    fn may_have_pair(&self, since: Revision, applied: Revision) -> bool {
        since > applied || self.pairs_since().any(|it| it == since)
    }

    fn may_get_pair_of(&self, later: &Self, applied: Revision) -> bool {
        let partners = self.regions.partner().zip(later.regions.partner());
        let goes_back = partners.is_some_and(|(ours, theirs)| {
            theirs.proof.since <= applied && theirs.epoch < ours.epoch
        });
        !goes_back
            && later
                .pairs_since()
                .all(|it| self.may_have_pair(it, applied))
    }

    /// A voucher does not name the entry that has added its link. So a forged row could offer an old one as new.
    fn has_spent_voucher(&self, link: &Link, applied: Revision) -> bool {
        link.later.voucher.as_ref().is_some_and(|voucher| {
            let since = voucher.proof.since;
            let present = self.regions.partner().filter(|it| it.proof.since == since);
            let is_old = present.is_some_and(|it| link.later.epoch <= it.epoch);
            !self.may_have_pair(since, applied) || (is_old && !link.is_to_other_site())
        })
    }
}

fn is_older(one: &Custody, other: &Custody) -> bool {
    let kek = |it: &Custody| (it.wrapped.software_kek.kek, it.old_kek().is_none());
    one.generation < other.generation
        || one.service_number() < other.service_number()
        || kek(one) < kek(other)
}

fn has_ended(link: &Link) -> bool {
    let is_emptied = link.state == LinkState::Removed && link.open_keyrings().1.is_empty();
    is_emptied || matches!(link.state, LinkState::Broken | LinkState::TakenOver)
}
