//! Sends what no honest program sends: a forged share, a share twice, shares at once, and cancellations that nobody waits for. The real
//! procedures must then unseal the node all the same.

use crate::workloads::person::PATIENCE;
use crate::world::shared::Shared;
use crate::world::time::elapsed;
use conclave_checker::shares::submission;
use conclave_client::Client;
use conclave_client::v1::{self, CustodyStatus, SubmitShareRequest};
use futures::future::join_all;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::time::Duration;
use tokio::time::sleep;

/// Longer than a node waits for the record of a cancellation.
const DEAF: Duration = Duration::from_secs(4);

pub(super) struct Careless<'a> {
    pub(super) shared: &'a Shared,
    pub(super) machine: u64,
    pub(super) rng: &'a mut ChaCha8Rng,
}

impl Careless<'_> {
    /// Gets to half of the nodes that need shares before any custodian does.
    pub(super) async fn come_first(&mut self, status: &CustodyStatus) {
        let (shared, all) = (self.shared, self.shares(status));
        let Some(share) = all.first().filter(|_| status.attempt.is_none()) else {
            return;
        };
        let _busy = shared.custody.work_on(self.machine);
        let may_cancel = !shared.custody.lock().is_hurried;
        match self.rng.random_range(0..12) {
            0..4 if may_cancel && shared.plan.has_deaf_cancels() => {
                self.cancel_at_deaf_node(share).await;
            }
            0 | 4 => {
                self.repeat(&all[..all.len().min(status.threshold as usize - 1)])
                    .await;
            }
            1 | 5 if may_cancel => self.cancel_and_repeat(share).await,
            2 => {
                shared.count("forged share");
                let mut forged = share.clone();
                forged.share[40] ^= 1;
                self.submit(&forged).await;
            }
            6 => {
                shared.count("unseal race");
                let clients: Vec<_> = all
                    .iter()
                    .map(|share| self.client(share, PATIENCE))
                    .collect();
                let calls = clients
                    .iter()
                    .zip(all)
                    .map(|(client, share)| client.submit_share(share));
                join_all(calls).await;
            }
            _ => {}
        }
    }

    /// Sometimes sends a share to a node that takes none.
    pub(super) async fn try_tiebreaker(&mut self, status: &CustodyStatus) {
        if self.rng.random_ratio(1, 10)
            && let Some(share) = self.shares(status).first()
        {
            self.submit(share).await;
        }
    }

    /// Sends these shares, and then the first again. If it counted twice, they would be enough.
    async fn repeat(&mut self, shares: &[SubmitShareRequest]) {
        self.shared.count("share submitted twice");
        for share in shares.iter().chain(shares.first()) {
            if !self.submit(share).await {
                return;
            }
        }
    }

    /// Cancels an attempt, and sends its request again, with the same id. The share then needs another record.
    async fn cancel_and_repeat(&mut self, share: &SubmitShareRequest) {
        let request = SubmitShareRequest {
            request_id: self.rng.random::<[u8; 16]>().into(),
            ..share.clone()
        };
        if self.submit(&request).await {
            self.shared.count("unseal cancelled");
            // Often too short to learn whether the attempt was cancelled.
            let patience = Duration::from_millis(self.rng.random_range(20..=300));
            drop(
                self.client(share, patience)
                    .cancel_unseal(v1::CancelRequest::default())
                    .await,
            );
            self.submit(&request).await;
        }
    }

    /// The cancellation is committed, but the node does not learn this before it gives up waiting.
    async fn cancel_at_deaf_node(&mut self, share: &SubmitShareRequest) {
        if !self.submit(share).await {
            return;
        }
        self.shared.count("unseal cancelled at a deaf node");
        self.shared.custody.lock().to_deafen = Some((self.machine, DEAF));
        let client = self.client(share, PATIENCE);
        let cancelling = client.cancel_unseal(v1::CancelRequest::default());
        // The node hears again when all faults end. A longer pause would count as time in which the cluster does not serve.
        let faults_left = self.shared.plan.healing_from().saturating_sub(elapsed());
        let _ = tokio::join!(cancelling, sleep(faults_left.min(DEAF + 2 * PATIENCE)));
    }

    fn shares(&mut self, status: &CustodyStatus) -> Vec<SubmitShareRequest> {
        let kept = self.shared.folders.in_safe(&status.set_id);
        let mut shares: Vec<_> = kept.iter().map(|kept| submission(&kept.opened)).collect();
        shares.shuffle(self.rng);
        shares
    }

    /// Returns whether the node has counted the share.
    async fn submit(&mut self, share: &SubmitShareRequest) -> bool {
        let client = self.client(share, PATIENCE);
        client.submit_share(share.clone()).await.is_ok()
    }

    fn client(&mut self, share: &SubmitShareRequest, patience: Duration) -> Client {
        self.shared.client_at(
            &share.custodian,
            self.machine,
            self.rng.next_u64(),
            patience,
        )
    }
}
