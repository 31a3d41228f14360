//! The simulated custodians, and the administrator who founds the cluster. They join, hold the ceremony, confirm their
//! shares, seal nodes, and unseal every sealed node.

mod handovers;

use super::prober::until_answered;
use crate::world::shared::Shared;
use crate::world::time::elapsed;
use conclave_checker::history::Asked;
use conclave_checker::shares::confirmation;
use conclave_client::v1::SealState;
use conclave_client::{Client, ClientError, v1};
use conclave_crypto::{ShareFile, decrypt_with, generate_identity, share};
use rand::seq::SliceRandom as _;
use rand::{Rng as _, RngCore as _};
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;
use tonic::Code;

const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];
/// How long custodians wait for an answer of a node.
const PATIENCE: Duration = Duration::from_millis(1_500);
/// Longer than a node waits for the record of a cancellation.
const DEAF: Duration = Duration::from_secs(4);

struct Set {
    confirmations: Vec<(&'static str, v1::ConfirmRequest)>,
    /// Whether custodians have begun to confirm this set.
    is_tried: bool,
}

struct Custodians {
    shared: Shared,
    rng: ChaCha8Rng,
    /// The identity file of each custodian. It has one identity for each attempt to join, because the answer to an
    /// attempt can be lost.
    identities: BTreeMap<&'static str, String>,
    joined: BTreeSet<&'static str>,
    /// Of the last ceremony.
    set: Option<Set>,
    /// All shares that custodians have ever got, by set.
    files: BTreeMap<Vec<u8>, Vec<ShareFile>>,
    /// Whether all custodians have confirmed.
    is_settled: bool,
    has_unsealed: bool,
}

pub(super) async fn run(shared: Shared, rng: ChaCha8Rng) {
    let custodians = Custodians {
        shared,
        rng,
        identities: BTreeMap::new(),
        joined: BTreeSet::new(),
        set: None,
        files: BTreeMap::new(),
        is_settled: false,
        has_unsealed: false,
    };
    custodians.run().await;
}

impl Custodians {
    async fn run(mut self) {
        loop {
            self.round().await;
            let is_ready = self.is_settled && self.has_unsealed;
            if is_ready && !self.shared.is_founded.load(Ordering::Relaxed) {
                self.found().await;
            }
            if is_ready && self.shared.plan.has_handovers {
                self.hand_over().await;
            }
            let hurried = self.shared.custody.lock().is_hurried;
            let pause = if hurried {
                200
            } else {
                self.rng.random_range(300..=1_500)
            };
            sleep(Duration::from_millis(pause)).await;
        }
    }

    fn client(&mut self, principal: &str, node: u64) -> Client {
        let entropy = self.rng.next_u64();
        self.shared.client_at(principal, node, entropy, PATIENCE)
    }

    async fn round(&mut self) {
        if self.set.is_none() && self.join().await {
            self.hold_ceremony().await;
        }
        if !self.is_settled {
            self.confirm().await;
        }
        for node in self.shared.seated().into_keys() {
            let asked = {
                let mut notes = self.shared.custody.lock();
                if notes.switched_off.contains(&node) {
                    continue;
                }
                let place = notes.seals.iter().position(|it| *it == node);
                place.map(|place| notes.seals.remove(place))
            };
            let client = self.client("admin", node);
            let status = client.custody_status(v1::CustodyStatusRequest {}).await;
            let Ok(status) = status else { continue };
            match status.state() {
                SealState::Unsealed if asked.is_some() => self.seal(node).await,
                SealState::Unsealed if status.needs_new_shares => self.unseal(node, &status).await,
                SealState::Sealed if self.shared.plan.unseals_itself(&status.seal_reason) => {
                    self.shared.count("node left to find its HSM");
                }
                SealState::Sealed => self.unseal(node, &status).await,
                // A careless custodian.
                SealState::Keyless if self.rng.random_ratio(1, 10) => {
                    self.unseal(node, &status).await;
                }
                SealState::Unsealed
                | SealState::Uninitialized
                | SealState::Keyless
                | SealState::Unspecified => {}
            }
        }
    }

    fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        NAMES.into_iter().take(self.shared.plan.custodians.0)
    }

    fn any_node(&mut self) -> u64 {
        self.rng.random_range(1..=self.shared.plan.founders)
    }

