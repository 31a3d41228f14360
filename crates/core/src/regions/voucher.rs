//! Why a cluster may give keys to a link that its own custodians have not voted on (docs/adr/0079).

use super::offer::Offer;
use crate::custody::Signatures;
use crate::ids::{Fingerprint, Revision};
use serde::{Deserialize, Serialize};

/// The decision of this cluster's custodians for a pair.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairProof {
    /// The other site's public keys, as the custodians have approved them.
    pub offer: Offer,
    /// This cluster's entry that began the proposal.
    pub since: Revision,
    pub decision: String,
    pub signatures: Signatures,
}

/// Takes the place of the custodians' decision for a link: they have approved the other site, and that site has signed the link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voucher {
    pub proof: PairProof,
    /// Of [`super::Link::vouched_form`]. The link to the other site itself needs none.
    pub signature: Vec<u8>,
}

impl PairProof {
    /// Whether the decision is about this offer and this proposal. A forged row could have any.
    pub fn names_its_offer(&self) -> bool {
        let subject = Self::decision_subject(self.offer.fingerprint(), self.since);
        self.decision.starts_with(&subject)
    }

    pub(super) fn decision_subject(fingerprint: Fingerprint, since: Revision) -> String {
        let prefix = Self::decision_prefix(fingerprint);
        format!("{prefix}as proposed at revision {since}: ")
    }

    pub(super) fn decision_prefix(fingerprint: Fingerprint) -> String {
        format!("pair with the site that has fingerprint {fingerprint}, ")
    }
}
