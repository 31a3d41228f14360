//! The simulated custodians replace each other, the root key and the KEK. Like real people, they only look at the status of some
//! node, and do what it asks for.

use super::{Custodians, NAMES};
use crate::world::time::elapsed;
use conclave_checker::shares::{confirmation, submission};
use conclave_client::v1;
use conclave_client::v1::HandoverKind;
use conclave_crypto::{ShareFile, decrypt_with};
use rand::Rng as _;
use rand::seq::{IndexedRandom as _, IteratorRandom as _, SliceRandom as _};

impl Custodians {
    /// Does one stage of a handover.
    pub(super) async fn hand_over(&mut self) -> Option<()> {
        let node = self.shared.seated().into_keys().choose(&mut self.rng)?;
        let admin = self.client("admin", node);
        let status = admin
            .custody_status(v1::CustodyStatusRequest {})
            .await
            .ok()?;
        let Some(handover) = &status.handover else {
            return self.propose(node, &status).await;
        };
        if self.rng.random_ratio(1, 12) {
            let request = v1::AbandonHandoverRequest {
                request_id: Vec::new(),
                handover_id: handover.handover_id.clone(),
            };
            return admin.abandon_handover(request).await.ok().map(drop);
        }
        let those = |is_one: fn(&v1::Custodian) -> bool| -> Vec<_> {
            let is_named = |name: &&str| {
                handover
                    .custodians
                    .iter()
                    .any(|it| it.name == *name && is_one(it))
            };
            NAMES.into_iter().filter(is_named).collect()
        };
        for name in those(|it| it.recipient.is_empty()) {
            self.join_at(name, node).await.then_some(())?;
        }
        if !those(|it| it.recipient.is_empty()).is_empty() {
            return Some(());
        }
        if !handover.drawn {
            self.shared.custody.lock().busy.push(node);
            self.approve(node, &status, &handover.digest).await;
            self.shared.custody.lock().busy.clear();
            return Some(());
        }
        for name in those(|it| !it.confirmed) {
            self.accept(name, node).await?;
        }
        Some(())
    }

    async fn propose(&mut self, node: u64, status: &v1::CustodyStatus) -> Option<()> {
        if elapsed() > self.shared.plan.healing_from() * 4 / 5 || !self.rng.random_ratio(1, 6) {
            return None;
        }
        if let Some(old) = status
            .old_sets
            .first()
            .filter(|it| it.set_id != status.backup_set_id)
        {
            let request = v1::DiscardShareRequest {
                request_id: Vec::new(),
                set_id: old.set_id.clone(),
            };
            self.client(old.kept_by.first()?, node)
                .discard_share(request)
                .await
                .ok()?;
        }
        let kind = *[
            HandoverKind::Reshare,
            HandoverKind::RotateRoot,
            HandoverKind::RotateKek,
        ]
        .choose(&mut self.rng)?;
        let mut request = v1::ProposeHandoverRequest {
            kind: kind.into(),
            ..Default::default()
        };
        if kind != HandoverKind::RotateKek {
            let count = self.rng.random_range(2..=4_u8);
            request.threshold = self.rng.random_range(2..=count).into();
            request.custodians = NAMES
                .choose_multiple(&mut self.rng, count.into())
                .map(|it| (*it).to_owned())
                .collect();
            // Not drawn, so that each seed keeps its other choices.
            request.replace_secrets =
                kind == HandoverKind::RotateRoot && status.requires_signatures && count != 3;
            let seconds = if count == 2 { 0 } else { 20 };
            let overlap = prost_types::Duration { seconds, nanos: 0 };
            request.overlap = request.replace_secrets.then_some(overlap);
        }
        self.client("admin", node)
            .propose_handover(request)
            .await
            .ok()
            .map(drop)
    }

    async fn approve(
        &mut self,
        node: u64,
        status: &v1::CustodyStatus,
        digest: &[u8],
    ) -> Option<()> {
        let mut shares = self.shared.custody.shares_of(&status.set_id);
        shares.shuffle(&mut self.rng);
        for share in shares.into_iter().take(status.threshold.try_into().ok()?) {
            let client = self.client(&share.custodian, node);
            client
                .submit_share(v1::SubmitShareRequest {
                    handover_digest: digest.to_vec(),
                    ..share
                })
                .await
                .ok()?;
        }
        Some(())
    }

    async fn accept(&mut self, name: &'static str, node: u64) -> Option<()> {
        let client = self.client(name, node);
        let status = client
            .custody_status(v1::CustodyStatusRequest {})
            .await
            .ok()?;
        let encrypted = Some(status.handover?.encrypted_share).filter(|it| !it.is_empty())?;
        let opened = decrypt_with(&self.identities[name], &encrypted)
            .expect("the share is for an identity of its custodian");
        let file = ShareFile::parse(opened.expose()).expect("a node wrote it");
        let request = confirmation(&file);
        self.keep(file);
        client.custody_confirm(request).await.ok().map(drop)
    }

    pub(super) fn keep(&mut self, file: ShareFile) {
        let (set, count) = (file.set.set_id.0.to_vec(), file.set.count);
        let files = self.files.entry(set.clone()).or_default();
        if files.iter().all(|it| it.custodian != file.custodian) {
            self.shared.custody.lock().shares.push(submission(&file));
            files.push(file);
            if files.len() == usize::from(count) {
                self.note_secrets(&self.files[&set]);
            }
        }
    }
}