    /// Returns whether all custodians know that they have joined. Some join again with another identity.
    async fn join(&mut self) -> bool {
        for name in self.names() {
            if self.joined.contains(name) && !self.rng.random_ratio(1, 8) {
                continue;
            }
            let node = self.any_node();
            if self.join_at(name, node).await {
                self.joined.insert(name);
            }
        }
        self.names().all(|name| self.joined.contains(name))
    }

    async fn join_at(&mut self, name: &'static str, node: u64) -> bool {
        let (identity, recipient) = generate_identity();
        // If the answer is lost, nobody knows which identity the share will be encrypted for.
        let file = self.identities.entry(name).or_default();
        file.push_str(&String::from_utf8_lossy(identity.expose()));
        let request = v1::JoinRequest {
            recipient,
            ..v1::JoinRequest::default()
        };
        self.shared.count("custodian joins");
        self.client(name, node).custody_join(request).await.is_ok()
    }

    async fn hold_ceremony(&mut self) {
        let request = v1::InitRequest {
            custodians: self.names().map(str::to_owned).collect(),
            threshold: u32::try_from(self.shared.plan.custodians.1).unwrap_or(2),
            require_signatures: !(self.shared.plan.seed / 2).is_multiple_of(4),
            ..v1::InitRequest::default()
        };
        let node = self.any_node();
        let client = self.client("admin", node);
        self.shared.custody.lock().busy = vec![node];
        self.shared.count("ceremony");
        let held = client.custody_init(request).await;
        self.shared.custody.lock().busy.clear();
        let Ok(held) = held else { return };
        let open = |name: &'static str| {
            let given = held.shares.iter().find(|it| it.custodian == name);
            given
                .and_then(|given| decrypt_with(&self.identities[name], &given.share).ok())
                .and_then(|file| ShareFile::parse(file.expose()).ok())
                .expect("each custodian can read the share that the node answered")
        };
        let files: Vec<_> = self.names().map(open).collect();

