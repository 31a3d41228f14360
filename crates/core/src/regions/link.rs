//! What home knows of one region.

use super::lease::Leases;
use super::offer::{Contact, Offer};
use super::votes::Votes;
use super::voucher::Voucher;
use crate::audit::Note;
use crate::codec::Later;
use crate::custody::Signatures;
use crate::entry::Entry;
use crate::ids::{AuditSequence, Fingerprint, Revision, TimeMs};
use crate::level::Level;
use crate::limits::LEASE_DEFAULT_MS;
use crate::names::{KeyringName, RegionName};
use crate::places::{Place, PlaceKind};
use crate::shared::Shared;
use conclave_record::AuditOperation as Op;
use conclave_record::details::{RegionRoot, Sharing};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub id: Fingerprint,
    pub offer: Offer,
    pub state: LinkState,
    pub quota_percent: u8,
    pub shares: BTreeMap<KeyringName, Share>,
    /// The last change of the list of open shares.
    pub(super) listed: Revision,
    /// Counts the issuers and bindings that home has removed.
    pub(super) unbound: u64,
    /// Whether the region gets the keys that verify credentials.
    pub has_credentials: bool,
    /// `None` until the region's first request.
    pub heard_at: Option<TimeMs>,
    /// As the region has measured it. 0 while it is unknown.
    pub round_trip_ms: u64,
    /// The largest checkpoint of the region's audit log, with its number of records.
    pub root: (u64, String),
    /// How many of these records home's own audit log covers, and since when.
    pub recorded: (u64, TimeMs),
    /// The record of home that covers them.
    pub root_record: Option<AuditSequence>,
    #[serde(skip)]
    pub(super) reported: Reported,
    pub later: Later<LinkFields>,
}

/// The fields that came with the fourth level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkFields {
    /// The entry that added the region. Signatures name it, so they count for no later link.
    pub(super) proposed: Revision,
    pub signatures: Signatures,
    /// For the standby, and for a link that has come with a switchover.
    pub voucher: Option<Box<Voucher>>,
    /// Of the switchover that has brought the link here, or 0. A region that names another has the revisions of an earlier home.
    pub epoch: u64,
    /// Whether the region had confirmed everything before this switchover.
    pub(super) was_whole: bool,
    /// Whether the region knows the addresses of both sites of the pair.
    pub(super) knows_standby: bool,
    later: Later<()>,
}

/// What the region's requests have said since this node loaded the link. The rows of level 3 have no room for it, so nodes may differ
/// here, and `apply` must decide nothing by it.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub(super) struct Reported {
    /// The highest so far.
    pub(super) level: Level,
    /// See [`Contact::digest`].
    pub(super) contact: [u8; 16],
}

impl PartialEq for Reported {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkState {
    /// The custodians have not decided yet.
    Proposed(Votes),
    Linked,
    /// The link ends when the region has erased its keys.
    Removed,
    /// Home was restored from a backup. The region may have newer keys than home, so it gets neither a lease nor an order to erase.
    Broken,
    /// The region has made the keyrings its own.
    TakenOver,
}

/// One keyring in one region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// The entry that shared the keyring.
    pub id: Revision,
    pub state: ShareState,
    pub leases: Leases,
    /// All nodes of the region have erased what was destroyed up to here.
    pub erased: Revision,
    pub later: Later<ShareFields>,
}

/// What an administrator has chosen for a share. It holds again when a former home becomes the standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareTerms {
    pub lease_ms: u64,
    pub needs_second_site: bool,
}

impl Default for ShareTerms {
    fn default() -> Self {
        Self {
            lease_ms: LEASE_DEFAULT_MS,
            needs_second_site: false,
        }
    }
}

/// The fields that a share has since the fourth level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareFields {
    /// Above 0 if the region had the keyring before this cluster became its home. Such shares come together, and differ in this number.
    inherited: u16,
    /// See [`Share::second_site`].
    pub(super) second_site: Option<Revision>,
    later: Later<()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareState {
    Open,
    /// The share stays until the region has erased the keys.
    Ended(Revision),
    /// The region has a keyring of this name, and has got nothing.
    Refused,
}

impl Share {
    pub(super) fn new(id: Revision, lease_ms: u64) -> Self {
        Self {
            id,
            state: ShareState::Open,
            leases: Leases::new(lease_ms, id),
            erased: Revision(0),
            later: Later::default(),
        }
    }

    pub fn is_open(&self) -> bool {
        self.state == ShareState::Open
    }

    pub(crate) fn terms(&self) -> ShareTerms {
        ShareTerms {
            lease_ms: self.leases.length_ms(),
            needs_second_site: self.later.second_site.is_some(),
        }
    }

    /// No other share of this cluster has the same.
    pub fn key(&self) -> (Revision, u16) {
        (self.id, self.later.inherited)
    }

    /// The region has had no material that was destroyed up to this revision.
    pub fn since(&self) -> Revision {
        if self.later.inherited > 0 {
            Revision(0)
        } else {
            self.id
        }
    }

    /// This share at a new home.
    pub(super) fn inherited(mut self, now: Revision, number: u16) -> Self {
        (self.id, self.erased, self.later.inherited) = (now, Revision(0), number);
        self.leases = self.leases.handed_over(now);
        self.later.second_site = self.later.second_site.map(|_| now);
        self
    }

    /// What remains of this share when home forgets it.
    pub(super) fn former(&self, name: &RegionName, keyring: &KeyringName, now: TimeMs) -> Place {
        let kind = PlaceKind::FormerRegion(keyring.clone());
        Place::new(kind, name.to_string(), self.since(), now).erased_through(self.erased)
    }

