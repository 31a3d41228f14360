//! The owner of lent keys. In a keyring of its own, it lends material, takes it back and lets it expire. It also changes labels and the
//! policy for re-wraps. `conclave_checker::model` judges the loans by the audit log. Labels and policies are only compared after a restore.

use super::key_users::now;
use crate::world::orders::Order;
use crate::world::orders::import::Import;
use crate::world::shared::{REWRAPPED_KEY, Shared};
use crate::world::time::elapsed;
use conclave_checker::model::LENDER;
use conclave_checker::requests;
use conclave_client::{Client, ClientError, v1};
use conclave_core::{KeyName, TimeMs};
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

const DEADLINE: Duration = Duration::from_secs(4);
const LENT_KEYS: [&str; 3] = ["loans/lent-0", "loans/lent-1", "loans/lent-2"];
const PLAINTEXT: &[u8] = b"on loan";
/// A short loan ends during the run, and a long one at a leap of the clocks.
const LOANS_MS: [Option<u64>; 5] = [
    Some(1_000),
    Some(4_000),
    Some(12_000),
    Some(3_600_000),
    None,
];

struct KeyOwner {
    shared: Shared,
    rng: ChaCha8Rng,
    client: Client,
    ciphertexts: Vec<Vec<u8>>,
}

pub(super) async fn run(shared: Shared, mut rng: ChaCha8Rng) {
    if rng.random() {
        return;
    }
    let [admin, client] =
        ["admin", LENDER].map(|it| shared.client(it, rng.next_u64(), rng.next_u64(), DEADLINE));
    let mut roles = vec!["admin", "user"];
    let mut owner = KeyOwner {
        shared: shared.clone(),
        rng,
        client,
        ciphertexts: Vec::new(),
    };
    while elapsed() < shared.plan.healing_from() {
        let is_founded = shared.is_founded.load(Ordering::Relaxed);
        if let Some(_turn) = shared.fast_forward.turn().filter(|_| is_founded) {
            if let Some(role) = roles.last() {
                let granted = admin.change_rules(requests::grant(LENDER, "loans", role));
                if granted.await.is_ok() {
                    roles.pop();
                }
            } else if owner.rng.random_ratio(2, 3) {
                drop(Box::pin(owner.work_on_a_loan()).await);
            } else {
                drop(Box::pin(owner.work_on_its_own_key()).await);
            }
        }
        sleep(Duration::from_millis(owner.rng.random_range(20..1_200))).await;
    }
}

impl KeyOwner {
    async fn work_on_a_loan(&mut self) -> Result<(), ClientError> {
        let name = *LENT_KEYS.choose(&mut self.rng).expect("there are some");
        let client = self.client.clone();
        match self.rng.random_range(0..60) {
            0..10 => {
                let request = v1::CreateKeyRequest {
                    origin: v1::Origin::Lent.into(),
                    ..requests::create_key(name)
                };
                client.create_key(request).await?;
            }
            10..28 => self.order_loan(name),
            28..36 => {
                // The use races with the removal.
                let request = v1::RemoveKeyMaterialRequest {
                    name: name.to_owned(),
                    ..Default::default()
                };
                let (removed, used) =
                    futures::join!(client.remove_key_material(request), self.use_loan(name));
                removed.and(used)?;
            }
            36 => {
                let request = v1::ScheduleKeyDestructionRequest {
                    name: name.to_owned(),
                    waiting_period: Some(prost_types::Duration {
                        seconds: 86_400,
                        nanos: 0,
                    }),
                    force: true,
                    ..Default::default()
                };
                client.schedule_key_destruction(request).await?;
            }
            _ => self.use_loan(name).await?,
        }
        Ok(())
    }

    fn order_loan(&mut self, name: &str) {
        let lasts_ms = *LOANS_MS.choose(&mut self.rng).expect("there are some");
        let until = lasts_ms.map(|it| TimeMs(now(&self.shared).time_ms + it));
        let name = KeyName::new(name).expect("our own names are valid");
        let running: Vec<_> = self
            .shared
            .machines
            .iter()
            .filter(|it| it.is_up())
            .collect();
        if let Some(machine) = running.choose(&mut self.rng) {
            machine.order(Order::Import(name, Import::Loan(until)));
        }
    }

    /// A message of an earlier loan is still valid under a later one, but a fault or the key's state may prevent its use.
    async fn use_loan(&mut self, name: &str) -> Result<(), ClientError> {
        let made = self
            .client
            .encrypt(requests::encrypt(name, PLAINTEXT))
            .await?;
        self.ciphertexts.push(made.ciphertext);
        let old = self
            .ciphertexts
            .choose(&mut self.rng)
            .expect("one was just added");
        match self.client.decrypt(requests::decrypt(old)).await {
            Ok(opened) => assert_eq!(opened.plaintext.expose(), PLAINTEXT),
            Err(error) => assert_ne!(error.reason(), "CIPHERTEXT_INVALID"),
        }
        Ok(())
    }

    async fn work_on_its_own_key(&mut self) -> Result<(), ClientError> {
        let (client, name) = (&self.client, REWRAPPED_KEY.to_owned());
        match self.rng.random_range(0..12) {
            0 => client
                .create_key(requests::create_key(REWRAPPED_KEY))
                .await
                .map(drop),
            1..3 => client
                .rotate_key(requests::rotate_key(REWRAPPED_KEY))
                .await
                .map(drop),
            3..6 => {
                let request = v1::GenerateDataKeyRequest {
                    register: true,
                    ..requests::data_key(REWRAPPED_KEY)
                };
                client.generate_data_key(request).await.map(drop)
            }
            6..8 => {
                let policy = Some(v1::RewrapPolicy {
                    by_hand: self.rng.random(),
                    deactivate_old_versions: self.rng.random(),
                });
                let request = v1::SetRewrapPolicyRequest {
                    name,
                    policy,
                    ..Default::default()
                };
                client.set_rewrap_policy(request).await.map(drop)
            }
            8 => {
                let request = v1::RequestRewrapRequest {
                    name,
                    ..Default::default()
                };
                client.request_rewrap(request).await.map(drop)
            }
            _ => {
                let [set, remove] = [0; 2].map(|_| format!("l{}", self.rng.random_range(0..4)));
                let set = BTreeMap::from([(set, self.rng.next_u32().to_string())]);
                let request = v1::UpdateKeyLabelsRequest {
                    name,
                    set,
                    remove: vec![remove],
                    ..Default::default()
                };
                client.update_key_labels(request).await.map(drop)
            }
        }
    }
}
