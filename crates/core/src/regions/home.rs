//! What a region knows of its home. Home's keys are in [`crate::Keys`], and home's rules in [`crate::Access`].

use super::claim::SignedClaim;
use super::credential_keys::CredentialKeys;
use super::link::ShareTerms;
use super::messages::{EarlierHomes, OtherSite, Position, Request, RequestFields};
use super::offer::Contact;
use super::pair::Partner;
use super::votes::Votes;
use crate::codec::{self, Later};
use crate::custody::Signatures;
use crate::ids::{ClusterId, Fingerprint, Revision};
use crate::limits::REGIONS_MAX;
use crate::names::{KeyringName, RegionName};
use conclave_types::Trust;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Home {
    pub cluster: ClusterId,
    /// The entry that began to follow. The keys of the link are derived from it.
    pub since: Revision,
    /// The addresses of home's web ports.
    pub web: Vec<String>,
    /// It can be large, and seldom changes. So it has its own row.
    #[serde(skip)]
    pub contact: Contact,
    /// Home's whole service key, under a key of this cluster.
    pub service_key: Option<Vec<u8>>,
    /// Take the place of `service_key`. They have their own row, too.
    #[serde(skip)]
    pub credential_keys: Option<Arc<CredentialKeys>>,
    /// It has its own row, too.
    #[serde(skip)]
    pub other: Option<Arc<OtherSite>>,
    pub quota_percent: u8,
    pub keyrings: BTreeMap<KeyringName, Position>,
    pub refused: BTreeSet<KeyringName>,
    /// Counts the changes of the copy.
    pub count: u64,
    pub takeover: Votes,
    /// The keyrings are this cluster's own now, by a takeover or as the home of a pair. Home's certificates and credentials still count.
    pub has_taken_over: bool,
    pub(crate) listed: Revision,
    pub(crate) above: Revision,
    pub(crate) unbound: u64,
    /// This cluster's revision of the last change of home's rules.
    pub(crate) rules_changed: Revision,
    pub later: Later<HomeFields>,
}

/// The fields that came with the fourth level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HomeFields {
    pub decisions: Decisions,
    /// The digests of the authorities that people have named, and not home. Home checks them, because each could have posed as home.
    pub vouched_authorities: BTreeSet<[u8; 32]>,
    /// The last entry at which people named a new authority. No earlier lease counts.
    pub trusted: Revision,
    pub partner: Option<Box<Partner>>,
    /// Both clusters have one set of rules on `*`, and home's rules stand among this cluster's own. This outlasts the pair.
    pub shares_rules: bool,
    /// See [`super::Moved::epoch`].
    pub epoch: u64,
    /// The keyrings that this cluster has taken over, until the former home is its standby.
    pub taken: BTreeSet<KeyringName>,
    /// The last entry that has made this cluster home.
    pub home_since: Revision,
    /// See [`Home::salt`].
    pub(crate) salt: Option<Revision>,
    /// See [`Home::first`].
    first: Option<ClusterId>,
    /// See [`Home::copy_of`].
    first_shares: BTreeMap<KeyringName, Revision>,
    /// Keyrings that home will share again, after this cluster has handed them back. Nobody may create them here meanwhile.
    pub(crate) reserved: BTreeSet<KeyringName>,
    later: Later<MergeFields>,
}

/// The fields that came with the fifth level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergeFields {
    /// The keyrings that this site keeps have its own changes. So they are more than a copy.
    pub(crate) was_home: bool,
    /// The last takeover. It outlasts a restore and new secrets.
    pub signed_claim: Option<Box<SignedClaim>>,
    /// Of the shares that this site had before it took its keyrings back.
    pub(crate) terms: BTreeMap<KeyringName, ShareTerms>,
    /// The other site of a pair that new secrets have ended. The takeovers of both sites still count, in the order of their epochs.
    pub(crate) former: Option<Box<Partner>>,
    /// For the keyrings of an earlier link: see [`Home::copied_from`].
    pub(crate) kept_from: Option<ClusterId>,
    /// This standby was restored, and has not merged since. It may have been home in the lost time.
    pub(crate) is_restored: bool,
    /// The keyrings whose keys home is replacing, each with the entry at which home had all its material.
    pub(crate) outdated: BTreeMap<KeyringName, Revision>,
    /// The keyrings in which home has ended versions that data keys here still needed.
    pub(crate) passes: BTreeMap<KeyringName, Pass>,
    /// Of the copies, and of the keyrings that have become this site's own.
    pub(crate) earlier_homes: BTreeMap<KeyringName, EarlierHomes>,
    later: Later<()>,
}

/// A key comes before its data keys. So a site spares a version that home has ended while it wraps data keys here, and then reads home's
/// changes again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pass {
    /// The last pass has brought all data keys up to this revision of home.
    pub(crate) complete_through: Revision,
    pub(crate) has_spared: bool,
}

