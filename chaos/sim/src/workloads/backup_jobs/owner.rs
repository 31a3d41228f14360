//! The owner of a keyring, who makes key after key, and ends keys and data keys by mistake. It is the principal whose destructions
//! the checker takes as forced.

use super::PATIENCE;
use crate::world::shared::Shared;
use conclave_checker::model::LENDER;
use conclave_checker::requests;
use conclave_client::{Client, ClientError, v1};
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::time::Duration;
use tokio::time::sleep;

const KEYRING: &str = "owned";
const A_DAY: prost_types::Duration = prost_types::Duration {
    seconds: 86_400,
    nanos: 0,
};

struct Owner {
    client: Client,
    rng: ChaCha8Rng,
    /// How many names were used.
    names: u64,
    /// The keys that have not ended.
    keys: Vec<String>,
    data_keys: Vec<Vec<u8>>,
}

pub(super) async fn run(shared: &Shared, mut rng: ChaCha8Rng) {
    let [admin, client] =
        ["admin", LENDER].map(|name| shared.client(name, rng.next_u64(), rng.next_u64(), PATIENCE));
    let mut roles = vec!["admin", "user"];
    let mut owner = Owner {
        client,
        rng,
        names: 0,
        keys: Vec::new(),
        data_keys: Vec::new(),
    };
    loop {
        if let Some(_turn) = shared.fast_forward.turn() {
            if let Some(role) = roles.last() {
                let granted = admin.change_rules(requests::grant(LENDER, KEYRING, role));
                if granted.await.is_ok() {
                    roles.pop();
                }
            } else {
                drop(Box::pin(owner.work()).await);
            }
        }
        sleep(Duration::from_millis(owner.rng.random_range(100..8_000))).await;
    }
}

impl Owner {
    async fn work(&mut self) -> Result<(), ClientError> {
        let (client, choice) = (&self.client, self.rng.random_range(0..16));
        let name = self.keys.choose(&mut self.rng).cloned();
        let Some(name) = name.filter(|_| choice >= 5) else {
            self.names += 1;
            let name = format!("{KEYRING}/k{}", self.names);
            client.create_key(requests::create_key(&name)).await?;
            self.keys.push(name);
            return Ok(());
        };
        match choice {
            5..7 => drop(client.rotate_key(requests::rotate_key(&name)).await?),
            7..10 => {
                let request = v1::GenerateDataKeyRequest {
                    register: true,
                    ..requests::data_key(&name)
                };
                let made = client.generate_data_key(request).await?;
                self.data_keys.extend(made.id);
            }
            10..12 if !self.data_keys.is_empty() => {
                let request = v1::DeleteDataKeyRequest {
                    request_id: Vec::new(),
                    data_key_id: self.data_keys.remove(0),
                };
                client.delete_data_key(request).await?;
            }
            10..13 => {
                self.keys.retain(|key| *key != name);
                client.deactivate_key(requests::transition(&name)).await?;
            }
            _ => {
                let version = u32::from(self.rng.random_ratio(1, 3));
                self.keys.retain(|key| *key != name || version > 0);
                let request = v1::ScheduleKeyDestructionRequest {
                    request_id: Vec::new(),
                    name,
                    version,
                    waiting_period: Some(A_DAY),
                    force: true,
                };
                client.schedule_key_destruction(request).await?;
            }
        }
        Ok(())
    }
}
