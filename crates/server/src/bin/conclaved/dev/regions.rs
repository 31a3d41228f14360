//! Links the regions of `conclaved dev` to their home, and shares the first keyring with them.

use super::FIRST_KEYRING;
use super::files::{CUSTODIANS, Files};
use super::people::{THRESHOLD, connect, share};
use anyhow::{Context as _, Result};
use conclave_input::{Input, Kind};
use conclave_proto::v1::region_service_client::RegionServiceClient;
use conclave_proto::v1::{self as wire, RegionState, SharedKeyringState};
use tonic::Status;

/// Short, so that a stopped home shows soon what a lease does.
const LEASE_SECONDS: i64 = 10;

/// Takes the steps that are not done yet. Fails as unavailable while it must wait for the region.
pub(super) async fn link(home: &Files, name: &str, region: &Files) -> Result<()> {
    let (mut at_home, mut in_region) = (
        RegionServiceClient::new(connect(home, "admin", 0)?),
        RegionServiceClient::new(connect(region, "admin", 0)?),
    );
    let known = at_home
        .get_regions(wire::GetRegionsRequest {})
        .await?
        .into_inner()
        .regions;
    let link = if let Some(link) = known.into_iter().find(|it| it.name == name) {
        link
    } else {
        let offer = in_region
            .follow_home(following(home)?)
            .await?
            .into_inner()
            .offer;
        let request = wire::AddRegionRequest {
            region: name.to_owned(),
            offer,
            ..Default::default()
        };
        at_home.add_region(request).await?.into_inner()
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
        at_home.share_keyring(request).await?;
    }
    let status = in_region
        .get_regions(wire::GetRegionsRequest {})
        .await?
        .into_inner();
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
        let request = wire::ApproveRegionRequest {
            request_id: Vec::new(),
            region: link.name.clone(),
            fingerprint: link.fingerprint.clone(),
            set_id: file.set.set_id.as_bytes().to_vec(),
            proof: file.share.proof().to_vec(),
        };
        RegionServiceClient::new(connect(home, custodian, 0)?)
            .approve_region(request)
            .await?;
    }
    Ok(())
}

fn following(home: &Files) -> Result<wire::FollowHomeRequest> {
    let first = home.configs.first().context("home has no node")?;
    let web = home.configs.iter().filter_map(|it| it.web.as_ref());
    Ok(wire::FollowHomeRequest {
        request_id: Vec::new(),
        cluster_id: first.cluster.as_bytes().to_vec(),
        web_addresses: web.map(|it| it.listen.clone()).collect(),
        authorities: Input::read(&home.path("ca.pem"), Kind::CERTIFICATES)?.certificates()?,
    })
}