/// The votes of a region's custodians. Each is about one home and one copy, so it ends when either changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decisions {
    pub hand_back: Votes,
    /// The votes are for the key of home that has this fingerprint.
    pub receiver: Fingerprint,
    /// Enough custodians have agreed that home gets the material that it lacks.
    pub may_hand_back: bool,
    /// Of the hand-back.
    pub signatures: Signatures,
    pub erasure: Votes,
    pub follow: Votes,
    /// The digest of the decision that `follow` counts.
    pub(crate) to_follow: [u8; 32],
}

impl Decisions {
    /// The votes for another home or authority stay. Otherwise a false home could undo them with each change that it sends.
    pub(crate) fn end_those_on_the_copy(&mut self) {
        *self = Self {
            follow: std::mem::take(&mut self.follow),
            to_follow: self.to_follow,
            ..Self::default()
        };
    }
}

impl Home {
    pub(crate) fn new(cluster: ClusterId, since: Revision) -> Self {
        Self {
            cluster,
            since,
            // Above each count of an earlier home.
            count: since.0,
            ..Self::default()
        }
    }

    pub fn merging(&self) -> &MergeFields {
        &self.later.later
    }

    pub(crate) fn merging_mut(&mut self) -> &mut MergeFields {
        &mut self.later.later
    }

    /// The name and the id of the other cluster. Outside a pair, the name is made from the id.
    pub(crate) fn named(&self) -> Option<(RegionName, ClusterId)> {
        let by_id = || RegionName::new(&format!("site-{:.8}", self.cluster.to_string())).ok();
        let name = self.later.partner.as_ref().map(|it| it.name.clone());
        Some((name.or_else(by_id)?, self.cluster))
    }

    /// Whether the keyrings are those of an earlier home. No lease can be for them.
    pub fn keeps_keys_of_another(&self) -> bool {
        self.keyrings.values().any(|it| it.share == Revision(0))
    }

    /// The cluster in whose revisions the copies count. `None` if this site has kept them since before level 5, or in a pair.
    pub(crate) fn copied_from(&self) -> Option<ClusterId> {
        if self.keeps_keys_of_another() {
            self.merging().kept_from
        } else {
            Some(self.cluster)
        }
    }

    /// Call this before the copies get another home, and only from the fifth level.
    pub(crate) fn note_earlier_home(&mut self) {
        let Some(cluster) = self.copied_from() else {
            return;
        };
        for (keyring, position) in self.keyrings.iter().filter(|(_, it)| it.is_complete()) {
            let homes = self.later.later.earlier_homes.entry(keyring.clone());
            homes.or_default().insert(cluster, position.whole);
        }
    }

    pub(crate) fn receive_earlier_homes(&mut self, all: &BTreeMap<KeyringName, EarlierHomes>) {
        for (keyring, homes) in all.iter().filter(|(it, _)| self.keyrings.contains_key(*it)) {
            let homes = homes.clone().into_iter().take(REGIONS_MAX).collect();
            self.later
                .later
                .earlier_homes
                .insert(keyring.clone(), homes);
        }
    }

    /// The keys of the link are derived from this.
    pub fn salt(&self) -> Revision {
        self.later.salt.unwrap_or(self.since)
    }

    /// The home at which the link began. The offer names it, also after a switchover.
    pub fn first(&self) -> ClusterId {
        self.later.first.unwrap_or(self.cluster)
    }

    /// Names the copy of a keyring, by the share that has brought it. A lease is for one copy, and so outlasts a switchover.
    pub fn copy_of(&self, keyring: &KeyringName) -> Option<Revision> {
        let share = self.keyrings.get(keyring)?.share;
        let first = self.later.first_shares.get(keyring);
        Some(first.copied().unwrap_or(share))
    }

    /// The keyrings that need a lease: those that this cluster has, and those that it has erased to copy them again.
    pub fn leased(&self) -> impl Iterator<Item = &KeyringName> {
        self.keyrings.keys().chain(&self.later.reserved)
    }

    pub fn is_leased(&self, keyring: &KeyringName) -> bool {
        self.keyrings.contains_key(keyring) || self.later.reserved.contains(keyring)
    }

    /// Returns whether there was such a keyring.
    pub(crate) fn forget(&mut self, keyring: &KeyringName) -> bool {
        self.later.first_shares.remove(keyring);
        self.merging_mut().outdated.remove(keyring);
        self.merging_mut().passes.remove(keyring);
        self.merging_mut().earlier_homes.remove(keyring);
        self.keyrings.remove(keyring).is_some()
    }

    /// From now on, this site asks as if it had no keyring.
    pub(crate) fn mark_outdated(&mut self, since: Revision) {
        self.later.first_shares.clear();
        let merging = self.merging_mut();
        (merging.passes, merging.kept_from, merging.is_restored) = Default::default();
        for (keyring, position) in &mut self.keyrings {
            *position = Position::UNLISTED;
            self.later.later.outdated.insert(keyring.clone(), since);
        }
    }

    /// From [`Self::mark_outdated`] until home has listed its shares.
    pub(crate) fn has_handed_back(&self) -> bool {
        self.keyrings.values().any(|it| *it == Position::UNLISTED)
    }

    /// The site's own changes count as long as some copy may still have them.
    pub(crate) fn forget_own_changes_if_replaced(&mut self) {
        let is_replaced = self.keyrings.values().all(Position::is_complete);
        self.merging_mut().was_home &= !is_replaced;
    }

