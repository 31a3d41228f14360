//! Makes a custodian's vote: a signature, or the share itself for a cluster that requires no signatures.

use crate::error::CliError;
use crate::session::Session;
use conclave_admin::custody::sender::Sender;
use conclave_client::{Client, v1};
use conclave_core::custody::custodian_statement;
use conclave_core::regions::Decision;
use conclave_core::{ClusterId, Level, Revision};
use conclave_crypto::custodian::CustodianKey;
use conclave_env::Clock as _;
use conclave_env::os::OsClock;

pub(super) struct Ballot {
    /// The nodes that may get the vote.
    pub(super) client: Client,
    pub(super) set_id: Vec<u8>,
    /// For nodes below level 4.
    pub(super) proof: Vec<u8>,
    pub(super) vote: Option<v1::CustodianVote>,
}

/// The line that a custodian of a region signs.
pub(super) fn decision_text(decision: &Decision, home: Option<&v1::Home>) -> String {
    let cluster = home.and_then(|it| ClusterId::from_slice(&it.cluster_id));
    let since = Revision(home.map_or(0, |it| it.since_revision));
    decision.text(cluster.unwrap_or_default(), since)
}

pub(super) async fn ballot(
    session: &Session,
    mut sender: Sender<'_>,
    decision: &str,
) -> Result<Ballot, CliError> {
    let (mut client, mut vote) = (session.client()?, v1::CustodianVote::default());
    let custody = client.custody_status(v1::CustodyStatusRequest {}).await?;
    if custody.requires_signatures {
        let share = &sender.share;
        let now = OsClock.now();
        let statement = custodian_statement((share.cluster, share.set.set_id), now, decision);
        vote.signed_at_ms = now.0;
        vote.signature = CustodianKey::of(&share.share).sign(&statement);
        // Without a decision, the node refuses the vote, and says what is wrong with it.
        if !decision.is_empty() {
            session.output.note(&format!("you sign: {decision}"));
        }
    } else if client.level(v1::LevelRequest {}).await?.level >= Level::FOURTH.number() {
        let recipient = sender.any_recipient().await?;
        client = recipient.client.with_deadline(client.deadline());
        vote.share = recipient.share_bytes();
        session.output.note("your share goes to a node, which checks it. After `conclave custody require-signatures`, a signature is enough");
    }
    let share = &sender.share;
    Ok(Ballot {
        client,
        set_id: share.set.set_id.as_bytes().to_vec(),
        proof: share.share.proof().to_vec(),
        vote: Some(vote),
    })
}