    /// Whether the region may use the keyring now, or after its next request.
    pub fn is_running(&self) -> bool {
        match self.state {
            ShareState::Open => true,
            ShareState::Ended(revision) => !self.leases.has_settled(revision),
            ShareState::Refused => false,
        }
    }
}

impl Link {
    pub(super) fn new(
        offer: Offer,
        quota_percent: u8,
        has_credentials: bool,
        now: Revision,
    ) -> Self {
        Self {
            id: offer.fingerprint(),
            offer,
            state: LinkState::Proposed(Votes::default()),
            quota_percent,
            shares: BTreeMap::new(),
            listed: now,
            // Not the count of an earlier link.
            unbound: now.0,
            has_credentials,
            heard_at: None,
            round_trip_ms: 0,
            root: Default::default(),
            recorded: Default::default(),
            root_record: None,
            reported: Reported::default(),
            later: Later::default(),
        }
    }

    /// 0 for a link from before level 4.
    pub(crate) fn added_at(&self) -> Revision {
        self.later.proposed
    }

    /// Makes a link that no custodians vote on, and forgets what it knew by the log of another home.
    pub(super) fn begin_again(&mut self, now: Revision) {
        (self.id, self.state) = (self.offer.fingerprint(), LinkState::Linked);
        (self.listed, self.later.proposed, self.heard_at) = (now, now, None);
        (self.root, self.recorded, self.root_record) = Default::default();
        (self.later.signatures, self.reported) = Default::default();
        self.offer.later.keeps.clear();
    }

    /// Whether the custodians have approved this region as the other site of a pair.
    pub fn is_to_other_site(&self) -> bool {
        let voucher = self.later.voucher.as_ref();
        voucher.is_some_and(|it| it.proof.offer.fingerprint() == self.offer.fingerprint())
    }

    /// The decision of this cluster's custodians on which the link rests. A node must also verify a voucher.
    pub fn decided(&self, name: &RegionName) -> (String, &Signatures) {
        match &self.later.voucher {
            Some(it) => (it.proof.decision.clone(), &it.proof.signatures),
            None => (self.decision(name), &self.later.signatures),
        }
    }

    /// What a site signs when it hands this link over for this epoch.
    pub fn vouched_form(&self, epoch: u64) -> Vec<u8> {
        let (id, flag) = (self.offer.fingerprint(), [u8::from(self.has_credentials)]);
        [
            b"conclave/1/link-voucher".as_slice(),
            &id.0,
            &flag,
            &epoch.to_be_bytes(),
        ]
        .concat()
    }

    pub(crate) fn unbound(&self) -> u64 {
        self.unbound
    }

    pub fn open_shares(&self) -> impl Iterator<Item = (&KeyringName, &Share)> {
        self.shares.iter().filter(|(_, share)| share.is_open())
    }

    /// The line that custodians sign for this link. Its fingerprint is computed from the keys, because a forged row could have any id.
    pub fn decision(&self, name: &RegionName) -> String {
        let with = if self.has_credentials {
            "with"
        } else {
            "without"
        };
        format!(
            "{}as added at revision {}, {with} credentials{}",
            Self::decision_prefix(name.as_str(), self.offer.fingerprint()),
            self.later.proposed,
            self.offer.kept_words()
        )
    }

    /// A custodian's program checks this beginning of [`Self::decision`] against what the custodian has typed.
    pub fn decision_prefix(name: &str, fingerprint: Fingerprint) -> String {
        format!("link region {name} with fingerprint {fingerprint}, ")
    }

    /// Whether the region has said that it has these authorities and revocation lists.
    pub fn has_contact(&self, contact: &Contact) -> bool {
        self.reported.contact == contact.digest()
    }

    /// The keyrings that are shared now, and the last change of this list.
    pub fn open_keyrings(&self) -> (Revision, Vec<KeyringName>) {
        let open = self.open_shares();
        (self.listed, open.map(|(name, _)| name.clone()).collect())
    }

    /// Ends the open shares of the chosen keyrings, and forgets their refused ones.
    pub(super) fn end_shares(&mut self, now: Revision, is_chosen: impl Fn(&KeyringName) -> bool) {
        self.listed = now;
        self.shares.retain(|keyring, share| {
            if is_chosen(keyring) && share.is_open() {
                share.state = ShareState::Ended(now);
            }
            !is_chosen(keyring) || share.state != ShareState::Refused
        });
    }

    /// For shares that no caller has made here. A restore knows their leases only from these records.
    pub(super) fn record_shares(&self, shared: &mut Shared, entry: Entry, name: &RegionName) {
        for (keyring, share) in &self.shares {
            let sharing = Sharing {
                region: name.to_string(),
                fingerprint: self.id.to_string(),
                lease_ms: share.leases.longest_ms(),
                second_site: share.later.second_site.is_some(),
            };
            let note = Note {
                keyring: keyring.to_string(),
                ..Note::of(sharing)
            };
            shared.record_event(entry, Op::ShareKeyring, note);
        }
    }

    /// Puts the region's newest root into home's audit log.
    pub(super) fn record_root(&mut self, shared: &mut Shared, entry: Entry, name: &RegionName) {
        let (records, checkpoint) = &self.root;
        if *records > self.recorded.0 {
            let root = RegionRoot {
                region: name.to_string(),
                verifier_key: self.offer.audit_key.clone(),
                records: *records,
                checkpoint: checkpoint.clone(),
            };
            self.root_record = Some(shared.audit.next());
            shared.record_event(entry, Op::RegionRoot, Note::of(root));
            self.recorded = (*records, entry.time);
        }
    }
}

pub(super) fn note_on(keyring: &KeyringName, words: String) -> Note {
    Note {
        keyring: keyring.to_string(),
        ..Note::of(words)
    }
}
