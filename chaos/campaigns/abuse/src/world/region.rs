//! A linked region whose keys the attacker has.

use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_client::v1;
use conclave_core::regions::Offer;
use conclave_core::{ClusterId, Later, Level};
use conclave_crypto::link::RegionKeys;
use conclave_crypto::{AuditSigningSeed, ServiceSecret, audit};
use conclave_harness::Cluster;

pub(crate) const NAME: &str = "hostile";

pub(crate) fn keys(secret: u8) -> Result<RegionKeys> {
    Ok(RegionKeys::new(
        &ServiceSecret::from_fn(|it| it.fill(secret)),
        b"",
    )?)
}

pub(crate) fn audit_seed() -> AuditSigningSeed {
    AuditSigningSeed::from_fn(|it| it.fill(1))
}

pub(crate) fn offer(home: [u8; 16]) -> Result<Offer> {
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
