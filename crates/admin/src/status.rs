//! Asks each node for its status.

use crate::context::Profile;
use crate::fleet::{self, Answer};
use crate::limits::{CATCHING_UP_LAG_MIN, ENDED_LOOK_MAX, STATUS_MAX};
use crate::text;
use conclave_client::{Client, ClientError, v1};
use conclave_env::{Expect, Network as _};
use conclave_tls::{Distrust, DistrustReason, TlsDialer};
use futures::future::join_all;
use tokio::time::timeout;

/// Asks all nodes. Also returns a client that does not wait long for a node.
pub async fn ask_all(client: &Client) -> (Client, Vec<Answer<v1::NodeStatus>>) {
    let quick = client.with_deadline(client.deadline().min(STATUS_MAX));
    let answers = fleet::ask_each(&quick, fleet::discover(client).await, ask).await;
    (quick, answers)
}

/// Names the nodes whose certificates have ended. A call that fails has only a text, so this connects once more to the nodes that did
/// not answer.
pub async fn ended_certificates(
    profile: &dyn Profile,
    answers: &[Answer<v1::NodeStatus>],
) -> Option<String> {
    let network = TlsDialer::new(&profile.settings().ok()?.ca).ok()?;
    let silent = answers.iter().filter(|(_, answer)| answer.is_err());
    let ended = join_all(silent.map(async |(node, _)| {
        let error = timeout(
            ENDED_LOOK_MAX,
            network.connect(&node.address, Expect::AnyNode),
        )
        .await
        .ok()?
        .err()?;
        let DistrustReason::Expired(at) = Distrust::of(&error)?.why else {
            return None;
        };
        Some(format!("{} on {}", node.name, &text::time_ms(at.0)[..10]))
    }));
    let ended: Vec<_> = ended.await.into_iter().flatten().collect();
    (!ended.is_empty()).then(|| {
        format!(
            "the certificates of nodes have ended ({}). Do not restart them, because this seals them. Run `conclave authority renew`, \
             or put new certificates from your own authority into their tls.cert",
            ended.join(", ")
        )
    })
}

pub async fn ask(node: Client) -> Result<v1::NodeStatus, ClientError> {
    node.cluster_status(v1::ClusterStatusRequest::default())
        .await
}

/// Returns the last log entry that any node knows to be committed.
pub fn committed(answers: &[Answer<v1::NodeStatus>]) -> u64 {
    fleet::answered(answers)
        .map(|(_, status)| status.committed_index)
        .max()
        .unwrap_or(0)
}

pub fn is_behind(node: &v1::NodeStatus, committed: u64) -> bool {
    let lags = committed.saturating_sub(node.applied_index) >= CATCHING_UP_LAG_MIN;
    node.snapshot_bytes > 0 || (lags && node.role() != v1::RaftRole::Stopped)
}
