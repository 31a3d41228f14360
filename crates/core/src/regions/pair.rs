//! Two sites that can exchange their roles (docs/adr/0079): the proposal on which their custodians vote, and what each site then knows of
//! the other.

use super::link::{Link, ShareTerms};
use super::offer::{Contact, Offer, are_addresses};
use super::votes::Votes;
use super::voucher::PairProof;
use crate::codec::{self, Later};
use crate::custody::{HsmCard, Signatures};
use crate::ids::{ClusterId, Fingerprint, Revision, TimeMs};
use crate::limits::{LEASE_MS, REGIONS_MAX, RULES_PER_CHANGE_MAX, SHARES_MAX};
use crate::merge::Summary;
use crate::names::{KeyringName, RegionName};
use crate::rules::{Rule, Scope};
use conclave_types::sha256;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What a cluster brings into a pair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Site {
    /// For the times when this site is the standby.
    pub offer: Offer,
    pub contact: Contact,
    /// Empty if the other site knows them.
    pub web: Vec<String>,
    /// What this site calls the other.
    pub other_name: RegionName,
    /// This site's entry that began the proposal.
    pub since: Revision,
    pub epoch: u64,
    /// Whether this site will be home.
    pub is_home: bool,
    /// A region's rules on `*` that home lacks.
    pub rules: BTreeSet<Rule>,
    /// The keyrings that a former home hands back, each with the terms of its last share.
    pub keyrings: BTreeMap<KeyringName, ShareTerms>,
    pub later: Later<SiteFields>,
}

/// The fields that came with the fifth level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteFields {
    /// From the site that stays home: what a merge with the other will find.
    pub difference: Option<Summary>,
    /// From a restored site: the regions that have not returned to it.
    pub awaited: BTreeMap<RegionName, ClusterId>,
    pub later: Later<()>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    pub ours: Site,
    /// `None` until the other site has answered.
    pub theirs: Option<Site>,
    /// Whether this site has proposed the pair. It calls the other.
    pub is_own: bool,
    /// See [`super::Home::salt`].
    pub salt: Revision,
    pub votes: Votes,
    /// By this site's custodians.
    pub is_approved: bool,
    pub(crate) signatures: Signatures,
    pub(crate) at: TimeMs,
    pub(crate) later: Later<()>,
}

/// The other site of a pair. Its addresses and its trust are in the [`super::Home`] that has this.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partner {
    /// See [`Proposal::id`].
    pub id: Fingerprint,
    pub name: RegionName,
    pub own_name: RegionName,
    pub proof: PairProof,
    /// Rises whenever home changes.
    pub epoch: u64,
    /// At home: it steps down if the standby catches up before this time.
    pub switching_until: TimeMs,
    /// From stepping down until the new home answers.
    pub handover: Option<Handover>,
    /// Empty if the other site has named them.
    pub(crate) own_web: Vec<String>,
    /// The other site's [`Site::since`]. Nothing that it has said before counts.
    pub proposed: Revision,
    pub(crate) later: Later<()>,
}

/// What the standby needs to become home.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    pub epoch: u64,
    /// The other regions, and the site that has stepped down.
    pub links: BTreeMap<RegionName, Link>,
    /// Which KEKs and algorithms each other region has in its HSMs.
    pub hsm_cards: BTreeMap<ClusterId, HsmCard>,
}

impl Site {
    pub(crate) fn is_bounded(&self) -> bool {
        let is_above = |it: &Rule| it.scope.home() == Scope::All;
        self.offer.is_bounded()
            && self.contact.is_bounded()
            && are_addresses(&self.web)
            && self.rules.len() <= RULES_PER_CHANGE_MAX
            && self.rules.iter().all(is_above)
            && (self.later.difference.as_ref()).is_none_or(Summary::is_bounded)
            && self.later.awaited.len() <= REGIONS_MAX
            && self.keyrings.len() <= SHARES_MAX
            && self
                .keyrings
                .values()
                .all(|it| LEASE_MS.contains(&it.lease_ms))
    }

    /// Of everything on which custodians decide.
    pub(crate) fn digest(&self) -> [u8; 16] {
        let role = (self.since, self.epoch, self.is_home, &self.other_name);
        let digest = codec::digest(&(self.offer.fingerprint(), role, &self.rules, &self.keyrings));
        let difference = self.later.difference.as_ref();
        difference.map_or(digest, |it| codec::digest(&(digest, it)))
    }
}

