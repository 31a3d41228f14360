//! Links the regions of `conclaved dev` to their home, and shares the first keyring with them.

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
use conclave_proto::v1::{self as wire, RegionState, SharedKeyringState};
use tonic::Status;

/// Short, so that a stopped home shows soon what a lease does.
const LEASE_SECONDS: i64 = 10;

/// Takes the steps that are not done yet. Fails as unavailable while it must wait for the region.
pub(super) async fn link(home: &Files, name: &str, region: &Files) -> Result<()> {
    let (at_home, in_region) = (connect(home, "admin", 0)?, connect(region, "admin", 0)?);
    let known = region::GET_REGIONS
        .call(&at_home, wire::GetRegionsRequest {})
        .await?
        .regions;
    let link = if let Some(link) = known.into_iter().find(|it| it.name == name) {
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

async fn approve(home: &Files, link: &wire::Region) -> Result<()> {
    for custodian in CUSTODIANS.into_iter().take(THRESHOLD.into()) {
        let file = share(home, custodian)?;
        let (client, mut vote) = (connect(home, custodian, 0)?, wire::CustodianVote::default());
        // The cluster may be from an earlier release.
        if custody::STATUS
            .call(&client, wire::CustodyStatusRequest {})
            .await?
            .requires_signatures
        {
            let (set, now) = ((file.cluster, file.set.set_id), OsClock.now());
            let statement = custodian_statement(set, now, &link.decision);
            (vote.signature, vote.signed_at_ms) =
                (CustodianKey::of(&file.share).sign(&statement), now.0);
        } else {
            vote.share = file.share.expose().to_vec();
        }
        let request = wire::ApproveRegionRequest {
            request_id: Vec::new(),
            region: link.name.clone(),
            fingerprint: link.fingerprint.clone(),
            set_id: file.set.set_id.as_bytes().to_vec(),
            proof: Vec::new(),
            vote: Some(vote),
        };
        region::APPROVE_REGION.call(&client, request).await?;
    }
    Ok(())
}

fn following(home: &Files) -> Result<wire::FollowHomeRequest> {
    let first = home.configs.first().context("home has no node")?;
    let web = home.configs.iter().filter_map(|it| it.web.as_ref());
    Ok(wire::FollowHomeRequest {
        cluster_id: first.cluster.as_bytes().to_vec(),
        web_addresses: web.map(|it| it.listen.clone()).collect(),
        authorities: Input::read(&home.path("ca.pem"), Kind::CERTIFICATES)?.certificates()?,
        ..Default::default()
    })
}
