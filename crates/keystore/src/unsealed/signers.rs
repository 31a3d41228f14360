//! Anchors the custodians' signing keys under the root key, and checks their decisions before material leaves this node
//! (docs/adr/0066). The replicated state is not trusted here: a node's identity is enough to forge it.

use super::keks::{integrity_tag, tampered};
use super::{INTEGRITY, Unsealed};
use crate::error::{KeystoreError, failed};
use conclave_core::custody::Signatures;
use conclave_core::refusal::RegionRefusal;
use conclave_core::{ClusterId, Custody, Refusal, sha256};
use conclave_crypto::{
    IntegrityKey, PrivateMaterial, RootKey, Secret, approval, kwp, mac, root, wrap,
};
use conclave_env::HsmError;
use parking_lot::Mutex;
use std::collections::BTreeSet;

const ANCHOR_LABEL: &[u8] = b"conclave/1/custodian-keys";

/// What an unsealed node has verified. No later state can take it back.
#[derive(Default)]
pub(super) struct Verified {
    /// The digest of the last signers whose anchor was right. `None` as long as the cluster requires no signatures.
    signers: Mutex<Option<[u8; 32]>>,
    /// The digests of signed decisions. They serve a node that cannot check the anchor of a new root key yet.
    decisions: Mutex<BTreeSet<[u8; 32]>>,
}

/// Authenticates the signers of `custody`, if it has any.
pub(crate) fn anchor(
    cluster: ClusterId,
    root_key: &RootKey,
    custody: &mut Custody,
) -> Result<(), KeystoreError> {
    let Some(digest) = custody.signers_digest(cluster) else {
        return Ok(());
    };
    let (kek, part) = (root::secrets_kek(root_key), &custody.wrapped.integrity_key);
    let secret = kwp::unwrap(&kek, &part.blob).ok();
    let secret = secret.and_then(|bytes| Secret::from_slice(bytes.expose()).ok());
    let integrity = IntegrityKey::new(secret.ok_or_else(|| tampered(INTEGRITY, part))?);
    // The wrap of a public digest could be put in the place of a wrapped key. So the wrap has a secret tag of it.
    let tag = PrivateMaterial::from_slice(&wrap::bind_tag(&integrity, ANCHOR_LABEL, &digest));
    let anchor = tag.and_then(|tag| kwp::wrap(&kek, &tag)).map_err(failed)?;
    custody.wrapped.integrity_key.tag = integrity_tag(&integrity, cluster, custody);
    if let Some(signers) = &mut custody.later.signers {
        signers.anchor = anchor;
    }
    Ok(())
}

/// For a node that has the root key, and may be sealed.
pub(crate) fn check_anchor(
    cluster: ClusterId,
    root_key: &RootKey,
    custody: &Custody,
) -> Result<(), KeystoreError> {
    let mut right = custody.clone();
    anchor(cluster, root_key, &mut right)?;
    let [ours, theirs] = [&right, custody]
        .map(|custody| custody.signers().map_or(&[][..], |signers| &signers.anchor));
    if custody.signers().is_some() && mac::compare(ours, theirs).is_err() {
        return Err(forged(custody));
    }
    Ok(())
}

impl Unsealed {
    /// Checks the anchor of `custody`. Returns whether the cluster requires signatures.
    pub async fn check_signers(&self, custody: &Custody) -> Result<bool, KeystoreError> {
        let (digest, known) = (
            custody.signers_digest(self.cluster),
            *self.verified.signers.lock(),
        );
        if digest == known {
            return Ok(digest.is_some());
        }
        let (Some(digest), Some(signers)) = (digest, custody.signers()) else {
            return Err(forged(custody));
        };
        let mut tag: Secret<32> = Secret::zeroed();
        let unwrapping =
            (self.keystore.hsm).unwrap_secret(self.keks.secrets, &signers.anchor, tag.expose_mut());
        match unwrapping.await {
            Err(HsmError::Refused { .. }) => return Err(forged(custody)),
            unwrapped => unwrapped?,
        }
        wrap::verify_tag(&self.integrity, ANCHOR_LABEL, &digest, tag.expose())
            .map_err(|_| forged(custody))?;
        *self.verified.signers.lock() = Some(digest);
        Ok(true)
    }

    /// Refuses a decision that the custodians have not signed, if the cluster requires signatures.
    pub async fn check_decided(
        &self,
        custody: &Custody,
        decision: &str,
        signatures: &Signatures,
    ) -> Result<(), KeystoreError> {
        let digest = sha256(decision.as_bytes());
        if self.verified.decisions.lock().contains(&digest) {
            return Ok(());
        }
        let unsigned = || Refusal::from(RegionRefusal::Unsigned).into();
        if custody.generation != self.generation {
            let requires_signatures = self.verified.signers.lock().is_some();
            return if requires_signatures {
                Err(unsigned())
            } else {
                Ok(())
            };
        }
        if !self.check_signers(custody).await? {
            return Ok(());
        }
        if !custody.has_decided((self.cluster, approval::verify), decision, signatures) {
            return Err(unsigned());
        }
        self.verified.decisions.lock().insert(digest);
        Ok(())
    }
}

fn forged(custody: &Custody) -> KeystoreError {
    KeystoreError::Tampered {
        key: "the list of the custodians' keys and of the cluster's secrets".to_owned(),
        version: custody.generation.0,
    }
}
