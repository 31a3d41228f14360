//! Attacks on the doors of the web port, by strangers without a certificate, and by the tenant with his credential.

use crate::attacker::Attacker;
use crate::attacker::connections::HELD_MAX;
use crate::attacker::tally::{NO_ANSWER, NOT_PROVED, OPEN, UNREAD};
use crate::world::keys::{DATA_KEY, GOOD_KEY};
use crate::world::probes::STEP_MAX;
use anyhow::Result;
use conclave_harness::{Door, WebConnection};
use futures::future::join_all;
use serde_json::json;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::timeout;

const CUT_OFF: &str = "cut off";

/// A little less than a node accepts for all headers.
const HEADER_BYTES: usize = 15_000;
/// In base64, a little less than the longest body that a node reads before it can check the signature.
const SIGNED_BYTES: usize = 48_000;
const FORGERS: usize = 32;
/// In base64, these items make a body of nearly 2 MiB. Four such bodies fill a caller's share of memory.
const ITEMS: usize = 1_024;
const ITEM_CHARACTERS: usize = 1_900;
/// Connections with a batch that are held at once.
const BATCHES_HELD_MAX: usize = 768;
const HUGE_BYTES: usize = 100 << 20;
/// What the buffers of both ends may take, together with what a node may read.
const TAKEN_BYTES_MAX: usize = 32 << 20;
const CHUNK_BYTES: usize = 64 << 10;
/// How long the attacker waits for a node that does not read.
const WRITE_MAX: Duration = Duration::from_millis(200);
/// A request that is not refused in this time counts as open.
const REFUSAL_MAX: Duration = Duration::from_millis(3);

async fn dial(attacker: &Attacker<'_>, place: usize) -> Result<WebConnection> {
    let target = attacker.target;
    let opening = WebConnection::open(&target.ca, &target.web[place % target.web.len()]);
    timeout(STEP_MAX, opening).await?
}

/// Sends `text` on connection after connection, and holds the newest of them.
async fn hold(attacker: &mut Attacker<'_>, held_max: usize, text: &str) -> Result<()> {
    let mut held = VecDeque::new();
    while attacker.goes_on().await? {
        let Ok(mut connection) = dial(attacker, attacker.count()).await else {
            attacker.note(NO_ANSWER);
            continue;
        };
        // A node that refuses the request may close the connection before it has all bytes.
        drop(timeout(WRITE_MAX, connection.send(text)).await);
        match timeout(REFUSAL_MAX, connection.status()).await {
            Ok(Ok(status)) => attacker.note(status.to_string()),
            Ok(Err(_)) => attacker.note(CUT_OFF),
            Err(_) => {
                attacker.note(OPEN);
                held.push_back(connection);
            }
        }
        if held.len() > held_max {
            held.pop_front();
        }
    }
    Ok(())
}

fn without_end(mut request: String) -> String {
    request.pop();
    request
}

pub(super) async fn half_headers(attacker: &mut Attacker<'_>) -> Result<()> {
    let beginning = format!("POST / HTTP/1.1\r\nx: {}", "x".repeat(HEADER_BYTES));
    hold(attacker, HELD_MAX, &beginning).await
}

pub(super) async fn half_signed_bodies(attacker: &mut Attacker<'_>) -> Result<()> {
    let forged = attacker.target.good_bearer.forged();
    let request = without_end(forged.encrypt(Door::Aws, GOOD_KEY, &vec![0; SIGNED_BYTES]));
    hold(attacker, HELD_MAX, &request).await
}

fn batch(attacker: &Attacker<'_>) -> String {
    let item = json!({ "plaintext": "A".repeat(ITEM_CHARACTERS) });
    let body = json!({ "batch_input": vec![item; ITEMS] });
    attacker.target.tenants_bearer.vault(&encrypt_path(), &body)
}

fn encrypt_path() -> String {
    DATA_KEY.replace('/', "/encrypt/")
}

