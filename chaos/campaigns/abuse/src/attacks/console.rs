//! Attacks on the console's port: by strangers, and by the tenant, who has signed in.

use crate::attacker::Attacker;
use crate::attacker::tally::{DONE, NO_ANSWER, NOT_PROVED};
use crate::world::console::{SECRET, browser};
use crate::world::probes::STEP_MAX;
use anyhow::Result;
use conclave_checker::approver::Token;
use conclave_harness::{NODES, WebConnection};
use futures::future::join_all;
use std::time::Duration;
use tokio::time::timeout;

const CONNECTIONS: usize = 24;
/// Strangers wait for their turns.
const ANSWER_MAX: Duration = Duration::from_secs(15);

/// Sends wrong codes, invented cookies, and signatures of a key that is not the tenant's.
pub(super) async fn forged_sign_ins(attacker: &mut Attacker<'_>) -> Result<()> {
    let (token, mut connections) = (Token::of("forger"), Vec::new());
    while attacker.goes_on().await? {
        // With the present time, the node must verify the signature.
        let now = std::time::UNIX_EPOCH.elapsed()?.as_millis().to_string();
        let request = |place: usize, node| match place % 3 {
            0 => browser(node).post("/enrol", &format!("code=eve:{SECRET}"), &[]),
            1 => browser(node).get("/keys", &format!("__Host-conclave=app:{SECRET}")),
            _ => browser(node).signing_in("eve", &token, &now, &[0; 32]),
        };
        for status in round(attacker, &mut connections, request).await {
            match status {
                200 | 303 => attacker.was_let_in("signing in without a passkey"),
                401 => attacker.note(NOT_PROVED),
                status => attacker.note(status.to_string()),
            }
        }
    }
    Ok(())
}

/// Asks for the pages that make a node work most, and for those of the good client.
pub(super) async fn heavy_pages(attacker: &mut Attacker<'_>) -> Result<()> {
    const OWN: [&str; 4] = [
        "/audit?key=eve&principal=nobody",
        "/keys?find=nothing",
        "/access?key=eve",
        "/",
    ];
    const FOREIGN: [&str; 2] = ["/audit?key=demo", "/evidence?act=compute"];
    let (cookie, mut connections) = (attacker.target.tenants_cookie.clone(), Vec::new());
    let path = |place: usize| {
        OWN.iter()
            .chain(&FOREIGN)
            .cycle()
            .nth(place / NODES.count())
            .copied()
            .unwrap_or_default()
    };
    while attacker.goes_on().await? {
        let statuses = round(attacker, &mut connections, |place, node| {
            browser(node).get(path(place), &cookie)
        })
        .await;
        for (place, status) in statuses.into_iter().enumerate() {
            match status {
                200 if FOREIGN.contains(&path(place)) => {
                    attacker.was_let_in("reading the records of another keyring");
                }
                200 => attacker.note(DONE),
                status => attacker.note(status.to_string()),
            }
        }
    }
    Ok(())
}

/// Sends a request on each connection, and returns the statuses. `request` gets the connection's place, and that of its node.
async fn round(
    attacker: &mut Attacker<'_>,
    connections: &mut Vec<WebConnection>,
    request: impl Fn(usize, usize) -> String,
) -> Vec<u16> {
    let (target, nodes) = (attacker.target, attacker.target.console.len());
    while connections.len() < CONNECTIONS {
        let opening = WebConnection::open(&target.ca, &target.console[connections.len() % nodes]);
        let Ok(Ok(connection)) = timeout(STEP_MAX, opening).await else {
            break;
        };
        connections.push(connection);
    }
    let requests: Vec<_> = (0..connections.len())
        .map(|it| request(it, it % nodes))
        .collect();
    let asking = connections
        .iter_mut()
        .zip(&requests)
        .map(|(it, request)| timeout(ANSWER_MAX, it.ask(request)));
    let statuses: Option<Vec<_>> = join_all(asking)
        .await
        .into_iter()
        .map(|it| Some(it.ok()?.ok()?.status))
        .collect();
    statuses.filter(|it| !it.is_empty()).unwrap_or_else(|| {
        attacker.note(NO_ANSWER);
        connections.clear();
        Vec::new()
    })
}
