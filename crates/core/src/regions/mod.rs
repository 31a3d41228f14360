//! Regions: other clusters that use keyrings of this one under a lease, or the home that this cluster follows (docs/adr/0061). A cluster
//! has links or follows a home, never both. Without either, nothing here runs.

mod announcement;
mod claim;
mod comparison;
mod credential_keys;
mod cursor;
mod decision;
mod encoded;
mod feed;
mod fence;
mod forwarded;
mod hand_back;
mod handover;
mod home;
mod inheritance;
mod lease;
mod link;
mod links;
mod messages;
mod offer;
mod pair;
mod pending;
mod quotas;
mod renewals;
mod reply;
mod role;
mod rows;
mod second_site;
mod step;
mod tracking;
mod votes;
mod voucher;

pub use announcement::{Announcement, Answer, Comparison, PairEvent};
pub use claim::{Claim, CounterClaim, SignedClaim};
pub use comparison::{
    CompareReply, CompareRequest, MergeRequest, SiteProof, StatesCursor, StatesPage,
};
pub(crate) use comparison::{KeyStates, RuleRange, Source, States};
pub use conclave_types::Trust;
pub use credential_keys::{CredentialKeys, CredentialKeysFields, CredentialKeysId};
pub use cursor::{Cursor, Item};
pub(crate) use decision::authorities;
pub use decision::{Decision, authority_digests};
pub use fence::Fence;
pub use forwarded::{ForwardedCall, Topic};
pub(crate) use hand_back::kept_items;
pub(crate) use home::Pass;
pub use home::{Decisions, Home, MergeFields};
pub use inheritance::Inheritance;
pub use lease::{Grant, Lease, Leases, Timer};
pub use link::{Link, LinkState, Share, ShareFields, ShareState, ShareTerms};
pub(crate) use links::unbound;
pub(crate) use messages::EarlierHomes;
pub use messages::{
    Grants, HandBack, Moved, OtherSite, Position, PossessionProof, Reply, Request, RequestFields,
    Update,
};
pub use offer::{Contact, Offer, OfferFields, is_trust_bounded};
pub use pair::{Handover, Partner, Proposal, Site, SiteFields};
pub use pending::Extent;
pub use role::Role;
pub(crate) use rows::{REGION_ROW, RegionsLoader};
pub use step::{LinkEvent, PairWish, RegionStep};
pub(crate) use votes::Ballot;
pub use votes::{Proof, Vote, Votes};
pub use voucher::{PairProof, Voucher};

use crate::custody::Signatures;
use crate::ids::{ClusterId, Fingerprint, Revision};
use crate::limits::FEED_ITEMS_MAX;
use crate::names::{KeyringName, RegionName};
use crate::refusal::RegionRefusal;
use crate::rules::Scope;
use feed::Feed;
use quotas::Reserved;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Regions {
    links: BTreeMap<RegionName, Link>,
    /// One for each keyring with an open share.
    feeds: BTreeMap<KeyringName, Feed>,
    home: Option<Box<Home>>,
    reserved: Option<Reserved>,
    proposal: Option<Box<Proposal>>,
    fence: Option<Box<Fence>>,
    giving_up: Option<Votes>,
}

impl Regions {
    pub fn links(&self) -> &BTreeMap<RegionName, Link> {
        &self.links
    }

    pub fn link(&self, fingerprint: Fingerprint) -> Option<(&RegionName, &Link)> {
        self.links.iter().find(|(_, it)| it.id == fingerprint)
    }

    /// The decisions by which other clusters get keys from this one. Each comes once.
    pub fn linked(&self) -> impl Iterator<Item = (String, &Signatures)> {
        let linked = self.links.iter();
        let linked = linked.filter(|(_, it)| it.state == LinkState::Linked);
        let pair = self.partner().map(|it| &it.proof);
        let pair = pair.map(|it| (it.decision.clone(), &it.signatures));
        let all = linked.map(|(name, link)| link.decided(name)).chain(pair);
        all.collect::<BTreeMap<_, _>>().into_iter()
    }

    /// It may have ended: see [`crate::State::pair_proposal`].
    pub(crate) fn proposal(&self) -> Option<&Proposal> {
        self.proposal.as_deref()
    }

    pub fn fence(&self) -> Option<&Fence> {
        self.fence.as_deref()
    }

    /// The votes for ending the split. `None` if nobody has voted.
    pub fn giving_up(&self) -> Option<&Votes> {
        self.giving_up.as_ref()
    }

