//! Attacks by callers with a valid certificate.

use super::Target;
use super::attacker::{Attacker, DONE, NO_ANSWER, outcome};
use anyhow::Result;
use conclave_client::v1::access_service_client::AccessServiceClient;
use conclave_client::v1::crypto_service_client::CryptoServiceClient;
use conclave_client::v1::key_service_client::KeyServiceClient;
use conclave_client::v1::use_reply::Result as Reply;
use conclave_client::v1::use_request::Use;
use conclave_client::v1::{self};
use conclave_examples::Examples;
use conclave_harness::every_call::{Must, every_call};
use conclave_harness::{BareTls, Credentials, channel, requests};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::transport::Channel;

/// Concurrent calls of a stranger.
const CALLS: usize = 64;
/// Concurrent uses on one session, as many as a node allows.
const SESSION_USES: u64 = 256;
/// Sessions of a stranger. Together they have twice as many uses under way as a node allows one caller.
const SESSIONS: usize = 8;
/// RSA keys that a stranger asks for at once. If a node drew primes for them, it would take longer than a call may
/// take.
const RSA_CALLS: usize = 128;
pub(super) const CALL_MAX: Duration = Duration::from_secs(20);
/// How long the attacker waits for answers before it checks whether its time is over.
const LOOK_PACE: Duration = Duration::from_millis(100);

/// Channels to all nodes, in the order of their ids.
pub(super) fn channels(target: &Target, who: &Credentials) -> Result<Vec<Channel>> {
    let network = Arc::new(BareTls::new(&target.ca, Some(who))?);
    let nodes = target.api.iter();
    nodes
        .map(|address| channel(network.clone(), address))
        .collect()
}

/// How some calls ended.
pub(super) type Outcomes = BoxFuture<'static, Vec<String>>;

impl Attacker<'_> {
    /// Keeps `at_once` calls under way until time is up. `call` gets a channel and the call's number.
    pub(super) async fn flood(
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
pub(super) async fn converse(channel: Channel, uses: impl Iterator<Item = Use>) -> Vec<String> {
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

/// All calls go to one node.
pub(super) async fn refused_uses(attacker: &mut Attacker<'_>) -> Result<()> {
    let channels = channels(attacker.target, &attacker.target.stranger)?;
    let call = |channel, number: u64| {
        let keys = (0..SESSION_USES).map(move |key| format!("demo/key-{number}-{key}"));
        let uses = keys.map(|key| Use::Encrypt(requests::encrypt(&key, b"x")));
        converse(channel, uses).boxed()
    };
    attacker.flood(&channels[..1], SESSIONS, call).await?;
    attacker.forbid(DONE, "a use without a role");
    Ok(())
}

pub(super) async fn refused_writes(attacker: &mut Attacker<'_>) -> Result<()> {
    let channels = channels(attacker.target, &attacker.target.stranger)?;
    let call = |channel, number| {
        let request = requests::transition(&format!("demo/key-{number}"));
        let mut keys = KeyServiceClient::new(channel);
        async move { vec![outcome(&keys.suspend_key(request).await)] }.boxed()
    };
    attacker.flood(&channels, CALLS, call).await?;
    attacker.forbid(DONE, "a change without a role");
    Ok(())
}

/// All calls go to one node. If it drew primes before it checked permission, most calls would exceed their deadline.
pub(super) async fn rsa_keys(attacker: &mut Attacker<'_>) -> Result<()> {
    let channels = channels(attacker.target, &attacker.target.stranger)?;
    let call = |channel, number| {
        let request = v1::CreateKeyRequest {
            algorithm: v1::Algorithm::Rsa4096.into(),
            ..requests::create_key(&format!("demo/rsa-{number}"))
        };
        let mut keys = KeyServiceClient::new(channel);
        async move { vec![outcome(&keys.create_key(request).await)] }.boxed()
    };
    attacker.flood(&channels[..1], RSA_CALLS, call).await?;
    attacker.forbid(DONE, "a key without a role");
    attacker.forbid("DEADLINE_EXCEEDED", "work before permission was checked");
    Ok(())
}

/// Changes the rules of the attacker's own keyring, many at once.
pub(super) async fn own_rules(attacker: &mut Attacker<'_>) -> Result<()> {
    let channels = channels(attacker.target, &attacker.target.tenant)?;
    let call = |channel, number| {
        let mut access = AccessServiceClient::new(channel);
        let who = format!("somebody-{number}");
        let grant = requests::grant(&who, "eve", "user");
        let revoke = requests::revoke(&who, "eve", "user");
        async move {
            let granted = outcome(&access.change_rules(grant).await);
            vec![granted, outcome(&access.change_rules(revoke).await)]
        }
        .boxed()
    };
    attacker.flood(&channels, 2 * CALLS, call).await
}

/// Makes every call with the good client's names. None may show or change anything.
pub(super) async fn others_names(attacker: &mut Attacker<'_>) -> Result<()> {
    let channels = channels(attacker.target, &attacker.target.tenant)?;
    let of_others = Examples(attacker.target.of_others.clone());
    let mut nodes = channels.iter().cycle();
    while let Some(node) = nodes.next()
        && attacker.goes_on().await?
    {
        for (call, must, answer) in every_call(node, &of_others).await {
            match (must, answer) {
                (Must::ShowNothing, Ok(true)) => attacker.note(DONE),
                (_, Ok(_)) => attacker.was_let_in(&call),
                (_, Err(refusal)) => attacker.note(refusal.reason),
            }
        }
    }
    Ok(())
}
