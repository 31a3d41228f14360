//! The custodians' signing keys, and the statements that they sign (docs/adr/0066). This module only counts signatures. A node must
//! first check [`Signers::anchor`], because an attacker may have written the keys.

use super::Custodians;
use super::set::{Custody, Signers};
use crate::codec;
use crate::entry::Verify;
use crate::ids::{ClusterId, SetId, TimeMs};
use crate::limits::{REGIONS_MAX, WRAPPED_BYTES_MAX};
use crate::names::PrincipalName;
use crate::refusal::{HandoverRefusal, Malformation, Refusal};
use crate::shared::Shared;
use conclave_record::Signature;
use conclave_types::sha256;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustodianSignature {
    /// By the custodian's clock.
    pub signed_at: TimeMs,
    /// Of the [`custodian_statement`], in the form of `ssh-keygen -Y sign`.
    pub ssh: String,
}

/// The signatures under one decision.
pub type Signatures = BTreeMap<PrincipalName, CustodianSignature>;

/// Makes an existing cluster require signatures. A node proposes it when a threshold of custodians has given their shares for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequireSignatures {
    pub set: SetId,
    pub signers: Signers,
    /// The new tag of the integrity key. With it, no node can be unsealed without the signers.
    pub integrity_tag: Vec<u8>,
}

/// The text that a custodian signs. `decision` is one line.
pub fn custodian_statement(
    (cluster, set): (ClusterId, SetId),
    signed_at: TimeMs,
    decision: &str,
) -> String {
    format!(
        "Conclave custodian decision\ncluster {cluster}\nset {set}\nsigned at {} ms\n{decision}\n",
        signed_at.0
    )
}

/// The decision to trust the successor of a lost certificate authority. `certificate` is its own, in DER.
pub fn authority_decision(certificate: &[u8]) -> String {
    format!("trust the authority {}", hex::encode(sha256(certificate)))
}

/// What custodians approve to make a cluster require signatures. The regions with these `links` stay linked.
pub fn require_signatures_digest<'a>(
    (cluster, set): (ClusterId, SetId),
    links: impl IntoIterator<Item = &'a str>,
) -> [u8; 32] {
    let links: BTreeSet<_> = links.into_iter().collect();
    sha256(&codec::encode(&(
        "conclave/1/require-signatures",
        cluster,
        set,
        links,
    )))
}

impl Signers {
    pub(super) fn is_well_formed(&self, custodians: usize) -> bool {
        self.keys.len() == custodians
            && self.inherited.len() <= REGIONS_MAX
            && self.anchor.len() <= WRAPPED_BYTES_MAX
    }
}

impl Custody {
    /// `None` unless the cluster requires signatures.
    pub fn signers(&self) -> Option<&Signers> {
        self.later.signers.as_ref()
    }

    /// Covers everything that decides whether a decision is signed. It also covers the secrets under the root key. Their own tags are
    /// under the integrity key, which an intruder keeps, so one secret could take the place of another.
    pub fn signers_digest(&self, cluster: ClusterId) -> Option<[u8; 32]> {
        let signers = self.signers()?;
        let set = (cluster, self.set, self.generation, self.threshold);
        let it = &self.wrapped;
        let secrets = [&it.software_kek, &it.integrity_key, &it.audit_signing_key];
        let secrets = secrets.map(|it| (it.kek, &it.blob));
        let all = (set, &signers.keys, &signers.inherited, secrets);
        Some(sha256(&codec::encode(&all)))
    }

    /// Whether a threshold of the custodians has signed the statement.
    pub fn is_signed<'a>(
        &self,
        verify: Verify,
        statement: &str,
        signatures: impl IntoIterator<Item = &'a str>,
    ) -> bool {
        let signer = |ssh| self.signer(verify, statement, ssh);
        self.is_threshold(signatures.into_iter().filter_map(signer))
    }

    /// Whether these custodians have signed the decision, or have inherited it.
    pub fn has_decided(
        &self,
        (cluster, verify): (ClusterId, Verify),
        decision: &str,
        signatures: &Signatures,
    ) -> bool {
        let signer = |it: &CustodianSignature| {
            let statement = custodian_statement((cluster, self.set), it.signed_at, decision);
            self.signer(verify, &statement, &it.ssh)
        };
        let inherits = |it: &Signers| it.inherited.contains(&sha256(decision.as_bytes()));
        self.signers().is_some_and(inherits)
            || self.is_threshold(signatures.values().filter_map(signer))
    }

    /// The custodian who has made this signature under the decision.
    pub fn signed_by(
        &self,
        (cluster, verify): (ClusterId, Verify),
        decision: &str,
        signature: &CustodianSignature,
    ) -> Option<&PrincipalName> {
        let statement = custodian_statement((cluster, self.set), signature.signed_at, decision);
        let x = self.signer(verify, &statement, &signature.ssh)?;
        Some(&self.custodians.get(usize::from(x).checked_sub(1)?)?.name)
    }

    /// The x of the share that has signed.
    pub(crate) fn signer(&self, verify: Verify, statement: &str, ssh: &str) -> Option<u8> {
        let signature = Signature {
            ssh: ssh.to_owned(),
            ..Signature::default()
        };
        let signed = verify(&signature, statement)?;
        let mut keys = (1..=u8::MAX).zip(&self.signers()?.keys);
        keys.find(|(_, key)| **key == signed.key).map(|(x, _)| x)
    }

    fn is_threshold(&self, signers: impl Iterator<Item = u8>) -> bool {
        signers.collect::<BTreeSet<_>>().len() >= usize::from(self.threshold)
    }
}

impl Custodians {
    /// Refuses while the shares may still change.
    pub fn check_requiring_signatures(&self) -> Result<&Custody, Refusal> {
        let custody = self.custody.as_ref().ok_or(Refusal::NoCustody)?;
        self.check_root_key(custody.first_set())?;
        match &self.succession.handover {
            Some(other) => Err(HandoverRefusal::UnderWay(other.id).into()),
            // A node that still has an earlier root key could not check the anchor.
            None if self.succession.renewal.is_some() => Err(HandoverRefusal::Renewing.into()),
            None => Ok(custody),
        }
    }

    pub(crate) fn require_signatures(
        &mut self,
        shared: &mut Shared,
        new: &RequireSignatures,
    ) -> Result<(), Refusal> {
        let mut custody = self.check_requiring_signatures()?.clone();
        if custody.set != new.set || custody.signers().is_some() {
            return Err(Refusal::Conflict);
        }
        custody.later.signers = Some(new.signers.clone());
        (custody.wrapped.integrity_key.tag).clone_from(&new.integrity_tag);
        if !custody.is_well_formed() {
            return Err(Refusal::Malformed(Malformation::Custody));
        }
        self.set_custody(shared, custody);
        Ok(())
    }
}
