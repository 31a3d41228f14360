//! The good client. It encrypts at a steady pace, even if earlier answers have not come. Meanwhile, newcomers open new
//! connections: to the ports for clients, KMIP and metrics, and to each door.

use crate::world::keys::GOOD_KEY;
use crate::world::probes::{knock_kmip, scrape};
use anyhow::{Context as _, Result, ensure};
use conclave_client::Client;
use conclave_client::v1::crypto_service_client::CryptoServiceClient;
use conclave_harness::{
    BareTls, Bearer, Cluster, Credentials, Door, WebConnection, channel, requests,
};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// How often the client begins a call. It serves many people, who do not wait for each other.
const PACE: Duration = Duration::from_micros(2_500);
/// The most calls under way. Later calls start late, but their time counts from when they were due.
const CALLS_MAX: usize = 1_024;
const NEWCOMER_PACE: Duration = Duration::from_millis(250);
const NEWCOMER_PATIENCE: Duration = Duration::from_secs(5);

/// What the good client saw.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Seen {
    /// Successful answers per second.
    pub per_second: f64,
    /// Measured from the instant at which a call was due, like `p99_ms`.
    pub p50_ms: f64,
    pub p99_ms: f64,
    /// Failed calls by their text. There should be none.
    pub failed: BTreeMap<String, u64>,
    /// Newcomers who got in.
    pub newcomers: u64,
    /// Newcomers who did not get in, by what they saw.
    pub turned_away: BTreeMap<String, u64>,
}

/// Failures by their text.
type Failures = BTreeMap<String, u64>;
/// How long answers took, and what failed.
type Calls = (Vec<Duration>, Failures);

pub(super) struct GoodClient {
    begun: Instant,
    is_over: Arc<AtomicBool>,
    calls: JoinHandle<Calls>,
    newcomers: JoinHandle<(u64, Failures)>,
}

impl GoodClient {
    pub(super) fn start(
        cluster: &Cluster,
        bearer: &Bearer,
        [kmip, metrics]: [&str; 2],
    ) -> Result<Self> {
        let is_over = Arc::new(AtomicBool::new(false));
        let client = cluster.client("app")?;
        let layout = cluster.layout();
        let (ca, credentials) = (layout.pki().ca(), layout.principal("app")?);
        let newcomer = Newcomer {
            network: Arc::new(BareTls::new(&ca, Some(&credentials))?),
            api: layout.api(1).to_owned(),
            ca,
            web: layout.web(1).to_owned(),
            bearer: bearer.clone(),
            credentials,
            kmip: kmip.to_owned(),
            metrics: metrics.to_owned(),
        };
        Ok(Self {
            begun: Instant::now(),
            calls: tokio::spawn(call(client, is_over.clone())),
            newcomers: tokio::spawn(newcomer.knock(is_over.clone())),
            is_over,
        })
    }

    pub(super) async fn stop(self) -> Result<Seen> {
        let length = self.begun.elapsed();
        self.is_over.store(true, Ordering::Relaxed);
        let (mut latencies, failed) = self.calls.await.context("the client panicked")?;
        latencies.sort_unstable();
        let quantile = |percent: usize| {
            let place = latencies.len() * percent / 100;
            let found = latencies.get(place.min(latencies.len().saturating_sub(1)));
            // If there was no answer, every answer would have taken longer than the siege.
            found.unwrap_or(&length).as_secs_f64() * 1_000.0
        };
        let (newcomers, turned_away) = self.newcomers.await.context("the newcomer panicked")?;
        Ok(Seen {
            per_second: f64::from(u32::try_from(latencies.len())?) / length.as_secs_f64(),
            p50_ms: quantile(50),
            p99_ms: quantile(99),
            failed,
            newcomers,
            turned_away,
        })
    }
}

async fn call(client: Client, is_over: Arc<AtomicBool>) -> Calls {
    let (mut latencies, mut failed) = (Vec::new(), BTreeMap::new());
    let mut under_way = FuturesUnordered::new();
    let mut due = Instant::now();
    loop {
        let goes_on = !is_over.load(Ordering::Relaxed);
        let answered = tokio::select! {
            biased;
            Some(answered) = under_way.next() => answered,
            () = sleep_until(due), if goes_on && under_way.len() < CALLS_MAX => {
                let (client, begun) = (client.clone(), due);
                under_way.push(tokio::spawn(async move {
                    let answer = client.encrypt(requests::encrypt(GOOD_KEY, b"a card number")).await;
                    answer.map(|_| begun.elapsed())
                }));
                due += PACE;
                continue;
            }
            else => return (latencies, failed),
        };
        match answered {
            Ok(Ok(took)) => latencies.push(took),
            Ok(Err(error)) => *failed.entry(error.to_string()).or_default() += 1,
            Err(error) => *failed.entry(error.to_string()).or_default() += 1,
        }
    }
}

/// Has a valid certificate and a valid credential, and opens a new connection for each call.
struct Newcomer {
    network: Arc<BareTls>,
    api: String,
    ca: PathBuf,
    web: String,
    bearer: Bearer,
    credentials: Credentials,
    kmip: String,
    metrics: String,
}

impl Newcomer {
    async fn knock(self, is_over: Arc<AtomicBool>) -> (u64, Failures) {
        let (mut came_in, mut turned_away) = (0, BTreeMap::new());
        while !is_over.load(Ordering::Relaxed) {
            let attempt = async {
                tokio::try_join!(
                    self.call(),
                    self.pass(Door::Aws),
                    self.pass(Door::Vault),
                    knock_kmip(&self.ca, &self.credentials, &self.kmip),
                    scrape(&self.metrics)
                )
            };
            match timeout(NEWCOMER_PATIENCE, attempt).await {
                Ok(Ok(_)) => came_in += 1,
                Ok(Err(error)) => *turned_away.entry(error.to_string()).or_default() += 1,
                Err(_) => {
                    let text = "no answer in time".to_owned();
                    *turned_away.entry(text).or_default() += 1;
                }
            }
            sleep(NEWCOMER_PACE).await;
        }
        (came_in, turned_away)
    }

    async fn call(&self) -> Result<()> {
        let mut client = CryptoServiceClient::new(channel(self.network.clone(), &self.api)?);
        client.encrypt(requests::encrypt(GOOD_KEY, b"x")).await?;
        Ok(())
    }

    async fn pass(&self, door: Door) -> Result<()> {
        let mut connection = WebConnection::open(&self.ca, &self.web).await?;
        let answer = connection
            .ask(&self.bearer.encrypt(door, GOOD_KEY, b"x"))
            .await?;
        ensure!(answer.status == 200, "{door:?}: {answer:?}");
        Ok(())
    }
}
