//! Makes a custodian's vote: a signature, or the share itself for a cluster that requires no signatures.

use crate::custody::sender::Sender;
use crate::{Context, Error};
use conclave_client::{Client, v1};
use conclave_core::custody::custodian_statement;
use conclave_core::regions::Decision;
use conclave_core::{ClusterId, Feature, Revision};
use conclave_crypto::custodian::CustodianKey;

/// How far a decision is after a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tally {
    /// So many custodians must still vote.
    Missing(u32),
    Done,
}

pub(super) struct Ballot {
    /// The nodes that may get the vote.
    pub(super) client: Client,
    pub(super) set_id: Vec<u8>,
    /// For nodes below level 4.
    pub(super) proof: Vec<u8>,
    pub(super) vote: Option<v1::CustodianVote>,
}

/// Returns the line that a custodian of a region signs.
pub(super) fn decision_text(decision: &Decision, home: Option<&v1::Home>) -> String {
    let cluster = home.and_then(|home| ClusterId::from_slice(&home.cluster_id));
    let since = Revision(home.map_or(0, |home| home.since_revision));
    decision.text(cluster.unwrap_or_default(), since)
}

/// Makes the vote for this decision, but does not send it.
pub(super) async fn ballot(
    context: Context<'_>,
    mut sender: Sender<'_>,
    decision: &str,
) -> Result<Ballot, Error> {
    let (mut client, mut vote) = (context.client()?, v1::CustodianVote::default());
    let custody = client.custody_status(v1::CustodyStatusRequest {}).await?;
    if custody.requires_signatures {
        let share = &sender.share;
        let now = context.clock.now();
        let statement = custodian_statement((share.cluster, share.set.set_id), now, decision);
        vote.signed_at_ms = now.0;
        vote.signature = CustodianKey::of(&share.share).sign(&statement);
        // Without a decision, the node refuses the vote, and says what is wrong with it.
        if !decision.is_empty() {
            context.dialog.note(&format!("you sign: {decision}"));
        }
    } else if client.level(v1::LevelRequest {}).await?.level
        >= Feature::CustodianSignatures.level().number()
    {
        let recipient = sender.any_recipient().await?;
        client = recipient.client.with_deadline(client.deadline());
        vote.share = recipient.share_bytes();
        context.dialog.note("your share goes to a node, which checks it. After `conclave custody require-signatures`, a signature is enough");
    }
    let share = &sender.share;
    Ok(Ballot {
        client,
        set_id: share.set.set_id.as_bytes().to_vec(),
        proof: share.share.proof().to_vec(),
        vote: Some(vote),
    })
}