    /// The link under which [`Self::announcer`] knows this cluster. A restore or new secrets give the cluster another one.
    pub fn link_of(&self, cluster: ClusterId) -> Option<Fingerprint> {
        let partner = self.home().and_then(Home::last_partner);
        let partner = partner.map(|it| &it.proof.offer);
        let by = self.fence.iter().flat_map(|it| &it.by).map(|(_, it)| it);
        let offers = partner
            .into_iter()
            .chain(self.links.values().map(|it| &it.offer));
        let ids = offers.chain(by).filter(|it| it.region == cluster);
        ids.map(Offer::fingerprint)
            .find(|it| self.announcer(*it).is_some())
    }

    /// The name and the offer of a cluster whose announcements count.
    pub fn announcer(&self, id: Fingerprint) -> Option<(&RegionName, &Offer)> {
        let counts = |it: &Link| !matches!(it.state, LinkState::Proposed(_) | LinkState::Removed);
        let link = self.link(id).filter(|(_, it)| counts(it));
        let by = self.fence.as_ref().and_then(|it| it.by.as_ref());
        let by = by.filter(|(_, it)| it.fingerprint() == id);
        let partner = self.partner_with(id).or(self.former_with(id));
        (link.map(|(name, it)| (name, &it.offer)))
            .or(partner.map(|it| (&it.name, &it.proof.offer)))
            .or(by.map(|(name, offer)| (name, offer)))
    }

    /// The other site of a pair that new secrets have ended, if it has this link.
    pub(crate) fn former_with(&self, id: Fingerprint) -> Option<&Partner> {
        let former = self.home()?.merging().former.as_deref();
        former.filter(|it| it.proof.offer.fingerprint() == id)
    }

    /// The other site of the pair, if it has this link.
    pub fn partner_with(&self, id: Fingerprint) -> Option<&Partner> {
        self.partner()
            .filter(|it| it.proof.offer.fingerprint() == id)
    }

    /// Also after a takeover, as long as home's callers count here. In a pair, this is the other site.
    pub fn home(&self) -> Option<&Home> {
        self.home.as_deref()
    }

    /// The last change that the region of this share must get.
    pub fn changed(&self, keyring: &KeyringName, share: &Share) -> Revision {
        match share.state {
            ShareState::Open => {
                let feed = self.feeds.get(keyring);
                feed.map_or(share.id, |it| it.marks.changed.max(share.id))
            }
            ShareState::Ended(revision) => revision,
            ShareState::Refused => Revision(0),
        }
    }

    /// All shares under which a region may have keys.
    pub fn shares(&self) -> impl Iterator<Item = (&RegionName, &KeyringName, &Share)> {
        let all = self.links.iter().flat_map(|(name, link)| {
            let shares = link.shares.iter();
            shares.map(move |(keyring, share)| (name, keyring, share))
        });
        all.filter(|(.., share)| share.state != ShareState::Refused)
    }

    /// The regions in which a use could still miss a change of the scope up to `through`. Each comes with its keyring and the change.
    pub fn unsettled<'a>(
        &'a self,
        scope: &'a Scope,
        through: Revision,
    ) -> impl Iterator<Item = (&'a RegionName, &'a KeyringName, &'a Share, Revision)> {
        self.shares().filter_map(move |(name, keyring, share)| {
            let change = self.changed(keyring, share).min(through);
            let is_reached = *scope == Scope::All || scope.keyring() == keyring.as_str();
            let waits = is_reached && change >= share.id && !share.leases.has_settled(change);
            waits.then_some((name, keyring, share, change))
        })
    }

    /// The regions that may still have material that was destroyed at this revision.
    pub fn unerased(&self, keyring: &str, destroyed: Revision) -> Vec<RegionName> {
        let shares = self.shares().filter(|(_, it, _)| it.as_str() == keyring);
        let left = shares.filter(|(.., it)| it.since() < destroyed && it.erased < destroyed);
        left.map(|(name, ..)| name.clone()).collect()
    }

    /// Deleted data keys stay in the feed until all regions know of it. So this bounds the feed.
    pub(crate) fn check_backlog(&self, keyring: &KeyringName) -> Result<(), RegionRefusal> {
        match self.feeds.get(keyring) {
            Some(feed) if feed.revisions.len() >= FEED_ITEMS_MAX => {
                Err(RegionRefusal::Backlog(keyring.clone()))
            }
            Some(_) | None => Ok(()),
        }
    }
}
