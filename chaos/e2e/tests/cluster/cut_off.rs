//! Tests that a node without a quorum gives nothing out, and that what one node acknowledged holds on all nodes.

use anyhow::{Context as _, Result, bail, ensure};
use conclave_client::v1::crypto_service_client::CryptoServiceClient;
use conclave_client::{Client, v1};
use conclave_harness::{
    Bearer, Cluster, Door, NODES, Options, Refusal, WebConnection, audit_log, records_of, requests,
    run_alone, until,
};
use futures::future::try_join_all;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Code, Request};

const DEADLINE: Duration = Duration::from_secs(3);
/// How many races there are, and how many keys.
const TIMES: usize = 1_000;
/// How many of them run at once.
const AT_ONCE: usize = 10;
const JWKS: &str = "GET /jwks/demo HTTP/1.1\r\nhost: node\r\n\r\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_quorum_refuses_to_decrypt() -> Result<()> {
    run_alone();
    let mut cluster = Cluster::start(Options::default()).await?;
    cluster.create_key("demo/cut").await?;
    let sealed = cluster.encrypt("demo/cut", b"hidden").await?;
    // Once the isolated node leads, and once it follows.
    for leads in [true, false] {
        let leader = cluster.leader().await?;
        let alone = if leads {
            leader
        } else {
            Cluster::others(leader).next().context("two")?
        };
        cluster.catches_up(alone).await?;
        refuses_alone(&mut cluster, alone, &sealed).await?;
    }
    cluster.finish()
}

