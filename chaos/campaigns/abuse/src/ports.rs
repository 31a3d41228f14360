//! Attacks on the ports for KMIP and metrics, on logins, and with the reports of a bridge.

use super::attacker::{Attacker, DONE, NO_ANSWER, OPEN, outcome};
use super::calls::channels;
use super::frames::{HELD_MAX, STEP_MAX};
use anyhow::{Context as _, Result, ensure};
use conclave_checker::issuer::{self, Signer};
use conclave_client::v1;
use conclave_client::v1::cloud_service_client::CloudServiceClient;
use conclave_client::v1::login_service_client::LoginServiceClient;
use conclave_door_kmip::limits::REQUEST_BYTES_MAX;
use conclave_door_kmip::ttlv::{HEAD_BYTES, read_head};
use conclave_env::{Expect, Io, Network as _};
use conclave_harness::{
    BareTls, Cluster, Credentials, Layout, NODES, channel, free_address, requests,
};
use futures::FutureExt as _;
use futures::future::join_all;
use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::Channel;

const ISSUER: &str = "https://issuer.example";
const TARGET: &str = "eve/cloud";
const SCRAPERS: usize = 64;
/// More than the nodes work on for one address.
const LOGINS: usize = 48;
const REPORTS: usize = 256;

/// Opens a port of this section on each node, and returns their addresses.
pub(super) fn configure(layout: &Layout, section: &str) -> Result<Vec<String>> {
    let add = |id| {
        let address = free_address()?;
        layout.edit_config(
            id,
            "[tls]",
            &format!("[{section}]\nlisten = '{address}'\n[tls]"),
        )?;
        Ok(address)
    };
    NODES.map(add).collect()
}

/// Lets the cluster trust an issuer, and gives the tenant a bridge.
pub(super) async fn prepare(cluster: &Cluster) -> Result<()> {
    let admin = cluster.client("admin")?;
    for line in [
        "allow admin refresh on *",
        &format!("issuer {ISSUER}"),
        &format!("bind app to {ISSUER} when sub = app"),
        "allow eve bridge on eve",
    ] {
        admin.change_rules(requests::add_rule(line)).await?;
    }
    admin
        .refresh_issuer(issuer::refresh(ISSUER, &[Signer::of("issuer").jwk()]))
        .await?;
    let target = Some(v1::CloudTarget {
        name: TARGET.to_owned(),
        cloud: Some(v1::cloud_target::Cloud::AzureVault(
            "eve.vault.azure.net".to_owned(),
        )),
        ..Default::default()
    });
    admin
        .add_cloud_target(v1::AddCloudTargetRequest {
            target,
            ..Default::default()
        })
        .await?;
    Ok(())
}

async fn dial_kmip(ca: &Path, who: &Credentials, address: &str) -> Result<Io> {
    let network = BareTls::new(ca, Some(who))?.without_protocol();
    Ok(timeout(STEP_MAX, network.connect(address, Expect::AnyNode)).await??)
}

/// The head of a request message with a body of this length.
fn kmip_head(bytes: usize) -> Result<Vec<u8>> {
    Ok([[0x42, 0, 0x78, 1], u32::try_from(bytes)?.to_be_bytes()].concat())
}

/// Sends an empty request. Only a node that reads and answers KMIP refuses it in TTLV.
pub(super) async fn knock_kmip(ca: &Path, who: &Credentials, address: &str) -> Result<()> {
    let (mut io, mut head) = (dial_kmip(ca, who, address).await?, [0; HEAD_BYTES]);
    io.write_all(&kmip_head(0)?).await?;
    io.flush().await?;
    io.read_exact(&mut head).await?;
    ensure!(
        read_head(head).0 == 0x42_007B,
        "KMIP: {head:?} is no response message"
    );
    Ok(())
}

