//! How two clusters introduce themselves: the offer of a region, and the contact of its home.

use crate::codec::{self, Later};
use crate::ids::{ClusterId, Fingerprint};
use crate::level::Level;
use crate::limits::{
    ADDRESS_BYTES_MAX, MEMBERS_MAX, PUBLIC_KEY_BYTES_MAX, SHARES_MAX, TEXT_BYTES_MAX,
    TRUST_BYTES_MAX,
};
use crate::names::KeyringName;
use conclave_types::Trust;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A cluster's request to become a region. It has no secret, and people carry it to home.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub region: ClusterId,
    pub home: ClusterId,
    pub level: Level,
    /// Ed25519. Verifies each [`super::Request`].
    pub signing_key: [u8; 32],
    /// ML-KEM-768. Home wraps material for it.
    pub receiving_key: Vec<u8>,
    /// Verifies the checkpoints of the region's audit log.
    pub audit_key: String,
    pub later: Later<OfferFields>,
}

impl Offer {
    /// Names the link. It does not depend on the level, so it outlasts an upgrade.
    pub fn fingerprint(&self) -> Fingerprint {
        let keys = (self.signing_key, &self.receiving_key, &self.audit_key);
        Fingerprint(codec::digest(&(self.region, self.home, keys)))
    }

    /// Continues a sentence about the link. Empty if the region keeps no keyrings.
    pub(super) fn kept_words(&self) -> String {
        let names: Vec<_> = self.later.keeps.iter().map(KeyringName::as_str).collect();
        if names.is_empty() {
            return String::new();
        }
        format!(", and take back its keys of {}", names.join(", "))
    }

    pub fn is_bounded(&self) -> bool {
        self.receiving_key.len() <= PUBLIC_KEY_BYTES_MAX
            && self.audit_key.len() <= TEXT_BYTES_MAX
            && self.later.keeps.len() <= SHARES_MAX
    }
}

/// The fields that an offer has since the fourth level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferFields {
    /// The keyrings that the region has from an earlier link. Home takes keys back only into these.
    pub keeps: BTreeSet<KeyringName>,
    pub later: Later<()>,
}

/// Where home's callers find home, and who signs their certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contact {
    pub api: Vec<String>,
    pub trust: Trust,
}

impl Contact {
    pub fn digest(&self) -> [u8; 16] {
        codec::digest(self)
    }

    pub(crate) fn is_bounded(&self) -> bool {
        are_addresses(&self.api) && is_trust_bounded(&self.trust)
    }
}

/// Whether the authorities and their lists fit into a command.
pub fn is_trust_bounded(trust: &Trust) -> bool {
    codec::encoded_bytes(trust) <= TRUST_BYTES_MAX
}

pub(super) fn are_addresses(all: &[String]) -> bool {
    let is_address = |it: &String| {
        it.len() <= ADDRESS_BYTES_MAX && it.bytes().all(|byte| byte.is_ascii_graphic())
    };
    all.len() <= MEMBERS_MAX && all.iter().all(is_address)
}