    /// Makes the copies unusable, until a home has shown that it has their keys.
    pub(crate) fn keep_keyrings(&mut self) {
        self.later.first_shares.clear();
        for position in self.keyrings.values_mut() {
            *position = Position {
                whole: position.whole,
                ..Position::default()
            };
        }
    }

    /// For a former home that becomes the standby.
    pub(crate) fn reserve(&mut self, keyrings: BTreeSet<KeyringName>) {
        let positions = keyrings.iter().map(|it| (it.clone(), Position::default()));
        self.keyrings = positions.collect();
        (self.later.reserved, self.later.epoch) = (keyrings, 0);
    }

    /// The copies go on under the shares of a new home.
    pub(crate) fn rename_shares(&mut self, shares: &BTreeMap<KeyringName, Revision>) {
        for (keyring, share) in shares {
            if let Some(position) = self.keyrings.get_mut(keyring) {
                let first = self.later.first_shares.entry(keyring.clone());
                first.or_insert(position.share);
                *position = Position::at(*share);
            }
        }
    }

    /// Exchanges home and the other site, if this is the named cluster. False if neither is.
    pub(crate) fn turn_to(&mut self, cluster: ClusterId) -> bool {
        if let Some(other) = self.other.clone().filter(|it| it.cluster == cluster) {
            self.later.first = Some(self.first());
            let contact = Contact {
                api: self.contact.api.clone(),
                trust: other.trust.clone(),
            };
            self.other = Some(Arc::new(OtherSite {
                cluster: std::mem::replace(&mut self.cluster, cluster),
                web: std::mem::replace(&mut self.web, other.web.clone()),
                trust: std::mem::replace(&mut self.contact, contact).trust,
            }));
        }
        self.cluster == cluster
    }

    /// Returns the keyrings that were home's.
    pub(crate) fn become_home(&mut self, now: Revision) -> BTreeSet<KeyringName> {
        (self.has_taken_over, self.later.decisions) = (true, Decisions::default());
        (self.later.first_shares, self.later.reserved) = Default::default();
        self.later.home_since = now;
        *self.merging_mut() = MergeFields {
            former: self.merging_mut().former.take(),
            earlier_homes: std::mem::take(&mut self.merging_mut().earlier_homes),
            ..MergeFields::default()
        };
        std::mem::take(&mut self.keyrings).into_keys().collect()
    }

    pub(crate) fn become_region(&mut self) {
        (self.has_taken_over, self.takeover) = (false, Votes::default());
        (self.listed, self.above) = (Revision(0), Revision(0));
        (self.later.taken, self.later.first_shares, self.refused) = Default::default();
    }

    /// From now on, this cluster announces that it has these keyrings.
    pub(crate) fn note_takeover(&mut self, now: Revision, keyrings: BTreeSet<KeyringName>) {
        (self.later.taken, self.later.home_since) = (keyrings, now);
        self.merging_mut().signed_claim = None;
        if let Some(partner) = self.last_partner_mut() {
            (partner.epoch, partner.handover) = (partner.epoch.saturating_add(1), None);
        }
    }

    /// The other site of the pair, also if new secrets have ended the pair.
    pub(crate) fn last_partner(&self) -> Option<&Partner> {
        (self.later.partner.as_deref()).or(self.merging().former.as_deref())
    }

    pub(crate) fn last_partner_mut(&mut self) -> Option<&mut Partner> {
        let HomeFields { partner, later, .. } = &mut *self.later;
        partner.as_deref_mut().or(later.former.as_deref_mut())
    }

    pub fn trust(&self) -> &Trust {
        &self.contact.trust
    }

    pub(crate) fn trusts_all(&self, other: &Trust) -> bool {
        let known = &self.trust().authorities;
        other.authorities.iter().all(|it| known.contains(it))
    }

    pub(crate) fn has_answered(&self) -> bool {
        !self.contact.api.is_empty()
    }

    pub(crate) fn take_credential_keys(&mut self, keys: &CredentialKeys) {
        (self.service_key, self.credential_keys) = (None, Some(Arc::new(keys.clone())));
    }

    /// The parts of a request that say how far the copy is.
    pub(crate) fn request(&self) -> Request {
        let (keys, partner) = (self.credential_keys.as_ref(), self.later.partner.as_ref());
        let mut keyrings = self.keyrings.clone();
        keyrings.retain(|_, it| *it != Position::UNLISTED);
        Request {
            later: Later(RequestFields {
                credential_keys: keys.map_or_default(|it| it.id),
                origin_of_keys: keys.map_or_default(|it| it.later.origin),
                epoch: self.later.epoch,
                other: self.other.as_deref().map_or_default(codec::digest),
                pair: partner.map(|it| (it.id, it.epoch)),
                ..RequestFields::default()
            }),
            listed: self.listed,
            above: self.above,
            contact: self.contact.digest(),
            has_service_key: self.service_key.is_some(),
            keyrings,
            refused: self.refused.clone(),
            ..Request::default()
        }
    }
}
