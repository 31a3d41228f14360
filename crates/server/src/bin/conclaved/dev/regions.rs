//! Links the regions of `conclaved dev` to their home, shares the first keyring with them, and pairs the first of them with home.

use super::FIRST_KEYRING;
use super::files::{CUSTODIANS, Files};
use super::people::{THRESHOLD, connect, share};
use anyhow::{Context as _, Result};
use conclave_core::custody::custodian_statement;
use conclave_crypto::custodian::CustodianKey;
use conclave_env::Clock as _;
use conclave_env::os::OsClock;
use conclave_input::{Input, Kind};
use conclave_proto::methods::{custody, region};
use conclave_proto::v1::{self as wire, PairState, RegionState, SharedKeyringState};
use tonic::Status;
use tonic::transport::Channel;

/// Short, so that a stopped home shows soon what a lease does.
const LEASE_SECONDS: i64 = 10;
/// What the other site of a pair calls the first cluster.
const FIRST_SITE: &str = "main";

/// Takes the steps that are not done yet. Fails as unavailable while it must wait for the region.
pub(super) async fn link(home: &Files, name: &str, region: &Files) -> Result<()> {
    let (at_home, in_region) = (connect(home, "admin", 0)?, connect(region, "admin", 0)?);
    let known = region::GET_REGIONS
        .call(&at_home, wire::GetRegionsRequest {})
        .await?;
    // After a switchover or a takeover, the links are no longer this cluster's matter.
    if known.home.is_some() {
        return Ok(());
    }
    let link = if let Some(link) = known.regions.into_iter().find(|it| it.name == name) {
        link
    } else {
        let offer = region::FOLLOW_HOME
            .call(&in_region, following(home)?)
            .await?
            .offer;
        let request = wire::AddRegionRequest {
            region: name.to_owned(),
            offer,
            ..Default::default()
        };
        region::ADD_REGION.call(&at_home, request).await?
    };
    if link.state() == RegionState::Proposed {
        approve(home, &link).await?;
    }
    if link.round_trip_ms == 0 {
        return Err(Status::unavailable(format!("{name} has not reached home")).into());
    }
    if link.keyrings.is_empty() {
        let request = wire::ShareKeyringRequest {
            request_id: Vec::new(),
            region: name.to_owned(),
            keyring: FIRST_KEYRING.to_owned(),
            second_site: None,
            lease: Some(prost_types::Duration {
                seconds: LEASE_SECONDS,
                nanos: 0,
            }),
        };
        region::SHARE_KEYRING.call(&at_home, request).await?;
    }
    let status = region::GET_REGIONS
        .call(&in_region, wire::GetRegionsRequest {})
        .await?;
    let is_ready =
        |it: &wire::SharedKeyring| it.state() == SharedKeyringState::Shared && it.lease_left_ms > 0;
    if !status
        .home
        .is_some_and(|it| it.keyrings.iter().any(is_ready))
    {
        return Err(Status::unavailable(format!("{name} has no lease")).into());
    }
    Ok(())
}

/// Takes the steps that are not done yet. Fails as unavailable until both sites know of the pair.
pub(super) async fn pair(home: &Files, region: &Files) -> Result<()> {
    let (at_home, in_region) = (connect(home, "admin", 0)?, connect(region, "admin", 0)?);
    let (of_home, of_region) = (pair_of(&at_home).await?, pair_of(&in_region).await?);
    if of_region.state() == PairState::Unspecified {
        let request = wire::ProposePairRequest {
            request_id: Vec::new(),
            web_addresses: web_addresses(region),
            other_name: FIRST_SITE.to_owned(),
        };
        region::PROPOSE_PAIR.call(&in_region, request).await?;
    } else if [&of_home, &of_region]
        .iter()
        .all(|it| it.state() != PairState::Proposed)
    {
        return Ok(());
    }
    for (site, own, other) in [(home, &of_home, &of_region), (region, &of_region, &of_home)] {
        if own.approvals_missing == 0 || own.decision.is_empty() || other.fingerprint.is_empty() {
            continue;
        }
        for custodian in CUSTODIANS.into_iter().take(THRESHOLD.into()) {
            let (client, set_id, vote) = ballot(site, custodian, &own.decision).await?;
            let request = wire::ApprovePairRequest {
                request_id: Vec::new(),
                fingerprint: other.fingerprint.clone(),
                set_id,
                vote: Some(vote),
            };
            region::APPROVE_PAIR.call(&client, request).await?;
        }
    }
    Err(Status::unavailable("the pair has not formed").into())
}

async fn pair_of(site: &Channel) -> Result<wire::Pair> {
    let all = region::GET_REGIONS
        .call(site, wire::GetRegionsRequest {})
        .await?;
    Ok(all.pair.unwrap_or_default())
}

async fn approve(home: &Files, link: &wire::Region) -> Result<()> {
    for custodian in CUSTODIANS.into_iter().take(THRESHOLD.into()) {
        let (client, set_id, vote) = ballot(home, custodian, &link.decision).await?;
        let request = wire::ApproveRegionRequest {
            request_id: Vec::new(),
            region: link.name.clone(),
            fingerprint: link.fingerprint.clone(),
            set_id,
            proof: Vec::new(),
            vote: Some(vote),
        };
        region::APPROVE_REGION.call(&client, request).await?;
    }
    Ok(())
}

/// Returns the custodian's connection, the id of their set of shares, and their vote.
async fn ballot(
    cluster: &Files,
    custodian: &str,
    decision: &str,
) -> Result<(Channel, Vec<u8>, wire::CustodianVote)> {
    let file = share(cluster, custodian)?;
    let (client, mut vote) = (
        connect(cluster, custodian, 0)?,
        wire::CustodianVote::default(),
    );
    // The cluster may be from an earlier release.
    if custody::STATUS
        .call(&client, wire::CustodyStatusRequest {})
        .await?
        .requires_signatures
    {
        let (set, now) = ((file.cluster, file.set.set_id), OsClock.now());
        let statement = custodian_statement(set, now, decision);
        (vote.signature, vote.signed_at_ms) =
            (CustodianKey::of(&file.share).sign(&statement), now.0);
    } else {
        vote.share = file.share.expose().to_vec();
    }
    Ok((client, file.set.set_id.as_bytes().to_vec(), vote))
}

fn following(home: &Files) -> Result<wire::FollowHomeRequest> {
    let first = home.configs.first().context("home has no node")?;
    Ok(wire::FollowHomeRequest {
        cluster_id: first.cluster.as_bytes().to_vec(),
        web_addresses: web_addresses(home),
        authorities: Input::read(&home.path("ca.pem"), Kind::CERTIFICATES)?.certificates()?,
        ..Default::default()
    })
}

fn web_addresses(cluster: &Files) -> Vec<String> {
    let web = cluster.configs.iter().filter_map(|it| it.web.as_ref());
    web.map(|it| it.listen.clone()).collect()
}