async fn refuses_alone(cluster: &mut Cluster, alone: u64, ciphertext: &[u8]) -> Result<()> {
    for id in Cluster::others(alone) {
        cluster.node(id).freeze()?;
    }
    let app = cluster.client_at("app", alone)?;
    let mut asked = Vec::new();
    // Ask at once, and again when the node has noticed that it is alone.
    for _ in 0..2 {
        let message = v1::DecryptRequest {
            request_id: app.request_id().to_vec(),
            ..requests::decrypt(ciphertext)
        };
        asked.push(message.request_id.clone());
        let mut request = Request::new(message);
        request.set_timeout(DEADLINE);
        let begun = Instant::now();
        let mut stub = CryptoServiceClient::new(cluster.channel("app", alone)?);
        let Err(status) = stub.decrypt(request).await else {
            bail!("node {alone} decrypted")
        };
        let refused = Refusal::from(&status);
        ensure!(refused.code == Code::Unavailable, "{refused:?}");
        let known = ["NO_QUORUM", "OUTCOME_UNKNOWN"].contains(&refused.reason.as_str());
        ensure!(known && !refused.message.is_empty(), "{refused:?}");
        ensure!(
            begun.elapsed() <= DEADLINE,
            "it took {} ms",
            begun.elapsed().as_millis()
        );
    }
    for id in Cluster::others(alone) {
        cluster.node(id).thaw()?;
    }
    cluster.leader().await?;
    let opened = app.decrypt(requests::decrypt(ciphertext)).await?;
    ensure!(opened.plaintext.expose() == b"hidden");
    // A use may be recorded although its result was dropped, but never the other way round.
    let log = audit_log(&cluster.client("admin")?).await?;
    for request_id in &asked {
        ensure!(records_of(&log, request_id).count() <= 1, "recorded twice");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_quorum_gives_nothing_through_a_door() -> Result<()> {
    run_alone();
    let mut cluster = Cluster::start(Options::default()).await?;
    let admin = cluster.client("admin")?;
    admin.create_key(requests::create_key("demo/cut")).await?;
    let bearer = Bearer::draw(&cluster, "app", "demo").await?;
    let alone = cluster.leader().await?;
    let layout = cluster.layout();
    let (ca, web) = (layout.pki().ca(), layout.web(alone).to_owned());
    let ask = async |door| {
        let mut connection = WebConnection::open(&ca, &web).await?;
        connection
            .ask(&bearer.encrypt(door, "demo/cut", b"x"))
            .await
    };
    for answer in try_join_all(Door::ALL.map(ask)).await? {
        ensure!(answer.status == 200, "{answer:?}");
    }
    ensure!(
        WebConnection::open(&ca, &web)
            .await?
            .ask(JWKS)
            .await?
            .status
            == 200
    );
    for id in Cluster::others(alone) {
        cluster.node(id).freeze()?;
    }
    // The other nodes could have revoked the credential. A status from 500 on tells clients to try again.
    for answer in try_join_all(Door::ALL.map(ask)).await? {
        ensure!(answer.status >= 500, "{answer:?}");
    }
    // They could also have marked a published key as compromised.
    until("the node publishes no keys", async || {
        let mut connection = WebConnection::open(&ca, &web).await.ok()?;
        let answer = connection.ask(JWKS).await.ok()?;
        (answer.status == 503).then_some(())
    })
    .await?;
    for id in Cluster::others(alone) {
        cluster.node(id).thaw()?;
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn after_a_suspend_is_acknowledged_no_encrypt_succeeds_anywhere() -> Result<()> {
    run_alone();
    let cluster = Cluster::start(Options::default()).await?;
    cluster.grant("racer", "demo", "user").await?;
    let clients = Clients::of(&cluster)?;
    let tracks = (0..AT_ONCE).map(|track| races(&clients, track));
    let raced: Vec<usize> = try_join_all(tracks).await?;
    let succeeded: usize = raced.iter().sum();
    eprintln!("{TIMES} races; {succeeded} racing encrypts were in time, the others refused");
    ensure!(
        succeeded > 0 && succeeded < TIMES,
        "nothing raced: {succeeded} of {TIMES} in time"
    );
    cluster.finish()
}

/// For each principal, one client per node.
struct Clients {
    admin: Vec<Client>,
    app: Vec<Client>,
    racer: Vec<Client>,
}

impl Clients {
    fn of(cluster: &Cluster) -> Result<Self> {
        let each = |name: &str| -> Result<Vec<Client>> {
            NODES.map(|id| cluster.client_at(name, id)).collect()
        };
        Ok(Self {
            admin: each("admin")?,
            app: each("app")?,
            racer: each("racer")?,
        })
    }
}

/// Returns how many of the racing encrypts were in time.
async fn races(clients: &Clients, track: usize) -> Result<usize> {
    let key = format!("demo/race-{track}");
    clients.admin[0]
        .create_key(requests::create_key(&key))
        .await?;
    let mut in_time = 0;
    for race in 0..TIMES / AT_ONCE {
        let place = |shift: usize| (race + track + shift) % 3;
        let (here, there, elsewhere) = (place(0), place(1), place(2));
        // This call begins before the suspend is acknowledged, so it may succeed or not.
        let racing = clients.racer[elsewhere].encrypt(requests::encrypt(&key, b"racing"));
        // In some races, the racing call has a head start.
        let pause = Duration::from_micros(u64::try_from(race % 10)? * 300);
        let suspend = async {
            tokio::time::sleep(pause).await;
            clients.admin[here]
                .suspend_key(requests::transition(&key))
                .await?;
            let late = clients.app[there]
                .encrypt(requests::encrypt(&key, b"late"))
                .await;
            anyhow::Ok(late)
        };
        let (raced, late) = tokio::join!(racing, suspend);
        let Err(refused) = late? else {
            bail!("race {race}: an encrypt after the suspend")
        };
        let refused = Refusal::try_from(&refused)?;
        refused.must_be(Code::FailedPrecondition, "KEY_STATE", "SUSPENDED")?;
        match raced {
            Ok(_) => in_time += 1,
            Err(error) => Refusal::try_from(&error)?.must_be(
                Code::FailedPrecondition,
                "KEY_STATE",
                "SUSPENDED",
            )?,
        }
        clients.admin[there]
            .resume_key(requests::transition(&key))
            .await?;
        // A resume is as certain as a suspend: every call that begins after it succeeds, on every node.
        clients.app[elsewhere]
            .encrypt(requests::encrypt(&key, b"again"))
            .await?;
    }
    Ok(in_time)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_usable_through_another_node_at_once() -> Result<()> {
    run_alone();
    let cluster = Cluster::start(Options::default()).await?;
    cluster.grant("racer", "demo", "user").await?;
    let clients = Clients::of(&cluster)?;
    let tracks = (0..AT_ONCE).map(|track| {
        let clients = &clients;
        async move {
            for number in 0..TIMES / AT_ONCE {
                let (here, there) = ((number + track) % 3, (number + track + 1) % 3);
                let key = format!("demo/at-once-{track}-{number}");
                clients.admin[here]
                    .create_key(requests::create_key(&key))
                    .await?;
                let sealed = clients.app[there]
                    .encrypt(requests::encrypt(&key, b"x"))
                    .await;
                sealed.with_context(|| format!("{key}, just created"))?;
            }
            anyhow::Ok(())
        }
    });
    try_join_all(tracks).await?;
    cluster.finish()
}
