//! Makes the custody that follows a handover: new shares, a new software KEK, or a new root key (docs/adr/0027).

use super::{Quorum, Root};
use crate::error::KeystoreError;
use crate::unsealed::{anchor, check_anchor, next_service, renew, replace_audit_key};
use conclave_core::custody::{Drawn, Handover, HandoverKind, HandoverStep};
use conclave_core::{Custody, Generation, Refusal};
use conclave_crypto::custodian::CustodianKey;
use std::collections::BTreeSet;

impl Root {
    /// Makes the next custody. Its signers inherit the links with these digests, and no others.
    pub(crate) async fn hand_over(
        self,
        now: &Custody,
        handover: &Handover,
        inherited: BTreeSet<[u8; 32]>,
    ) -> Result<Drawn, KeystoreError> {
        let (keystore, cluster, mut custody) = (&self.keystore, self.cluster, now.clone());
        check_anchor(cluster, &self.key, now)?;
        if let Some(signers) = &mut custody.later.signers {
            signers.inherited = inherited;
        }
        // A renewal may drop its old KEK before the new custody is in the log.
        custody.later.old_kek = None;
        let mut new_root = None;
        if handover.kind == HandoverKind::RotateRoot {
            new_root = Some(Self::generate(keystore, cluster).await?);
            custody.generation = Generation(now.generation.0.saturating_add(1));
        }
        let root = new_root.as_ref().unwrap_or(&self);
        let (old, new) = ((now, &self.key), (custody.generation, &root.key));
        if handover.kind != HandoverKind::Reshare {
            let (wrapped, old_kek) = renew(keystore, cluster, old, new).await?;
            (custody.wrapped, custody.later.old_kek) = (wrapped, Some(old_kek));
        }
        if handover.kind == HandoverKind::RotateRoot {
            let overlap_ms = handover.replaces_secrets().then(|| handover.overlap_ms());
            let service = next_service(keystore, cluster, old, new, overlap_ms);
            custody.later.service = service.await?;
        }
        if handover.replaces_secrets() {
            replace_audit_key(keystore, cluster, &mut custody, &root.key).await?;
        }
        if handover.kind == HandoverKind::RotateKek {
            anchor(cluster, &root.key, &mut custody)?;
            let shares = Vec::new();
            return Ok(Drawn { custody, shares });
        }
        (custody.set, custody.threshold) = (handover.id, handover.threshold);
        root.deal(handover.recipients().map_err(Refusal::NotJoined)?, custody)
    }
}

impl Quorum {
    /// Makes the step that commits `drawn`. If the cluster requires signatures, the key of each share signs it.
    pub(crate) fn sign(&self, now: &Custody, handover: &Handover, drawn: Drawn) -> HandoverStep {
        let (id, drawn) = (handover.id, Box::new(drawn));
        if now.signers().is_none() {
            return HandoverStep::Draw { id, drawn };
        }
        let statement = drawn.statement(handover, now);
        let keys = self.shares.values().map(CustodianKey::of);
        let signatures = keys.map(|key| key.sign(&statement)).collect();
        HandoverStep::DrawSigned {
            id,
            drawn,
            signatures,
        }
    }
}
