//! Attacks on the ports for KMIP and metrics, on logins, and with the reports of a bridge.

use crate::attacker::Attacker;
use crate::attacker::connections::HELD_MAX;
use crate::attacker::flood::{channels, web_channels};
use crate::attacker::tally::{DONE, NO_ANSWER, OPEN, outcome};
use crate::world::ports::{ISSUER, TARGET};
use crate::world::probes::{STEP_MAX, dial_kmip, kmip_head, scrape};
use anyhow::{Context as _, Result};
use conclave_checker::issuer::{self, Signer};
use conclave_client::v1;
use conclave_client::v1::cloud_service_client::CloudServiceClient;
use conclave_client::v1::login_service_client::LoginServiceClient;
use conclave_door_kmip::limits::REQUEST_BYTES_MAX;
use conclave_door_kmip::ttlv::HEAD_BYTES;
use futures::FutureExt as _;
use futures::future::join_all;
use std::collections::VecDeque;
use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;

const SCRAPERS: usize = 64;
/// More than the nodes work on for one address.
const LOGINS: usize = 48;
const REPORTS: usize = 256;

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
