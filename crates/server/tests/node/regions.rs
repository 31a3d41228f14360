//! A home and its regions. Leases end only when a test advances a clock. The simulator has the races.

mod credentials;
mod fence;
mod forwarding;
mod hand_back;
mod hostile_forwarding;
mod hsm_keys;
mod leases;
mod levels;
mod linking;
mod merged_decisions;
mod merged_destructions;
mod merging;
mod pairing;
mod parting;
mod quotas;
mod replacing;
mod role;
mod second_site;
mod sharing;
mod signatures;
mod silence;
mod sites;
mod splits;
mod standby_forwarding;
mod switchover;

use crate::world::{World, eventually, reason};
use conclave_core::custody::custodian_statement;
use conclave_core::regions::{Decision, Trust};
use conclave_core::{ClusterId, Revision};
use conclave_crypto::custodian::CustodianKey;
use conclave_env::Clock as _;
use conclave_proto::v1 as wire;
use conclave_proto::v1::region_service_client::RegionServiceClient;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Request, Status};

const LEASE_MS: u64 = 60_000;
const KEY: &str = "demo/first";
const APP: &str = "app@home";

/// Home has shared `demo` with the region `eu`, which serves it.
async fn home_and_region() -> (World, World) {
    let home = World::unsealed().await;
    let region = home.neighbour(1).await;
    home.link("eu", &region).await;
    home.share("demo", "eu").await.unwrap();
    region.serves(KEY).await;
    (home, region)
}

/// For a call that must wait for a region.
fn impatient<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(Duration::from_secs(2));
    request
}

fn following(home: &World, web: &str) -> wire::FollowHomeRequest {
    wire::FollowHomeRequest {
        cluster_id: home.cluster_id().as_bytes().to_vec(),
        web_addresses: vec![web.to_owned()],
        authorities: vec![conclave_mem::AUTHORITY.to_vec()],
        ..Default::default()
    }
}

impl World {
    fn regions(&self, principal: &str) -> RegionServiceClient<Channel> {
        RegionServiceClient::new(self.channel(principal))
    }

    async fn region_status(&self) -> wire::GetRegionsResponse {
        let status = self
            .regions("admin")
            .get_regions(wire::GetRegionsRequest {})
            .await;
        status.unwrap().into_inner()
    }

    async fn follow(&self, home: &Self, web: &str) -> Result<wire::Home, Status> {
        let request = following(home, web);
        let present = self.region_status().await.home;
        let has_other_keys = present.is_some_and(|it| {
            it.cluster_id != request.cluster_id
                && it.keyrings.iter().any(|it| it.lease_left_ms == 0)
        });
        if has_other_keys && self.custody_status().await.requires_signatures {
            let trust = Trust {
                authorities: request.authorities.clone(),
                ..Trust::default()
            };
            let decision = Decision::Follow {
                home: home.cluster_id(),
                web: Vec::new(),
                trust,
            };
            for custodian in 0..2 {
                self.approve_home(custodian, &decision, request.clone())
                    .await;
            }
        }
        Ok(self
            .regions("admin")
            .follow_home(request)
            .await?
            .into_inner())
    }

    async fn approve_home(
        &self,
        custodian: usize,
        decision: &Decision,
        request: wire::FollowHomeRequest,
    ) -> wire::Home {
        let request = wire::FollowHomeRequest {
            set_id: self.set_id(),
            vote: self.vote_on(custodian, decision).await,
            ..request
        };
        let mut custodian = self.regions(self.shares[custodian].custodian.as_str());
        custodian.follow_home(request).await.unwrap().into_inner()
    }

    fn set_id(&self) -> Vec<u8> {
        self.shares[0].set.set_id.as_bytes().to_vec()
    }

    async fn vote(&self, custodian: usize, decision: &str) -> Option<wire::CustodianVote> {
        let (file, now, mut vote) = (
            &self.shares[custodian],
            self.clock.now(),
            wire::CustodianVote::default(),
        );
        if self.custody_status().await.requires_signatures {
            let statement = custodian_statement((file.cluster, file.set.set_id), now, decision);
            (vote.signature, vote.signed_at_ms) =
                (CustodianKey::of(&file.share).sign(&statement), now.0);
        } else {
            vote.share = file.share.expose().to_vec();
        }
        Some(vote)
    }

