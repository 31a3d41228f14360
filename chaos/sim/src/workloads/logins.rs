//! Callers log in, or show a credential, and call several nodes, also through the AWS and Vault APIs. Meanwhile an administrator changes
//! their bindings, credentials, hours and quotas. The audit log says what was done, and `conclave_checker::model` judges it.

use super::key_users::now;
use crate::world::hosts::{CLUSTER, api, web};
use crate::world::network::SimNetwork;
use crate::world::shared::Shared;
use crate::world::time::elapsed;
use conclave_checker::issuer;
use conclave_checker::issuer::Signer;
use conclave_checker::model::{ISSUER, THIEF};
use conclave_checker::rules::hours_from;
use conclave_client::{Client, ClientConfig, ClientError, Login, v1};
use conclave_core::sha256;
use conclave_env::{Network, RemoteIdentity};
use conclave_harness::{Bearer, Door, WebConnection, channel, requests};
use conclave_mem::MemEntropy;
use conclave_tls::subject_of;
use futures::FutureExt as _;
use futures::future::{LocalBoxFuture, join_all};
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _};
use rand_chacha::ChaCha8Rng;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const DEADLINE: Duration = Duration::from_secs(3);
/// A quota counts the uses of the second key.
const KEYS: [&str; 2] = ["lobby/k2", "queue/k2"];
/// Nobody uses it. It is created, destroyed and created again.
const SPARE: &str = "lobby/k5";
/// The oldest caller, credential or rule goes when there are more.
const KEPT_MAX: usize = 4;
/// Around each full minute, the callers call without a pause. The hours of rules begin and end there.
const RUSH_MS: u64 = 400;

struct Logins {
    shared: Shared,
    rng: ChaCha8Rng,
    admin: Client,
    /// Each has one node. Some renew their logins, and some do not.
    callers: Vec<Client>,
    credentials: Vec<String>,
    /// From logins at the door for Vault.
    tokens: Vec<Bearer>,
    /// Rules that were drawn, and may be removed.
    drawn: Vec<String>,
}

fn binding(principal: &str, subject: &str) -> String {
    format!("bind {principal} to {ISSUER} when sub = {subject}")
}

pub(super) async fn run(shared: Shared, mut rng: ChaCha8Rng) {
    let admin = shared.client("admin", rng.next_u64(), rng.next_u64(), DEADLINE);
    let mut logins = Logins {
        shared: shared.clone(),
        rng,
        admin,
        callers: Vec::new(),
        credentials: Vec::new(),
        tokens: Vec::new(),
        drawn: Vec::new(),
    };
    let mut is_set_up = false;
    while shared.plan.has_officers && elapsed() < shared.plan.healing_from() {
        let to_rush = (60_000 - now(&shared).time_ms % 60_000).saturating_sub(RUSH_MS / 2);
        let is_rush = to_rush == 0 || to_rush > 60_000 - RUSH_MS;
        let pause_ms = if is_rush {
            10
        } else {
            to_rush.min(logins.rng.random_range(100..4_000))
        };
        sleep(Duration::from_millis(pause_ms)).await;
        let turn = shared.fast_forward.turn();
        if turn.is_none() || !shared.is_founded.load(Ordering::Relaxed) {
            continue;
        }
        if !is_set_up {
            is_set_up = Box::pin(logins.set_up()).await.is_ok();
        } else if is_rush {
            join_all(logins.calls(KEYS[0])).await;
        } else {
            let key = KEYS[logins.rng.random_range(0..KEYS.len())];
            let calls = join_all(logins.calls(key));
            drop(futures::join!(Box::pin(logins.change()), calls));
            let calls = join_all(logins.calls(key));
            futures::join!(Box::pin(logins.handle_token()), calls);
        }
    }
}

