//! Attacks on the link of regions: by strangers, and by a linked region that asks without a pause.

use crate::attacker::Attacker;
use crate::attacker::flood::web_channels;
use crate::attacker::tally::{DONE, outcome};
use crate::world::region::{NAME, audit_seed, keys, offer};
use anyhow::Result;
use conclave_core::regions::Request;
use conclave_core::{AuditTree, Level};
use conclave_crypto::audit;
use conclave_crypto::link::RegionKeys;
use conclave_proto::peer::v1::RenewRequest;
use conclave_proto::peer::v1::link_service_client::LinkServiceClient;
use futures::FutureExt as _;
use tokio::time::Instant;

/// More than the nodes work on for one address.
const REQUESTS: usize = 48;
/// What docs/operate/regions.md allows a region at one node: this many at once, and as many in each second.
const RATE: u64 = 100;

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
