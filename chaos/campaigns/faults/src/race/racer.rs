//! One racing caller. It keeps to one API and begins at one node.

use crate::draws::Draws;
use crate::workload::elapsed;
use anyhow::Result;
use conclave_checker::key_history::{Api, KeyCall, Outcome, Request};
use conclave_client::{Client, ClientError, v1};
use conclave_harness::{Bearer, Cluster, Door, WebAnswer, WebConnection, requests};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const DEADLINE: Duration = Duration::from_secs(3);
const FAILURE_PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub(super) struct Key {
    pub(super) name: String,
    pub(super) id: Vec<u8>,
}

pub(super) struct Racer {
    name: String,
    api: Api,
    client: Client,
    bearer: Bearer,
    web: (PathBuf, String),
    connection: Option<WebConnection>,
    last: Outcome,
}

/// With the version, and whether the key is enabled.
type Answer = (Outcome, Option<u32>, Option<bool>);

const UNKNOWN: Answer = (Outcome::Unknown, None, None);
const REFUSED: Answer = (Outcome::Refused, None, None);

impl Racer {
    pub(super) async fn new(cluster: &Cluster, keyring: &str, number: u64) -> Result<Self> {
        // A node delays the refusals of a principal who has many, so each racer is a principal.
        let (name, node, layout) = (
            format!("racer-{number}"),
            1 + (number + number / 3) % 3,
            cluster.layout(),
        );
        cluster.grant(&name, keyring, "user").await?;
        cluster.grant(&name, keyring, "operator").await?;
        Ok(Self {
            api: Api::ALL[usize::try_from(number % 3)?],
            client: cluster.client_from(&name, node)?.with_deadline(DEADLINE),
            bearer: Bearer::draw(cluster, &name, keyring).await?,
            web: (layout.pki().ca(), layout.web(node).to_owned()),
            connection: None,
            last: Outcome::Done,
            name,
        })
    }

    /// `None` if nothing was sent.
    pub(super) async fn call(&mut self, key: &Key, draws: &mut Draws) -> Option<KeyCall> {
        if self.last == Outcome::Unknown {
            sleep(FAILURE_PAUSE).await;
        }
        if self.api != Api::Grpc && self.connection.is_none() {
            self.last = Outcome::Unknown;
            let opening = WebConnection::open(&self.web.0, &self.web.1);
            self.connection = Some(timeout(DEADLINE, opening).await.ok()?.ok()?);
        }
        let call = self.draw(draws);
        let now_ns = || u64::try_from(elapsed().as_nanos()).unwrap_or(u64::MAX);
        let begun_ns = now_ns();
        let (outcome, version, enabled) = match self.api {
            Api::Grpc => Self::grpc(&self.client, key, call).await,
            Api::Vault => self.vault(key, call).await,
            Api::Aws => self.aws(key, call).await,
        };
        self.last = outcome;
        Some(KeyCall {
            caller: self.name.clone(),
            api: self.api,
            key: key.name.clone(),
            call,
            begun_ns,
            ended_ns: now_ns(),
            outcome,
            version,
            enabled,
        })
    }

    /// Each write with an unknown outcome doubles the checker's work. So a racer writes only while its calls are answered.
    fn draw(&self, draws: &mut Draws) -> Request {
        let has_states = self.api != Api::Vault;
        match draws.one(0..100) {
            _ if self.last == Outcome::Unknown => Request::Read,
            0..2 => Request::Rotate,
            2 if has_states => Request::Disable,
            3..13 if has_states => Request::Enable,
            13..43 => Request::Read,
            _ => Request::Encrypt,
        }
    }

    async fn grpc(client: &Client, key: &Key, call: Request) -> Answer {
        let name = &key.name;
        let shown = |it: v1::Key| {
            (
                Outcome::Done,
                Some(it.primary_version),
                Some(it.state() == v1::KeyState::Active),
            )
        };
        let answer = match call {
            Request::Encrypt => {
                let encrypted = client.encrypt(requests::encrypt(name, b"x")).await;
                encrypted.map(|it| (Outcome::Done, Some(it.version), None))
            }
            Request::Read => client.get_key(requests::get_key(name)).await.map(shown),
            Request::Rotate => client
                .rotate_key(requests::rotate_key(name))
                .await
                .map(shown),
            Request::Disable => client
                .disable_key(requests::transition(name))
                .await
                .map(shown),
            Request::Enable => client
                .enable_key(requests::transition(name))
                .await
                .map(shown),
        };
        answer.unwrap_or_else(|it: ClientError| {
            if it.reason() == "KEY_STATE" {
                REFUSED
            } else {
                UNKNOWN
            }
        })
    }

    async fn vault(&mut self, key: &Key, call: Request) -> Answer {
        let path = key.name.replace('/', "/keys/");
        let (request, field) = match call {
            Request::Encrypt => (
                self.bearer.encrypt(Door::Vault, &key.name, b"x"),
                "key_version",
            ),
            Request::Read => (self.bearer.vault_get(&path), "latest_version"),
            Request::Rotate => (
                self.bearer.vault(&format!("{path}/rotate"), &json!({})),
                "latest_version",
            ),
            Request::Disable | Request::Enable => unreachable!("Vault's keys have no state"),
        };
        match self.ask(&request).await {
            Some((200, body)) => {
                // A missing version is a wrong one.
                let version = body["data"][field]
                    .as_u64()
                    .and_then(|it| it.try_into().ok());
                (Outcome::Done, version.or(Some(0)), None)
            }
            Some((400, _)) => REFUSED,
            Some(_) | None => UNKNOWN,
        }
    }

    async fn aws(&mut self, key: &Key, call: Request) -> Answer {
        let uuid = [0..4, 4..6, 6..8, 8..10, 10..16]
            .map(|it| hex::encode(&key.id[it]))
            .join("-");
        let request = |operation| self.bearer.aws(operation, &json!({ "KeyId": uuid }));
        let request = match call {
            Request::Encrypt => self.bearer.encrypt(Door::Aws, &key.name, b"x"),
            Request::Read => request("DescribeKey"),
            Request::Rotate => request("RotateKeyOnDemand"),
            Request::Disable => request("DisableKey"),
            Request::Enable => request("EnableKey"),
        };
        let is_of_state = |body: &Value| {
            ["DisabledException", "KMSInvalidStateException"]
                .iter()
                .any(|it| body["__type"] == *it)
        };
        match self.ask(&request).await {
            Some((200, body)) => (
                Outcome::Done,
                None,
                body["KeyMetadata"]["Enabled"].as_bool(),
            ),
            Some((400, body)) if is_of_state(&body) => REFUSED,
            Some(_) | None => UNKNOWN,
        }
    }

    async fn ask(&mut self, request: &str) -> Option<(u16, Value)> {
        let mut connection = self.connection.take()?;
        let WebAnswer { status, body, .. } = timeout(DEADLINE, connection.ask(request))
            .await
            .ok()?
            .ok()?;
        self.connection = Some(connection);
        Some((status, serde_json::from_str(&body).unwrap_or_default()))
    }
}