        self.set = Some(Set {
            confirmations: self.names().zip(files.iter().map(confirmation)).collect(),
            is_tried: false,
        });
        for file in files {
            self.keep(file);
        }
    }

    /// Custodians confirm, and some confirm twice. Sometimes one custodian does not confirm, and the ceremony is held
    /// again.
    async fn confirm(&mut self) {
        let Some(set) = &mut self.set else { return };
        let is_first = !std::mem::replace(&mut set.is_tried, true);
        let mut confirmations = set.confirmations.clone();
        let is_void = is_first && self.rng.random_ratio(1, 4);
        if is_void {
            confirmations.pop();
        }
        for (name, request) in confirmations {
            for _ in 0..self.rng.random_range(1..=2) {
                let node = self.any_node();
                self.shared.count("custodian confirms");
                let client = self.client(name, node);
                match client.custody_confirm(request.clone()).await {
                    Ok(answer) => {
                        let status = answer.status.expect("the node says who has confirmed");
                        self.is_settled = status.custodians.iter().all(|it| it.confirmed);
                    }
                    // The answer to a later ceremony was lost, but that ceremony counts.
                    Err(error) if error.reason() == "SHARE_SET_REPLACED" => {
                        self.set = None;
                        return;
                    }
                    Err(_) => {}
                }
            }
        }
        if is_void {
            self.shared.count("ceremony held again");
            self.set = None;
        }
    }

    /// Notes the secrets that must never be on a disk.
    fn note_secrets(&self, files: &[ShareFile]) {
        let Some(first) = files.first() else { return };
        let shares: Vec<_> = files.iter().map(|file| &file.share).collect();
        let enough = shares
            .get(..usize::from(first.set.threshold))
            .unwrap_or_default();
        let root = share::combine(enough, &first.set).expect("fresh shares rebuild the root key");
        let mut notes = self.shared.custody.lock();
        notes.secrets.push(("the root key", root.expose().to_vec()));
        for share in shares {
            notes.secrets.push(("a share", share.expose().to_vec()));
        }
    }

    async fn unseal(&mut self, node: u64, status: &v1::CustodyStatus) {
        let mut shares = self.shared.custody.shares_of(&status.set_id);
        let threshold = usize::try_from(status.threshold).expect("a small number");
        // The answer to a later ceremony was lost, which `confirm` will notice.
        if shares.len() < threshold.max(2) {
            return;
        }
        shares.shuffle(&mut self.rng);

        let spare = self.rng.random_range(0..=shares.len() - threshold);
        shares.truncate(threshold + spare);
        if self.rng.random_ratio(1, 4) {
            let again = shares[0].clone();
            shares.insert(1, again);
            self.shared.count("share submitted twice");
        }
        if self.rng.random_ratio(1, 8) {
            let mut forged = shares[shares.len() - 1].clone();
            forged.share[40] ^= 1;
            shares.insert(0, forged);
            self.shared.count("forged share");
        }
        self.shared.custody.lock().busy.push(node);
        let done = if self.rng.random_ratio(1, 3) {
            self.shared.count("unseal race");
            self.submit_at_once(node, shares).await
        } else {
            self.submit_in_turn(node, shares).await
        };
        self.shared.custody.lock().busy.retain(|it| *it != node);
        if done {
            self.has_unsealed = true;
            self.shared.count("unseal");
        }
    }

    async fn submit_at_once(&mut self, node: u64, shares: Vec<v1::SubmitShareRequest>) -> bool {
        let mut calls = Vec::new();
        for share in shares {
            let client = self.client(&share.custodian.clone(), node);
            calls.push(async move { client.submit_share(share).await });
        }
        let answers = futures::future::join_all(calls).await;
        answers.iter().any(is_unsealed)
    }

    async fn submit_in_turn(&mut self, node: u64, shares: Vec<v1::SubmitShareRequest>) -> bool {
        for share in shares {
            let custodian = share.custodian.clone();
            let client = self.client(&custodian, node);
            let answer = client.submit_share(share).await;
            if is_unsealed(&answer) {
                return true;
            }
            if is_silent(&answer) {
                // The other custodians do not try a node that does not answer.
                return false;
            }
            let hurried = self.shared.custody.lock().is_hurried;
            if !hurried && self.shared.plan.has_deaf_cancels() && self.rng.random_ratio(1, 3) {
                self.cancel_at_deaf_node(&custodian, node).await;
            } else if !hurried && self.rng.random_ratio(1, 10) {
                self.shared.count("unseal cancelled");
                // Often too short to learn whether the attempt was cancelled.
                let patience = Duration::from_millis(self.rng.random_range(20..=300));
                let entropy = self.rng.next_u64();
                let client = self.shared.client_at(&custodian, node, entropy, patience);
                let _ = client.cancel_unseal(v1::CancelRequest::default()).await;
            }
        }
        false
    }

    /// The cancellation is committed, but the node does not learn this before it gives up waiting.
    async fn cancel_at_deaf_node(&mut self, custodian: &str, node: u64) {
        self.shared.count("unseal cancelled at a deaf node");
        self.shared.custody.lock().to_deafen = Some((node, DEAF));
        let client = self.client(custodian, node);
        let cancelling = client.cancel_unseal(v1::CancelRequest::default());
        // The node hears again when all faults end. A longer pause would count as time in which the cluster does not serve.
        let faults_left = self.shared.plan.healing_from().saturating_sub(elapsed());
        let _ = tokio::join!(cancelling, sleep(faults_left.min(DEAF + 2 * PATIENCE)));
    }

    async fn seal(&mut self, node: u64) {
        let client = self.client(NAMES[0], node);
        let request = v1::SealRequest {
            reason: "asked for".to_owned(),
            ..v1::SealRequest::default()
        };
        if client.seal(request).await.is_ok() {
            self.shared.count("sealed on request");
        }
    }

    /// Grants the roles that the workload needs.
    async fn found(&mut self) {
        let client = self
            .shared
            .client("admin", 1, self.rng.next_u64(), Duration::from_secs(5));
        let rights = [
            ("ops", "*", "operator"),
            ("app", "demo", "user"),
            ("app", "pay", "user"),
        ];
        for (principal, keyring, role) in rights {
            let right = format!("allow {principal} {role} on {keyring}");
            until_answered(&self.shared, "admin", &client, Asked::Grant(right)).await;
        }
        self.shared.is_founded.store(true, Ordering::Relaxed);
    }
}

fn is_unsealed(answer: &Result<v1::SubmitShareResponse, ClientError>) -> bool {
    let status = answer.as_ref().ok().and_then(|it| it.status.as_ref());
    status.is_some_and(|status| status.state() == SealState::Unsealed && !status.needs_new_shares)
}

/// Whether the node did not answer, or could not serve.
fn is_silent(answer: &Result<v1::SubmitShareResponse, ClientError>) -> bool {
    let code = answer.as_ref().err().and_then(ClientError::code);
    matches!(code, Some(Code::Unavailable | Code::DeadlineExceeded))
}