/// Sends the longest requests without their last byte.
pub(super) async fn half_kmip_requests(attacker: &mut Attacker<'_>) -> Result<()> {
    let (target, mut held) = (attacker.target, VecDeque::new());
    let mut request = kmip_head(REQUEST_BYTES_MAX - HEAD_BYTES)?;
    request.resize(REQUEST_BYTES_MAX - 1, 0);
    while attacker.goes_on().await? {
        let sending = async {
            let mut io = dial_kmip(&target.ca, &target.tenant, &target.kmip[0]).await?;
            io.write_all(&request).await?;
            io.flush().await?;
            anyhow::Ok(io)
        };
        let sent = timeout(STEP_MAX, sending).await.ok().and_then(Result::ok);
        attacker.note(if sent.is_some() { OPEN } else { NO_ANSWER });
        held.extend(sent);
        if held.len() > HELD_MAX {
            held.pop_front();
        }
    }
    Ok(())
}

pub(super) async fn scrape(address: &str) -> Result<()> {
    #[expect(clippy::disallowed_methods, reason = "this port has no TLS")]
    let (mut stream, mut answer) = (TcpStream::connect(address).await?, Vec::new());
    stream
        .write_all(b"GET /metrics HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n")
        .await?;
    stream.read_to_end(&mut answer).await?;
    ensure!(
        answer.starts_with(b"HTTP/1.1 200"),
        "the port for metrics gives none"
    );
    Ok(())
}

pub(super) async fn scrapes(attacker: &mut Attacker<'_>) -> Result<()> {
    let address = &attacker.target.metrics[0];
    while attacker.goes_on().await? {
        for scraped in join_all((0..SCRAPERS).map(|_| timeout(STEP_MAX, scrape(address)))).await {
            attacker.note(if matches!(scraped, Ok(Ok(()))) {
                DONE
            } else {
                NO_ANSWER
            });
        }
    }
    Ok(())
}

/// Channels to the web ports, without a certificate.
pub(super) fn web_channels(attacker: &Attacker<'_>) -> Result<Vec<Channel>> {
    let network = Arc::new(BareTls::new(&attacker.target.ca, None)?);
    attacker
        .target
        .web
        .iter()
        .map(|it| channel(network.clone(), it))
        .collect()
}

/// Sends tokens that are right in all but their signature, so that the node must verify each.
pub(super) async fn forged_logins(attacker: &mut Attacker<'_>) -> Result<()> {
    let now_ms = u64::try_from(std::time::UNIX_EPOCH.elapsed()?.as_millis())?;
    let claims = issuer::claims(
        ISSUER,
        &hex::encode(attacker.target.cluster_id),
        "app",
        now_ms,
    );
    let request = v1::LoginRequest {
        token: Signer::of("forger").sign(&Signer::of("issuer").header(), &claims.to_string()),
        public_key: conclave_checker::approver::Token::of("forger")
            .sign_on_page("", "")
            .passkey,
        principal: String::new(),
    };
    let call = |channel, _| {
        let request = request.clone();
        async move {
            vec![outcome(
                &LoginServiceClient::new(channel).login(request).await,
            )]
        }
        .boxed()
    };
    attacker
        .flood(&web_channels(attacker)?, LOGINS, call)
        .await?;
    attacker.forbid(DONE, "logging in with a forged token");
    Ok(())
}

/// Reports other keys each time, as many as a report may have.
pub(super) async fn reports(attacker: &mut Attacker<'_>) -> Result<()> {
    let channels = channels(attacker.target, &attacker.target.tenant)?;
    let listed = CloudServiceClient::new(channels[0].clone())
        .list_cloud_targets(v1::ListCloudTargetsRequest::default())
        .await?;
    let target = listed
        .into_inner()
        .targets
        .pop()
        .and_then(|it| it.target)
        .context("the tenant has a target")?;
    let call = |channel, number: u64| {
        let sighting = |place: u64| v1::Sighting {
            id: format!("{number:0200}-{place}"),
            state: v1::RemoteState::Enabled.into(),
            ..Default::default()
        };
        let request = v1::ReportCloudRequest {
            target: TARGET.to_owned(),
            target_revision: target.revision,
            others: (0..64).map(sighting).collect(),
            ..Default::default()
        };
        async move {
            vec![outcome(
                &CloudServiceClient::new(channel).report_cloud(request).await,
            )]
        }
        .boxed()
    };
    attacker.flood(&channels, REPORTS, call).await
}