pub(super) async fn half_batches(attacker: &mut Attacker<'_>) -> Result<()> {
    let request = without_end(batch(attacker));
    hold(attacker, BATCHES_HELD_MAX, &request).await
}

/// Asks for batch after batch, and reads only the first line of each answer.
pub(super) async fn unread_batches(attacker: &mut Attacker<'_>) -> Result<()> {
    let (request, mut held) = (batch(attacker), VecDeque::new());
    while attacker.goes_on().await? {
        let asking = async {
            let mut connection = dial(attacker, attacker.count()).await?;
            connection.send(&request).await?;
            anyhow::Ok((connection.status().await?, connection))
        };
        match timeout(STEP_MAX, asking).await {
            Ok(Ok((200, connection))) => {
                held.push_back(connection);
                attacker.note(UNREAD);
            }
            Ok(Ok((status, _))) => attacker.note(status.to_string()),
            Ok(Err(_)) => attacker.note(CUT_OFF),
            Err(_) => attacker.note(NO_ANSWER),
        }
        if held.len() > BATCHES_HELD_MAX {
            held.pop_front();
        }
    }
    Ok(())
}

/// Sends bodies of 100 MiB. Half of the requests have no `content-length` header.
pub(super) async fn huge_bodies(attacker: &mut Attacker<'_>) -> Result<()> {
    let head = attacker.target.tenants_bearer.vault_head(&encrypt_path());
    let spaces = " ".repeat(CHUNK_BYTES);
    let chunk = format!("{CHUNK_BYTES:x}\r\n{spaces}\r\n");
    let ways = [
        (
            format!("{head}content-length: {HUGE_BYTES}\r\n\r\n"),
            spaces,
        ),
        (format!("{head}transfer-encoding: chunked\r\n\r\n"), chunk),
    ];
    while attacker.goes_on().await? {
        let Ok(mut connection) = dial(attacker, attacker.count()).await else {
            attacker.note(NO_ANSWER);
            continue;
        };
        let (head, piece) = &ways[attacker.count() % ways.len()];
        let sending = async {
            connection.send(head).await?;
            for _ in 0..TAKEN_BYTES_MAX / CHUNK_BYTES {
                timeout(STEP_MAX, connection.send(piece)).await??;
            }
            anyhow::Ok(())
        };
        if sending.await.is_ok() {
            attacker.was_let_in("sending 32 MiB of a body");
        } else if let Ok(Ok(status)) = timeout(STEP_MAX, connection.status()).await {
            attacker.note(status.to_string());
        } else {
            attacker.note(CUT_OFF);
        }
    }
    Ok(())
}

/// Sends signatures and tokens with the good client's access key, and with a wrong secret.
pub(super) async fn forged_proofs(attacker: &mut Attacker<'_>) -> Result<()> {
    let forged = attacker.target.good_bearer.forged();
    let mut connections = Vec::new();
    while attacker.goes_on().await? {
        if connections.len() < FORGERS {
            match dial(attacker, connections.len()).await {
                Ok(connection) => connections.push(connection),
                Err(_) => attacker.note(NO_ANSWER),
            }
        }
        let requests = Door::ALL.map(|door| forged.encrypt(door, GOOD_KEY, b"x"));
        let asking = connections.iter_mut().zip(requests.iter().cycle());
        let asking = asking.map(|(connection, request)| timeout(STEP_MAX, connection.ask(request)));
        for answer in join_all(asking).await {
            let Ok(Ok(answer)) = answer else {
                attacker.note(NO_ANSWER);
                connections.clear();
                continue;
            };
            match answer.status {
                200 => attacker.was_let_in("encrypting with a wrong secret"),
                400 if answer.body.contains("InvalidSignatureException") => {
                    attacker.note(NOT_PROVED);
                }
                403 => attacker.note(NOT_PROVED),
                status => attacker.note(status.to_string()),
            }
        }
    }
    Ok(())
}
