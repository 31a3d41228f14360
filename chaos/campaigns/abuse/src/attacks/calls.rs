//! Attacks by callers with a valid certificate.

use crate::attacker::Attacker;
use crate::attacker::flood::{channels, converse};
use crate::attacker::tally::{DONE, outcome};
use anyhow::Result;
use conclave_client::v1;
use conclave_client::v1::access_service_client::AccessServiceClient;
use conclave_client::v1::key_service_client::KeyServiceClient;
use conclave_client::v1::use_request::Use;
use conclave_examples::Examples;
use conclave_harness::every_call::{Must, every_call};
use conclave_harness::requests;
use futures::FutureExt as _;

/// Concurrent calls of a stranger.
const CALLS: usize = 64;
/// Concurrent uses on one session, as many as a node allows.
const SESSION_USES: u64 = 256;
/// Sessions of a stranger. Together they have twice as many uses under way as a node allows one caller.
const SESSIONS: usize = 8;
/// RSA keys that a stranger asks for at once. If a node drew primes for them, it would take longer than a call may
/// take.
const RSA_CALLS: usize = 128;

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
