//! A tenant with a keyring of its own. It takes data keys through their states, and orders copies for a cloud, whose bridge it also
//! plays. It keeps passkeys for the console, and sometimes finds a node whose disk is nearly full.

mod clouds;
mod passkeys;

use crate::world::machine::Machine;
use crate::world::shared::Shared;
use crate::world::time::elapsed;
use anyhow::{Context as _, Result};
use conclave_checker::model::KEY_OF_LIVES;
use conclave_checker::requests;
use conclave_client::{Client, v1};
use conclave_env::store::Space;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

const NAME: &str = "clerk";
const KEYRING: &str = "desk";
const DEADLINE: Duration = Duration::from_secs(4);
const DISK_BYTES: u64 = 1 << 30;
/// Room for a few records of each keyring.
const LAST_ROOM_BYTES: u64 = 4_000;
const DATA_KEYS_MAX: usize = 4;

struct Tenant {
    shared: Shared,
    rng: ChaCha8Rng,
    admin: Client,
    client: Client,
    data_keys: Vec<Vec<u8>>,
}

pub(super) async fn run(shared: Shared, mut rng: ChaCha8Rng) {
    if !shared.plan.has_tenant() {
        return;
    }
    for machine in &shared.machines {
        set_free(machine, DISK_BYTES);
    }
    let [admin, client] =
        ["admin", NAME].map(|it| shared.client(it, rng.next_u64(), rng.next_u64(), DEADLINE));
    let mut rules = vec![format!("limit {NAME} encrypt 5/day on {}", clouds::KEY)];
    rules.extend(["bridge", "user", "admin"].map(|it| format!("allow {NAME} {it} on {KEYRING}")));
    let mut tenant = Tenant {
        shared: shared.clone(),
        rng,
        admin,
        client,
        data_keys: Vec::new(),
    };
    // The last turn must end before the cluster has to serve again.
    while elapsed() + 2 * DEADLINE < shared.plan.healing_from() {
        let is_founded = shared.is_founded.load(Ordering::Relaxed);
        if let Some(_turn) = shared.fast_forward.turn().filter(|_| is_founded) {
            if let Some(rule) = rules.last() {
                if tenant
                    .admin
                    .change_rules(requests::add_rule(rule))
                    .await
                    .is_ok()
                {
                    rules.pop();
                }
            } else {
                // The audit log says what was done.
                drop(Box::pin(tenant.work()).await);
            }
        }
        sleep(Duration::from_millis(tenant.rng.random_range(20..400))).await;
    }
}

fn set_free(machine: &Machine, free: u64) {
    machine.disk.set_space(Space {
        free,
        total: DISK_BYTES,
    });
}

impl Tenant {
    async fn work(&mut self) -> Result<()> {
        match self.rng.random_range(0..40) {
            0 => self.meet_a_full_disk().await,
            1 => self.declare_a_custodian_lost().await,
            2..5 => Ok(self
                .client
                .encrypt(requests::encrypt(clouds::KEY, b"x"))
                .await
                .map(drop)?),
            5..18 => self.work_on_a_data_key().await,
            18..32 => Box::pin(self.work_on_a_copy()).await,
            _ => Box::pin(self.work_on_a_passkey()).await,
        }
    }

    fn machine(&mut self) -> Machine {
        let seated = self.shared.seated();
        let seated: Vec<_> = self
            .shared
            .machines
            .iter()
            .filter(|it| seated.contains_key(&it.id))
            .collect();
        Machine::clone(seated.choose(&mut self.rng).expect("a cluster has members"))
    }

    /// This only causes a warning. The share must go on working.
    async fn declare_a_custodian_lost(&mut self) -> Result<()> {
        let status = self
            .admin
            .custody_status(v1::CustodyStatusRequest {})
            .await?;
        let custodian = status
            .custodians
            .choose(&mut self.rng)
            .context("no custodians")?
            .name
            .clone();
        self.admin
            .declare_lost(v1::DeclareLostRequest {
                custodian,
                ..Default::default()
            })
            .await?;
        Ok(())
    }

    async fn register_a_data_key(&mut self) -> Result<()> {
        let (client, life) = (&self.client, Some(v1::DataKeyLife::default()));
        drop(client.create_key(requests::create_key(KEY_OF_LIVES)).await);
        if self.rng.random() {
            let request = v1::GenerateDataKeyRequest {
                register: true,
                life,
                ..requests::data_key(KEY_OF_LIVES)
            };
            self.data_keys
                .extend(client.generate_data_key(request).await?.id);
        } else {
            let (key, plaintext) = (
                KEY_OF_LIVES.to_owned(),
                self.rng.random::<[u8; 32]>().to_vec(),
            );
            let request = v1::RegisterDataKeyRequest {
                key,
                plaintext,
                life,
                ..Default::default()
            };
            self.data_keys
                .push(client.register_data_key(request).await?.data_key_id);
        }
        self.data_keys
            .drain(..self.data_keys.len().saturating_sub(DATA_KEYS_MAX));
        Ok(())
    }

    /// Meanwhile, the node refuses the other clients, too. Their histories show whether a refused call has done nothing.
    async fn meet_a_full_disk(&mut self) -> Result<()> {
        let machine = self.machine();
        let client = self
            .shared
            .client_at(NAME, machine.id, self.rng.next_u64(), DEADLINE / 4);
        set_free(&machine, LAST_ROOM_BYTES);
        let end = elapsed() + DEADLINE;
        while elapsed() < end {
            if client
                .generate_random(requests::random(1))
                .await
                .is_err_and(|it| it.to_string().contains("is nearly full"))
            {
                self.shared.disk_refusals.fetch_add(1, Ordering::Relaxed);
            }
            sleep(DEADLINE / 20).await;
        }
        set_free(&machine, DISK_BYTES);
        Ok(())
    }

    /// A use races with each change. `conclave_checker::model` judges both.
    async fn work_on_a_data_key(&mut self) -> Result<()> {
        use v1::KeyState::{Active, Compromised, Deactivated, Unspecified};
        let client = &self.client;
        let Some(id) = self
            .data_keys
            .choose(&mut self.rng)
            .filter(|_| self.rng.random_ratio(3, 4))
        else {
            return self.register_a_data_key().await;
        };
        let state = *[
            Active,
            Active,
            Active,
            Unspecified,
            Deactivated,
            Compromised,
        ]
        .choose(&mut self.rng)
        .expect("there are some");
        let change = v1::ChangeDataKeyRequest {
            data_key_id: id.clone(),
            state: state.into(),
            set: [("l".to_owned(), self.rng.next_u32().to_string())].into(),
            ..Default::default()
        };
        let open = v1::DecryptDataKeyRequest {
            data_key_id: id.clone(),
            intent: v1::DataKeyIntent::Protect.into(),
            ..Default::default()
        };
        let (changed, opened) = futures::join!(
            client.change_data_key(change),
            client.decrypt_data_key(open)
        );
        changed.and(opened)?;
        Ok(())
    }
}
