//! The states of a returning site on their way to home, in pages and without material (docs/internals/format/link.md).

use super::claim::{Claim, SignedClaim};
use super::encoded::encoded;
use super::messages::EarlierHomes;
use crate::codec::{self, Later};
use crate::ids::{ClusterId, DataKeyId, Fingerprint, KeyId, Revision, TimeMs, VersionNumber};
use crate::merge::{Basis, DataKeyFacts, KeyBase, KeyFacts, RuleBase};
use crate::names::{KeyName, KeyringName};
use crate::rules::{Identity, Rule};
use conclave_types::sha256;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatesPage {
    /// For the rules on `*` and for deletions: the keyring whose copy is the newest.
    pub keyring: KeyringName,
    pub(crate) source: Source,
    /// The cluster in whose revisions a copy counts, if the site knows it.
    pub(crate) copied_from: Option<ClusterId>,
    /// For the rules on `*` and for deletions: those of all keyrings.
    pub(crate) earlier_homes: EarlierHomes,
    pub(crate) states: States,
    /// Only in the first page of a fenced site: keyrings that it has shared, and that the other site has not taken over.
    pub(crate) never_received: BTreeSet<KeyringName>,
    pub(crate) later: Later<()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Source {
    /// The site has only followed. It has all changes up to this revision of its home.
    Copy(Revision),
    /// The site has acknowledged changes itself. Its base has its own changes up to this revision.
    Home(Basis, Revision),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum States {
    Rules(Box<RuleRange>),
    Keys(Vec<KeyStates>, Vec<DataKeyFacts>),
    /// The data keys that the site has deleted, in any of these keyrings, each with its count of recoveries.
    Deleted(BTreeSet<KeyringName>, Vec<(DataKeyId, u32)>),
}

/// All rules of one keyring, or of `*`, from one rule until before another. Rules of one effect and principal stay together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RuleRange {
    pub(crate) is_of_all: bool,
    pub(crate) from: Option<Rule>,
    pub(crate) until: Option<Rule>,
    /// Each says whether the site has the rule now.
    pub(crate) rules: BTreeMap<Rule, (bool, RuleBase)>,
    /// The keys that these rules name, unless they are destroyed.
    pub(crate) keys: BTreeMap<KeyName, KeyId>,
    /// For the issuers in these rules: the digest of their public keys.
    pub(crate) key_sets: BTreeMap<String, [u8; 16]>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyStates {
    pub(crate) facts: KeyFacts,
    /// `None` if the site has not changed the key during a split of its own.
    pub(crate) base: Option<KeyBase>,
    pub(crate) last_use: Option<TimeMs>,
}

/// Where the next page begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StatesCursor {
    /// Of a keyring, or of `*`.
    Rules(Option<KeyringName>, Option<Box<Rule>>),
    /// After this key, or after this data key of it.
    Keys(KeyringName, Option<(KeyName, Option<DataKeyId>)>),
    Deleted(u64),
}

/// Home asks the other site of its pair for a page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareRequest {
    pub link: Fingerprint,
    pub cursor: StatesCursor,
    pub later: Later<()>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareReply {
    /// `None` if the site has no keyring of home.
    pub page: Option<StatesPage>,
    pub next: Option<StatesCursor>,
    pub later: Later<()>,
}

/// A returning site gives home a page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergeRequest {
    pub link: Fingerprint,
    pub page: StatesPage,
    /// Home only says what would change.
    pub is_preview: bool,
    pub later: Later<()>,
}

/// Shows which site calls, if the key of its link has changed with a restore or with new secrets. Each note is a checkpoint with one
/// further line, under the audit key that the other site knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteProof {
    pub cluster: ClusterId,
    /// Has the line of the request. A restore keeps the audit key.
    pub note: String,
    /// It was signed before any new secrets.
    pub takeover: Option<SignedClaim>,
    pub later: Later<()>,
}

impl StatesPage {
    /// Home then keeps its own states of these versions.
    pub fn leave_out(&mut self, versions: &BTreeSet<(KeyId, VersionNumber)>) {
        let States::Keys(keys, _) = &mut self.states else {
            return;
        };
        for KeyFacts { id, lives, .. } in keys.iter_mut().map(|key| &mut key.facts) {
            lives.retain(|part, _| part.is_none_or(|number| !versions.contains(&(*id, number))));
        }
    }
}

impl RuleRange {
    pub(crate) fn contains(&self, rule: &Rule) -> bool {
        let order = |end| Self::order(rule, end);
        self.from.as_ref().is_none_or(|it| order(it).is_ge())
            && self.until.as_ref().is_none_or(|it| order(it).is_lt())
    }

    /// Equal rules stay in one range, so that home sees an edit beside the rule that it has replaced.
    pub(crate) fn order(one: &Rule, other: &Rule) -> Ordering {
        match one.identity().zip(other.identity()) {
            Some((
                Identity::Credential { id: one, .. },
                Identity::Credential { id: other, .. },
            )) => one.cmp(other),
            Some(_) | None => (&one.effect, &one.principal).cmp(&(&other.effect, &other.principal)),
        }
    }
}

impl StatesCursor {
    pub const START: Self = Self::Rules(None, None);
}

impl CompareRequest {
    pub fn signed_form(encoded: &[u8]) -> Vec<u8> {
        [b"conclave/1/link-compare".as_slice(), encoded].concat()
    }
}

impl MergeRequest {
    pub fn signed_form(encoded: &[u8]) -> Vec<u8> {
        [b"conclave/1/link-merge".as_slice(), encoded].concat()
    }
}

impl SiteProof {
    /// The line for the signed form of a request to the cluster `to`.
    pub fn line_of_request(to: ClusterId, message: &[u8]) -> String {
        format!("site-request {to} {}\n", hex::encode(sha256(message)))
    }

    pub fn line_of_claim(to: ClusterId, claim: &Claim) -> String {
        let digest = sha256(&codec::encode(claim));
        format!("takeover {to} {}\n", hex::encode(digest))
    }

    /// Whether this is the only line after the checkpoint. The caller verifies the signature.
    pub fn has_line(note: &str, line: &str) -> bool {
        let rest = note.splitn(4, '\n').nth(3);
        rest.and_then(|it| it.strip_prefix(line))
            .is_some_and(|it| it.starts_with('\n'))
    }
}

encoded!(CompareRequest, CompareReply, MergeRequest, SiteProof);
