//! Keeps many gRPC calls under way.

use super::Attacker;
use super::tally::{NO_ANSWER, outcome};
use crate::world::Target;
use anyhow::Result;
use conclave_client::v1;
use conclave_client::v1::crypto_service_client::CryptoServiceClient;
use conclave_client::v1::use_reply::Result as Reply;
use conclave_client::v1::use_request::Use;
use conclave_harness::{BareTls, Credentials, channel};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::transport::Channel;

pub(crate) const CALL_MAX: Duration = Duration::from_secs(20);
/// How long the attacker waits for answers before it checks whether its time is over.
const LOOK_PACE: Duration = Duration::from_millis(100);

/// Channels to all nodes, in the order of their ids.
pub(crate) fn channels(target: &Target, who: &Credentials) -> Result<Vec<Channel>> {
    let network = Arc::new(BareTls::new(&target.ca, Some(who))?);
    let nodes = target.api.iter();
    nodes
        .map(|address| channel(network.clone(), address))
        .collect()
}

/// Channels to the web ports, without a certificate.
pub(crate) fn web_channels(attacker: &Attacker<'_>) -> Result<Vec<Channel>> {
    let network = Arc::new(BareTls::new(&attacker.target.ca, None)?);
    attacker
        .target
        .web
        .iter()
        .map(|it| channel(network.clone(), it))
        .collect()
}

/// How some calls ended.
pub(crate) type Outcomes = BoxFuture<'static, Vec<String>>;

impl Attacker<'_> {
    /// Keeps `at_once` calls under way until time is up. `call` gets a channel and the call's number.
    pub(crate) async fn flood(
        &mut self,
        channels: &[Channel],
        at_once: usize,
        call: impl Fn(Channel, u64) -> Outcomes,
    ) -> Result<()> {
        let mut under_way = FuturesUnordered::new();
        let mut numbers = (0..).zip(channels.iter().cycle());
        while self.goes_on().await? {
            let free = at_once - under_way.len();
            for (number, channel) in numbers.by_ref().take(free) {
                under_way.push(timeout(CALL_MAX, call(channel.clone(), number)));
            }
            let mut ended = timeout(LOOK_PACE, under_way.next()).await.ok().flatten();
            while let Some(outcomes) = ended {
                let outcomes = outcomes.unwrap_or_else(|_| vec![NO_ANSWER.to_owned()]);
                for outcome in outcomes {
                    self.note(outcome);
                }
                ended = under_way.next().now_or_never().flatten();
            }
        }
        Ok(())
    }
}

/// Makes all uses at once on one session, and returns their outcomes.
pub(crate) async fn converse(channel: Channel, uses: impl Iterator<Item = Use>) -> Vec<String> {
    let requests = (0..).zip(uses).map(|(id, it)| v1::UseRequest {
        id,
        r#use: Some(it),
        ..v1::UseRequest::default()
    });
    let requests: Vec<_> = requests.collect();
    let mut uses = CryptoServiceClient::new(channel);
    match uses.session(futures::stream::iter(requests)).await {
        Err(status) => vec![outcome::<()>(&Err(status))],
        Ok(replies) => {
            let outcomes = replies.into_inner().map(|reply| match reply {
                Ok(v1::UseReply {
                    result: Some(Reply::Error(error)),
                    ..
                }) => error.reason,
                reply => outcome(&reply),
            });
            outcomes.collect().await
        }
    }
}
