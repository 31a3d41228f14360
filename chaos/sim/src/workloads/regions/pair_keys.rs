//! A keyring that only the sites of a pair have, and that only grows. So each acknowledged change stays visible, and no late copy of a
//! request can undo one.

use super::admin::Admin;
use super::cluster::{Cluster, until_done};
use super::hsm;
use super::keys::encrypt;
use crate::plan::{Stream, rng};
use crate::world::regions::roles::Debt;
use crate::world::regions::{HOME, STANDBY, World, other};
use conclave_checker::requests;
use conclave_client::v1;
use conclave_core::KeyName;
use rand::RngExt as _;
use std::time::Duration;
use tokio::time::sleep;

const KEYRING: &str = "ledger";
const KEYS_APART_MS: std::ops::RangeInclusive<u64> = 50..=600;
/// Each key that has encrypted must open after a takeover, which takes time.
const ENCRYPTS_EVERY: u64 = 5;

/// What a seed draws for the keyring.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ledger {
    pub(super) has_hsm_keys: bool,
    needs_second_site: bool,
}

impl Ledger {
    pub(super) fn draw(seed: u64) -> Self {
        let mut rng = rng(seed, Stream::PairKeys);
        Self {
            has_hsm_keys: rng.random_ratio(1, 3),
            needs_second_site: rng.random_ratio(1, 3),
        }
    }

    pub(super) async fn share(self, world: &World) {
        let [home, standby] = [HOME, STANDBY].map(|it| Cluster::of(world, it));
        if self.has_hsm_keys {
            hsm::give_kek(world, &home, &standby).await;
        }
        let admin = home.client(world, "admin");
        let request = v1::ShareKeyringRequest {
            request_id: admin.request_id().into(),
            region: world.sites[STANDBY].name.to_owned(),
            keyring: KEYRING.to_owned(),
            lease: world.lease.try_into().ok(),
            second_site: Some(self.needs_second_site),
        };
        until_done(world, || admin.share_keyring(request.clone())).await;
    }

    /// Creates key after key until the faults end.
    pub(super) async fn write(self, world: &World) {
        let (admin, mut rng) = (Admin::new(world), rng(world.plan.seed, Stream::PairKeys));
        let apps = [HOME, STANDBY].map(|it| world.caller("app", it));
        for number in (0_u64..).take_while(|_| !world.is_healed()) {
            sleep(Duration::from_millis(rng.random_range(KEYS_APART_MS))).await;
            let name = format!("{KEYRING}/{number}");
            let protection = if self.has_hsm_keys && rng.random() {
                world.count("HSM key in a pair");
                v1::Protection::Hsm
            } else {
                v1::Protection::Software
            };
            let created = admin.change(Some("KEY_EXISTS"), async |admin, request_id| {
                let request = v1::CreateKeyRequest {
                    request_id,
                    ..requests::create_key_with(&name, protection)
                };
                admin.create_key(request).await
            });
            self.note(world, &name, created.await);
            if number.is_multiple_of(ENCRYPTS_EVERY) {
                let home = world.home();
                drop(encrypt(world, &apps[home], home, &name).await);
            }
        }
    }

    fn note(self, world: &World, name: &str, answered_by: Option<usize>) {
        let key = KeyName::new(name).expect("our own names are valid");
        let mut roles = world.roles.lock();
        roles.acknowledge(&key);
        if let Some(site) = answered_by {
            roles.demand(site, &key, Debt::HasAnswered);
        }
        if self.needs_second_site {
            let second = other(roles.home);
            roles.demand(second, &key, Debt::IsSecondSite);
        }
    }
}
