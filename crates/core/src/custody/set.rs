//! The public part of the root key's custody: who holds the shares, and the wrapped keys that depend on the root key.

use crate::codec::{Later, later_fields};
use crate::ids::{Generation, SetId};
use crate::level::{Feature, Level};
use crate::limits::{CUSTODIANS_MAX, RECIPIENT_BYTES_MAX, TEXT_BYTES_MAX, WRAPPED_BYTES_MAX};
use crate::material::Wrapped;
use crate::names::PrincipalName;
use crate::refusal::Missing;
use conclave_record::details::ShareSet;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;

/// A principal who holds one share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Custodian {
    /// Unique among the custodians.
    pub name: PrincipalName,
    /// The share is encrypted to this age recipient, which the principal gave when joining.
    pub recipient: String,
    /// SHA-256 of the share's proof.
    proof_digest: [u8; 32],
    /// Whether the custodian has proved that the share opens.
    pub confirmed: bool,
    pub later: Later<()>,
}

impl Custodian {
    /// Creates a custodian who has not confirmed yet. `proof` is the SHA-256 of the custodian's share. Only the SHA-256
    /// of `proof` is stored, so only somebody who has read the share can show `proof`.
    pub fn new(name: PrincipalName, recipient: String, proof: &[u8; 32]) -> Self {
        Self {
            name,
            recipient,
            proof_digest: Sha256::digest(proof).into(),
            confirmed: false,
            later: Later::default(),
        }
    }

    pub fn is_proved_by(&self, proof: &[u8; 32]) -> bool {
        Sha256::digest(proof).as_slice() == self.proof_digest
    }
}

/// The keys that depend on the root key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootWrapped {
    /// Wraps versions of keys at protection HSM. The tag is an HMAC over the software KEK, wrapped under each half of
    /// the HSM KEK. With this tag, a node checks that its HSM has the right HSM KEK.
    pub hsm_kek: Wrapped,
    /// Wraps all versions of keys. At protection HSM, it wraps what the HSM KEK has wrapped.
    pub software_kek: Wrapped,
    /// Authenticates keys that an HSM wrapped.
    pub integrity_key: Wrapped,
    /// Signs checkpoints of the audit log.
    pub audit_signing_key: Wrapped,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Custody {
    pub set: SetId,
    pub generation: Generation,
    /// How many shares are needed to rebuild the root key.
    pub threshold: u8,
    /// In the order of their shares. The first custodian's share has x = 1.
    pub custodians: Vec<Custodian>,
    /// Distinguishes the right root key from a wrong one.
    pub check_value: [u8; 32],
    pub wrapped: RootWrapped,
    /// Verifies checkpoints of the audit log.
    pub audit_verifier_key: String,
    pub later: Later<CustodyFields>,
}

later_fields! {
    /// What the first custody of the first level lacks.
    pub struct CustodyFields {
        HandedOver {
            first_set: Option<SetId>,
            /// The software KEK before the present one, until it wraps nothing any more.
            old_kek: Option<Wrapped>,
        }
        CustodyFields {
            signers: Option<Signers>,
            service: Option<WrappedService>,
        }
    }
}

impl Custody {
    /// The set of the ceremony. It stays the same through all handovers, because they keep all keys.
    pub fn first_set(&self) -> SetId {
        self.later.first_set.unwrap_or(self.set)
    }

    /// The level that the cluster must have for this custody.
    pub(crate) fn since(&self) -> Level {
        if self.later.signers.is_some() {
            Feature::CustodianSignatures.level()
        } else if self.later.service.is_some() {
            Feature::ServiceKeyRotation.level()
        } else {
            Level::FIRST
        }
    }

    pub(crate) fn share_set(&self) -> ShareSet {
        ShareSet {
            set_id: self.set.0.into(),
            threshold: self.threshold.into(),
            custodians: u32::try_from(self.custodians.len()).unwrap_or(u32::MAX),
            ..ShareSet::default()
        }
    }

    pub fn old_kek(&self) -> Option<&Wrapped> {
        self.later.old_kek.as_ref()
    }

    pub fn is_well_formed(&self) -> bool {
        let count = self.custodians.len();
        let names: BTreeSet<_> = self.custodians.iter().map(|c| &c.name).collect();
        let keys = &self.wrapped;
        (2..=CUSTODIANS_MAX).contains(&count)
            && (2..=count).contains(&usize::from(self.threshold))
            && names.len() == count
            && self
                .custodians
                .iter()
                .all(|c| (1..=RECIPIENT_BYTES_MAX).contains(&c.recipient.len()))
            && self.signers().is_none_or(|it| it.is_well_formed(count))
            && self.service().is_none_or(WrappedService::is_bounded)
            && self.audit_verifier_key.len() <= TEXT_BYTES_MAX
            && [
                &keys.hsm_kek,
                &keys.software_kek,
                &keys.integrity_key,
                &keys.audit_signing_key,
            ]
            .iter()
            .all(|wrapped| wrapped.is_bounded())
    }

    /// Also returns the x of the custodian's share.
    pub fn custodian(&self, name: &PrincipalName) -> Option<(u8, &Custodian)> {
        (1..=u8::MAX)
            .zip(&self.custodians)
            .find(|(_, custodian)| &custodian.name == name)
    }

    /// Custodians who have not yet proved that their share opens. As long as there are any, no key can be created, and
    /// the ceremony can be repeated.
    pub fn unconfirmed(&self) -> Option<Missing> {
        let waits = self.custodians.iter().filter(|it| !it.confirmed);
        Missing::of(waits.map(|it| &it.name))
    }
}

/// A custody without one derives the same keys from its integrity key, with one key for all credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrappedService {
    /// How often the secrets were replaced.
    pub number: u32,
    /// Under the secrets KEK.
    pub secret: Vec<u8>,
    /// Binds the other fields to the secret.
    pub tag: Vec<u8>,
    /// The service key before this one, under a key that the secret gives. Empty if `number` is 0.
    pub previous: Vec<u8>,
    /// The Ed25519 key that verifies the certificates of logins.
    pub login_authority: [u8; 32],
    /// How long the credentials of the previous key last after the replacement.
    pub overlap_ms: u64,
    pub later: Later<()>,
}

impl WrappedService {
    pub(super) fn is_bounded(&self) -> bool {
        let parts = [&self.secret, &self.tag, &self.previous];
        parts.iter().all(|it| it.len() <= WRAPPED_BYTES_MAX)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signers {
    /// The SHA-256 of each custodian's public key, in the order of the shares.
    pub keys: Vec<[u8; 32]>,
    /// The SHA-256 of each decision that still holds, although these custodians have not signed it: the links of regions from before
    /// this set, or from before the cluster required signatures.
    pub inherited: BTreeSet<[u8; 32]>,
    /// Authenticates [`Custody::signers_digest`]. Only somebody with the root key can make it.
    pub anchor: Vec<u8>,
    pub later: Later<()>,
}
