//! Attacks on the link of regions: by strangers, and by a linked region that asks without a pause.

use super::attacker::{Attacker, DONE, outcome};
use super::ports::web_channels;
use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_client::v1;
use conclave_core::regions::{Offer, Request};
use conclave_core::{AuditTree, ClusterId, Later, Level};
use conclave_crypto::link::RegionKeys;
use conclave_crypto::{AuditSigningSeed, ServiceSecret, audit};
use conclave_harness::Cluster;
use conclave_proto::peer::v1::RenewRequest;
use conclave_proto::peer::v1::link_service_client::LinkServiceClient;
use futures::FutureExt as _;
use tokio::time::Instant;

const NAME: &str = "hostile";
/// More than the nodes work on for one address.
const REQUESTS: usize = 48;
/// What docs/operate/regions.md allows a region at one node: this many at once, and as many in each second.
const RATE: u64 = 100;

fn keys(secret: u8) -> Result<RegionKeys> {
    Ok(RegionKeys::new(
        &ServiceSecret::from_fn(|it| it.fill(secret)),
        b"",
    )?)
}

fn audit_seed() -> AuditSigningSeed {
    AuditSigningSeed::from_fn(|it| it.fill(1))
}

fn offer(home: [u8; 16]) -> Result<Offer> {
    Ok(Offer {
        region: ClusterId([1; 16]),
        home: ClusterId(home),
        level: Level::NEWEST,
        signing_key: keys(1)?.signing_key(),
        receiving_key: keys(1)?.receiving_key(),
        audit_key: audit::verifier_key(&audit_seed(), NAME)?,
        later: Later::default(),
    })
}

/// Links a region whose keys the attacker has.
pub(super) async fn link(cluster: &Cluster) -> Result<()> {
    let offer = offer(cluster.layout().cluster_id())?;
    let request = v1::AddRegionRequest {
        region: NAME.to_owned(),
        offer: format!("conclave-region-offer:{}", STANDARD.encode(offer.encode())),
        ..Default::default()
    };
    cluster.client("admin")?.add_region(request).await?;
    let ceremony = cluster.ceremony();
    for hand in &ceremony.hands[..ceremony.threshold()] {
        let approval = v1::ApproveRegionRequest {
            request_id: Vec::new(),
            region: NAME.to_owned(),
            fingerprint: offer.fingerprint().to_string(),
            set_id: hand.confirmation.set_id.clone(),
            proof: Vec::new(),
            vote: Some(v1::CustodianVote {
                share: hand.request.share.clone(),
                ..Default::default()
            }),
        };
        cluster.client(&hand.name)?.approve_region(approval).await?;
    }
    Ok(())
}

/// Asks one node, as a region does in its first request, which is answered at once.
async fn ask(attacker: &mut Attacker<'_>, signer: &RegionKeys) -> Result<()> {
    let request = Request {
        link: offer(attacker.target.cluster_id)?.fingerprint(),
        level: Level::NEWEST,
        checkpoint: audit::checkpoint(&audit_seed(), NAME, 0, &AuditTree::default().root())?,
        ..Request::default()
    }
    .encode();
    let request = RenewRequest {
        signature: signer.sign(&request)?.into(),
        request: request.into(),
        ..Default::default()
    };
    let call = |channel, _| {
        let request = request.clone();
        async move {
            vec![outcome(
                &LinkServiceClient::new(channel).renew(request).await,
            )]
        }
        .boxed()
    };
    attacker
        .flood(&web_channels(attacker)?[..1], REQUESTS, call)
        .await
}

pub(super) async fn forged_renewals(attacker: &mut Attacker<'_>) -> Result<()> {
    ask(attacker, &keys(2)?).await?;
    attacker.forbid(DONE, "renewing a lease with a forged signature");
    Ok(())
}

pub(super) async fn endless_renewals(attacker: &mut Attacker<'_>) -> Result<()> {
    let begun = Instant::now();
    ask(attacker, &keys(1)?).await?;
    if attacker.times(DONE) > RATE + 1 + RATE * u64::try_from(begun.elapsed().as_millis())? / 1_000
    {
        attacker.forbid(DONE, "renewing more often than a region may");
    }
    Ok(())
}