impl Proposal {
    pub(crate) fn new(ours: Site, is_own: bool, salt: Revision, at: TimeMs) -> Self {
        Self {
            ours,
            theirs: None,
            is_own,
            salt,
            votes: Votes::default(),
            is_approved: false,
            signatures: Signatures::new(),
            at,
            later: Later::default(),
        }
    }

    /// The votes end if the other site has changed. With other keys it may be restored, so a merge needs a new comparison.
    pub(crate) fn take_answer(&mut self, site: &Site) {
        let known = self.theirs.take();
        if known.as_ref().map(Site::digest) != Some(site.digest()) {
            *self = Self::new(self.ours.clone(), true, self.salt, self.at);
        }
        let has_other_keys =
            known.is_some_and(|it| it.offer.fingerprint() != site.offer.fingerprint());
        let outdated = self.ours.later.difference.take_if(|_| has_other_keys);
        self.theirs = outdated.is_none().then(|| site.clone());
    }

    /// The same in both sites if they vote on the same.
    pub fn id(&self) -> Option<Fingerprint> {
        let both = BTreeSet::from([self.ours.digest(), self.theirs.as_ref()?.digest()]);
        Some(Fingerprint(codec::digest(&both)))
    }

    pub fn joining_rules(&self) -> Vec<String> {
        let rules = self.sites().flat_map(|it| &it.rules);
        rules.map(Rule::to_string).collect()
    }

    /// `None` unless the proposal is a merge.
    pub fn difference(&self) -> Option<&Summary> {
        let home = self.sites().find(|it| it.is_home);
        home?.later.difference.as_ref()
    }

    /// The line that this site's custodians sign.
    pub fn decision(&self) -> Option<String> {
        let other = self.theirs.as_ref()?.offer.fingerprint();
        let subject = PairProof::decision_subject(other, self.ours.since);
        let keyrings = self.sites().flat_map(|it| it.keyrings.keys());
        let keyrings = keyrings
            .map(KeyringName::as_str)
            .collect::<Vec<_>>()
            .join(", ");
        let role = match (self.ours.is_home, keyrings.is_empty()) {
            (true, true) => "make it the standby".to_owned(),
            (true, false) => format!("make it the standby, take back its keys of {keyrings}"),
            (false, true) => "become its standby".to_owned(),
            (false, false) => format!("become its standby, hand back the keys of {keyrings}"),
        };
        let merge = self.difference();
        let merge = merge.map(|it| Summary::words(&it.lines(), it.count));
        let merge = merge.unwrap_or_default();
        Some(format!(
            "{subject}{role}{merge}, accept its callers, and share the service key and the rules on *{}",
            Self::rules_words(&self.joining_rules())
        ))
    }

    /// A custodian's program checks this beginning of [`Self::decision`] against what the custodian has typed.
    pub fn decision_prefix(fingerprint: Fingerprint) -> String {
        PairProof::decision_prefix(fingerprint)
    }

    /// And this end of it against the rules that it has shown.
    pub fn rules_words(rules: &[String]) -> String {
        if rules.is_empty() {
            return ", with no further rule".to_owned();
        }
        let digest = hex::encode(sha256(rules.join("\n").as_bytes()));
        format!(", with the further rules whose SHA-256 is {digest}")
    }

    /// The other site, and what this site knows of it from now on.
    pub(crate) fn partner(&self) -> Option<(&Site, Partner)> {
        let theirs = self.theirs.as_ref().filter(|_| self.is_approved)?;
        let partner = Partner {
            id: self.id()?,
            name: self.ours.other_name.clone(),
            own_name: theirs.other_name.clone(),
            proof: PairProof {
                offer: theirs.offer.clone(),
                since: self.ours.since,
                decision: self.decision()?,
                signatures: self.signatures.clone(),
            },
            // Above each epoch that either site may have reached alone.
            epoch: self.ours.epoch.max(theirs.epoch).saturating_add(2),
            switching_until: TimeMs(0),
            handover: None,
            own_web: self.ours.web.clone(),
            proposed: theirs.since,
            later: Later::default(),
        };
        Some((theirs, partner))
    }

    fn sites(&self) -> impl Iterator<Item = &Site> {
        std::iter::once(&self.ours).chain(&self.theirs)
    }
}