    async fn vote_on(&self, custodian: usize, decision: &Decision) -> Option<wire::CustodianVote> {
        let home = self.region_status().await.home.unwrap_or_default();
        let cluster = ClusterId::from_slice(&home.cluster_id).unwrap_or_default();
        self.vote(
            custodian,
            &decision.text(cluster, Revision(home.since_revision)),
        )
        .await
    }

    async fn add_region(&self, name: &str, offer: &str) -> Result<wire::Region, Status> {
        let request = wire::AddRegionRequest {
            region: name.to_owned(),
            offer: offer.to_owned(),
            ..Default::default()
        };
        Ok(self
            .regions("admin")
            .add_region(request)
            .await?
            .into_inner())
    }

    async fn approval(
        &self,
        custodian: usize,
        name: &str,
        fingerprint: &str,
    ) -> wire::ApproveRegionRequest {
        let (file, regions) = (&self.shares[custodian], self.region_status().await.regions);
        let link = regions
            .into_iter()
            .find(|it| it.name == name)
            .unwrap_or_default();
        wire::ApproveRegionRequest {
            request_id: vec![],
            region: name.to_owned(),
            fingerprint: fingerprint.to_owned(),
            set_id: file.set.set_id.as_bytes().to_vec(),
            proof: file.share.proof().to_vec(),
            vote: self.vote(custodian, &link.decision).await,
        }
    }

    async fn approve(
        &self,
        custodian: usize,
        request: wire::ApproveRegionRequest,
    ) -> Result<wire::Region, Status> {
        let mut custodian = self.regions(self.shares[custodian].custodian.as_str());
        Ok(custodian.approve_region(request).await?.into_inner())
    }

    /// Home does not hear a region that keeps keys of an earlier link.
    async fn admit(&self, name: &str, region: &Self) {
        let followed = region.follow(self, &self.web()).await.unwrap();
        self.add_region(name, &followed.offer).await.unwrap();
        for custodian in 0..2 {
            let approval = self.approval(custodian, name, &followed.fingerprint).await;
            self.approve(custodian, approval).await.unwrap();
        }
    }

    async fn link(&self, name: &str, region: &Self) {
        self.admit(name, region).await;
        self.hears_all().await;
    }

    async fn hears_all(&self) {
        let is_heard = |it: &wire::Region| it.round_trip_ms > 0;
        eventually("home hears the region", async || {
            self.region_status().await.regions.iter().all(is_heard)
        })
        .await;
    }

    async fn share(&self, keyring: &str, region: &str) -> Result<wire::Region, Status> {
        let request = wire::ShareKeyringRequest {
            keyring: keyring.to_owned(),
            region: region.to_owned(),
            ..Default::default()
        };
        Ok(self
            .regions("admin")
            .share_keyring(request)
            .await?
            .into_inner())
    }

    /// The region keeps its lease, and gets no more answers.
    async fn cut_off(&self, home: &Self) {
        self.follow(home, "nowhere:1").await.unwrap();
        eventually("the region has no connection", async || {
            self.problem().await.contains("nowhere:1")
        })
        .await;
    }

    async fn take_over(&self, custodian: usize) -> Result<wire::Home, Status> {
        let request = wire::TakeOverRequest {
            set_id: self.set_id(),
            proof: self.shares[custodian].share.proof().to_vec(),
            vote: self.vote_on(custodian, &Decision::TakeOver).await,
            ..Default::default()
        };
        let mut custodian = self.regions(self.shares[custodian].custodian.as_str());
        Ok(custodian.take_over(request).await?.into_inner())
    }

    async fn leave(&self) -> Result<(), Status> {
        let request = wire::LeaveHomeRequest::default();
        self.regions("admin").leave_home(request).await.map(drop)
    }

    async fn problem(&self) -> String {
        self.region_status().await.home.unwrap().problem
    }

    async fn serves(&self, key: &str) {
        eventually("the region serves the key", async || {
            self.encrypt(APP, key, b"x").await.is_ok()
        })
        .await;
    }

    async fn refusal(&self, key: &str) -> String {
        reason(&self.encrypt(APP, key, b"x").await.unwrap_err())
    }

    async fn operations(&self) -> Vec<String> {
        self.log()
            .await
            .into_iter()
            .map(|it| it.operation)
            .collect()
    }

    /// Lets the node see the last grant first.
    async fn outwait_leases(&self) {
        tokio::time::sleep(Duration::from_secs(1)).await;
        self.clock.advance_uptime_ms(LEASE_MS);
    }
}