impl Logins {
    async fn set_up(&mut self) -> Result<(), ClientError> {
        for key in KEYS {
            match self.admin.create_key(requests::create_key(key)).await {
                Err(error) if error.reason() != "KEY_EXISTS" => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        let minute = |ahead: u64| hours_from(now(&self.shared).time_ms + ahead * 60_000, 1);
        for line in [
            "allow admin refresh on *",
            "allow admin admin on lobby",
            "allow visitor encrypt,read on *",
            "limit visitor encrypt 2/s on queue",
            &format!("deny visitor encrypt on lobby when {}", minute(1)),
            &format!("deny visitor encrypt on lobby when {}", minute(3)),
            &format!("issuer {ISSUER}"),
            &binding("visitor", "one"),
            &binding(THIEF, THIEF),
        ] {
            self.admin.change_rules(requests::add_rule(line)).await?;
        }
        self.refresh().await
    }

    /// Each caller and each credential encrypts once.
    fn calls(&mut self, key: &'static str) -> Vec<LocalBoxFuture<'static, ()>> {
        let mut calls = Vec::new();
        for caller in self.callers.clone() {
            calls.push(
                async move { drop(caller.encrypt(requests::encrypt(key, b"x")).await) }
                    .boxed_local(),
            );
        }
        let now = prost_types::Timestamp {
            seconds: (now(&self.shared).time_ms / 1_000).cast_signed(),
            nanos: 0,
        };
        let mut bearers: Vec<_> = self
            .tokens
            .iter()
            .map(|it| (Door::Vault, it.clone()))
            .collect();
        for credential in self.credentials.clone() {
            if let Some(door) = Door::ALL.get(self.rng.random_range(0..=Door::ALL.len())) {
                bearers.push((*door, Bearer(credential)));
                continue;
            }
            let web =
                channel(self.stranger(), &web(self.node())).expect("our own addresses are valid");
            let call = async move {
                drop(
                    timeout(
                        DEADLINE,
                        issuer::encrypt_with(&credential, web, key, DEADLINE),
                    )
                    .await,
                );
            };
            calls.push(call.boxed_local());
        }
        for (door, bearer) in bearers {
            let request = if matches!(door, Door::Vault) && now.seconds % 4 == 0 {
                // For this, the door first reads the key on its node's own state.
                let path = key.replace('/', "/datakey/wrapped/");
                bearer.vault(&path, &json!({ "key_version": 1 }))
            } else {
                bearer.encrypt_at(door, key, b"x", now)
            };
            calls.push(self.ask(request).map(drop).boxed_local());
        }
        calls
    }

    /// Sends a request to the web port of some node. `None` unless the answer is JSON.
    fn ask(&mut self, request: String) -> impl Future<Output = Option<Value>> + use<> {
        let (network, address) = (self.stranger(), web(self.node()));
        let asking = async move {
            let answer = WebConnection::over(&*network, &address)
                .await
                .ok()?
                .ask(&request)
                .await
                .ok()?;
            serde_json::from_str(&answer.body).ok()
        };
        timeout(DEADLINE, asking).map(|it| it.ok().flatten())
    }

    /// Gets, renews or revokes a token.
    async fn handle_token(&mut self) {
        let claims = issuer::claims(
            ISSUER,
            &CLUSTER.to_string(),
            "one",
            now(&self.shared).time_ms,
        );
        let (own, seconds) = (
            self.tokens.choose(&mut self.rng).cloned(),
            self.rng.random_range(1..30),
        );
        let (path, body) = match (self.rng.random_range(0..8), &own) {
            (0..2, Some(_)) => ("token/create", json!({ "ttl": seconds })),
            (2, Some(_)) => ("token/renew-self", json!({ "increment": seconds })),
            (3, Some(_)) => ("token/revoke-self", json!({})),
            (4..6, _) if !self.credentials.is_empty() => (
                "approle/login",
                json!({ "role_id": "visitor", "secret_id": self.credentials.last() }),
            ),
            _ => (
                "jwt/login",
                json!({ "role": "visitor", "jwt": Signer::of("lasting").token(&claims) }),
            ),
        };
        let request = own
            .unwrap_or(Bearer(String::new()))
            .vault(&format!("auth/{path}"), &body);
        let answer = self.ask(request).await.unwrap_or_default();
        if let Some(token) = answer["auth"]["client_token"]
            .as_str()
            .filter(|_| path != "token/renew-self")
        {
            keep(&mut self.tokens, Bearer(token.to_owned()), KEPT_MAX);
        }
    }

    /// A step may fail because an earlier turn has stopped halfway.
    async fn reuse_name(&mut self) -> Result<(), ClientError> {
        let (admin, name) = (&self.admin, || SPARE.to_owned());
        drop(admin.create_key(requests::create_key(SPARE)).await);
        drop(
            admin
                .rotate_key(v1::RotateKeyRequest {
                    name: name(),
                    keep_schedule: true,
                    ..Default::default()
                })
                .await,
        );
        let waiting_period = Duration::from_hours(24).try_into().ok();
        drop(
            admin
                .schedule_key_destruction(v1::ScheduleKeyDestructionRequest {
                    name: name(),
                    waiting_period,
                    ..Default::default()
                })
                .await,
        );
        admin
            .release_key_name(v1::ReleaseKeyNameRequest {
                name: name(),
                ..Default::default()
            })
            .await
            .map(drop)
    }

    async fn change(&mut self) -> Result<(), ClientError> {
        let toggled = [
            binding("visitor", "one"),
            binding("visitor", "two"),
            format!("issuer {ISSUER}"),
            "close lobby".to_owned(),
            "admit visitor on lobby".to_owned(),
        ];
        let line = toggled.choose(&mut self.rng).expect("there are some");
        let request = match self.rng.random_range(0..23) {
            20.. => return self.reuse_name().await,
            0..6 => return self.arrive().await,
            6..8 => return self.steal().await,
            8..10 => return self.refresh().await,
            10..12 => return self.draw_credential().await,
            12 if !self.drawn.is_empty() => requests::remove_rule(&self.drawn.remove(0)),
            12..15 => requests::remove_rule(line),
            _ => requests::add_rule(line),
        };
        self.admin.change_rules(request).await.map(drop)
    }

    async fn refresh(&mut self) -> Result<(), ClientError> {
        // Another set each time, so that a restore cannot keep the keys of its backup.
        let keys = ["lasting", &self.rng.next_u32().to_string()].map(|it| Signer::of(it).jwk());
        self.admin
            .refresh_issuer(issuer::refresh(ISSUER, &keys))
            .await
            .map(drop)
    }

    async fn draw_credential(&mut self) -> Result<(), ClientError> {
        let scope = *["*", "lobby", "queue", KEYS[1]]
            .choose(&mut self.rng)
            .expect("there are some");
        let until_ms = now(&self.shared).time_ms + self.rng.random_range(5_000..90_000);
        let drawn = self
            .admin
            .draw_credential(issuer::draw("visitor", scope, until_ms))
            .await?;
        keep(&mut self.credentials, drawn.credential, KEPT_MAX / 2);
        self.add(drawn.rule).await
    }

    async fn arrive(&mut self) -> Result<(), ClientError> {
        let subject = ["one", "one", "two"][self.rng.random_range(0..3)];
        let login = self.login(subject, |claims| Signer::of("lasting").token(&claims));
        let entropy = Arc::new(MemEntropy::new(self.rng.next_u64()));
        let mut config =
            ClientConfig::new(vec![api(self.node())], self.stranger(), entropy.clone());
        config.shares_stream = self.rng.random();
        let mut certificate = None;
        if self.rng.random() {
            config.login = Some(login);
        } else {
            let done = login.once(self.stranger(), entropy, DEADLINE).await?;
            config.network = done.network(&*self.stranger())?;
            certificate = CertificateDer::from_pem_slice(done.pem().as_bytes()).ok();
        }
        let caller = Client::connect(config.with_deadline(DEADLINE))?;
        keep(&mut self.callers, caller.clone(), KEPT_MAX);
        // At once, so that its node may not know the login yet.
        drop(caller.encrypt(requests::encrypt(KEYS[0], b"x")).await);
        match certificate
            .and_then(|it| subject_of(&it).ok())
            .filter(|_| self.rng.random_ratio(1, 3))
        {
            Some(it) => {
                self.add(format!(
                    "revoke certificate {}",
                    hex::encode(it.authentication.id())
                ))
                .await
            }
            None => Ok(()),
        }
    }

    /// The thief has a binding, but never a good token.
    async fn steal(&mut self) -> Result<(), ClientError> {
        let way = self.rng.random_range(0..4);
        let login = self.login(THIEF, move |mut claims| {
            let good = Signer::of("lasting");
            match way {
                0 => return Signer::of(THIEF).sign(&good.header(), &claims.to_string()),
                1 => claims["aud"] = json!(hex::encode(sha256(b"another cluster"))),
                2 => claims["exp"] = claims["iat"].clone(),
                _ => claims["aud"] = json!([CLUSTER.to_string(), "another"]),
            }
            good.token(&claims)
        });
        let entropy = Arc::new(MemEntropy::new(self.rng.next_u64()));
        login
            .once(self.stranger(), entropy, DEADLINE)
            .await
            .map(drop)
    }

    async fn add(&mut self, line: String) -> Result<(), ClientError> {
        let request = requests::add_rule(&line);
        self.drawn.push(line);
        self.admin.change_rules(request).await.map(drop)
    }

    fn login(
        &mut self,
        subject: &'static str,
        sign: impl Fn(Value) -> String + Send + Sync + 'static,
    ) -> Login {
        let (shared, audience) = (self.shared.clone(), CLUSTER.to_string());
        let token = move || {
            sign(issuer::claims(
                ISSUER,
                &audience,
                subject,
                now(&shared).time_ms,
            ))
        };
        issuer::login(vec![web(self.node()), web(self.node())], token)
    }

    fn node(&mut self) -> u64 {
        let nodes: Vec<_> = self.shared.seated().into_keys().collect();
        *nodes.choose(&mut self.rng).expect("a cluster has members")
    }

    fn stranger(&self) -> Arc<dyn Network> {
        Arc::new(SimNetwork::new(
            RemoteIdentity::Stranger(Arc::default()),
            self.shared.wires.clone(),
        ))
    }
}

fn keep<T>(kept: &mut Vec<T>, new: T, max: usize) {
    kept.push(new);
    kept.drain(..kept.len().saturating_sub(max));
}
