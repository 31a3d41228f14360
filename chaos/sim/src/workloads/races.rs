//! Uses race with what makes their decision outdated: an alias moves, a loan ends, or the hours of a rule begin. By chance, few runs have a
//! use that is decided before such a change and recorded after it. `conclave_checker::model` judges the audit log.

use crate::world::machine::{Machine, leader};
use crate::world::orders::Order;
use crate::world::orders::import::Import;
use crate::world::shared::Shared;
use crate::world::time::elapsed;
use conclave_checker::model::LENDER;
use conclave_checker::requests;
use conclave_checker::rules::hours_from;
use conclave_client::{Client, ClientError, v1};
use conclave_core::KeyName;
use futures::future::join_all;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

const KEYRING: &str = "races";
const KEYS: [&str; 2] = ["races/k0", "races/k2"];
const ALIAS: &str = "races/alias-a";
const LENT_KEY: &str = "races/lent-0";
const DEADLINE: Duration = Duration::from_secs(2);
const USES_APART: Duration = Duration::from_millis(3);
/// The uses of a race with a call span about one commit.
const USES: u32 = 6;
/// The nodes' clocks differ, so the uses around a full minute span more.
const USES_AT_MINUTE: u32 = 30;
const MINUTE_MS: u64 = 60_000;
const PAUSE_MAX_MS: u64 = 8_000;

struct Racer {
    shared: Shared,
    rng: ChaCha8Rng,
    admin: Client,
    client: Client,
}

pub(super) async fn run(shared: Shared, mut rng: ChaCha8Rng) {
    if shared.plan.is_quiet() {
        return;
    }
    let [admin, client] =
        ["admin", LENDER].map(|it| shared.client(it, rng.next_u64(), rng.next_u64(), DEADLINE));
    let mut racer = Racer {
        shared: shared.clone(),
        rng,
        admin,
        client,
    };
    let mut is_set_up = false;
    // The last race must end before the cluster has to serve again.
    while elapsed() + Duration::from_millis(2 * PAUSE_MAX_MS) < shared.plan.healing_from() {
        let is_founded = shared.is_founded.load(Ordering::Relaxed);
        if let Some(_turn) = shared.fast_forward.turn().filter(|_| is_founded) {
            if !is_set_up {
                is_set_up = Box::pin(racer.set_up()).await.is_ok();
            } else if Box::pin(racer.race()).await.is_ok() {
                shared.count("races with an outdated decision");
            }
        }
        let pause_ms = racer.rng.random_range(0..PAUSE_MAX_MS - 2_000);
        sleep(Duration::from_millis(pause_ms)).await;
    }
}

/// A repeated set-up finds what an earlier one has made.
fn made<T>(answer: Result<T, ClientError>) -> Result<(), ClientError> {
    match answer {
        Err(error) if !error.reason().ends_with("_EXISTS") => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

impl Racer {
    async fn set_up(&self) -> Result<(), ClientError> {
        for role in ["admin", "user"] {
            let request = requests::grant(LENDER, KEYRING, role);
            self.admin.change_rules(request).await?;
        }
        let lent = v1::CreateKeyRequest {
            origin: v1::Origin::Lent.into(),
            ..requests::create_key(LENT_KEY)
        };
        for request in KEYS.map(requests::create_key).into_iter().chain([lent]) {
            made(self.client.create_key(request).await)?;
        }
        let request = v1::CreateAliasRequest {
            alias: ALIAS.to_owned(),
            key: KEYS[0].to_owned(),
            ..Default::default()
        };
        made(self.client.create_alias(request).await)
    }

    async fn race(&mut self) -> Result<(), ClientError> {
        match self.leaders_time_ms() {
            Some(now_ms) if MINUTE_MS - now_ms % MINUTE_MS < PAUSE_MAX_MS => {
                self.race_with_hours(now_ms.next_multiple_of(MINUTE_MS))
                    .await
            }
            _ if self.rng.random() => self.race_with_alias().await,
            _ => self.race_with_loan().await,
        }
    }

    async fn race_with_alias(&mut self) -> Result<(), ClientError> {
        let request = v1::UpdateAliasRequest {
            alias: ALIAS.to_owned(),
            key: (*KEYS.choose(&mut self.rng).expect("there are two")).to_owned(),
            ..Default::default()
        };
        let (moved, ()) = futures::join!(self.client.update_alias(request), self.uses(ALIAS, USES));
        moved.map(drop)
    }

    async fn race_with_loan(&self) -> Result<(), ClientError> {
        if let Some(machine) = self.leader() {
            let name = KeyName::new(LENT_KEY).expect("our own names are valid");
            machine.order(Order::Import(name, Import::Loan(None)));
        }
        sleep(DEADLINE / 4).await;
        let request = v1::RemoveKeyMaterialRequest {
            name: LENT_KEY.to_owned(),
            ..Default::default()
        };
        let removal = self.client.remove_key_material(request);
        let (removed, ()) = futures::join!(removal, self.uses(LENT_KEY, USES));
        removed.map(drop)
    }

    async fn race_with_hours(&self, begin_ms: u64) -> Result<(), ClientError> {
        let hours = hours_from(begin_ms, 1);
        let rule = format!("deny {LENDER} encrypt on {} when {hours}", KEYS[0]);
        self.admin.change_rules(requests::add_rule(&rule)).await?;
        if let Some(now_ms) = self.leaders_time_ms() {
            let left = Duration::from_millis(begin_ms.saturating_sub(now_ms).min(PAUSE_MAX_MS));
            sleep(left.saturating_sub(USES_APART * USES_AT_MINUTE / 2)).await;
            self.uses(KEYS[0], USES_AT_MINUTE).await;
        }
        let removed = self.admin.change_rules(requests::remove_rule(&rule));
        removed.await.map(drop)
    }

    /// The uses begin one after the other, and none waits for another.
    async fn uses(&self, key: &str, count: u32) {
        let uses = (0..count).map(async |number| {
            sleep(USES_APART * number).await;
            drop(self.client.encrypt(requests::encrypt(key, b"x")).await);
        });
        join_all(uses).await;
    }

    fn leader(&self) -> Option<&Machine> {
        let id = leader(&self.shared.machines)?;
        self.shared.machines.iter().find(|it| it.id == id)
    }

    fn leaders_time_ms(&self) -> Option<u64> {
        Some(self.leader()?.replica()?.time()?.0)
    }
}
