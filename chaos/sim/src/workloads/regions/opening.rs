//! P2: all that has opened, and that nobody meant to end, still opens after a takeover or a new link.

use crate::world::regions::World;
use crate::world::regions::keys::DESTROYED;
use conclave_client::{Client, v1};
use std::time::Duration;
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(100);

/// One ciphertext of each version, rotated or imported, must open for one of these callers.
pub(super) async fn check(world: &World, place: &str, callers: &[Client]) {
    let all = world.notes.lock().ciphertexts.clone();
    for ((key, version), ciphertext) in all.iter().filter(|((key, _), _)| key != DESTROYED) {
        let mut answers = Vec::new();
        for caller in callers {
            answers.push(open(caller, ciphertext).await);
        }
        if !answers.iter().any(|it| it.as_deref() == Ok(key.as_bytes())) {
            let detail = format!("version {version} of {key} does not open {place}: {answers:?}");
            return world.fail("what_opened_still_opens", "P2", detail);
        }
    }
    world.count("all versions open after a disaster");
}

/// Waits for an answer that is final.
async fn open(caller: &Client, ciphertext: &[u8]) -> Result<Vec<u8>, String> {
    let request = v1::DecryptRequest {
        ciphertext: ciphertext.to_vec(),
        ..Default::default()
    };
    loop {
        match caller.decrypt(request.clone()).await {
            Ok(opened) => return Ok(opened.plaintext.expose().to_vec()),
            Err(error) if error.code().is_none_or(is_passing) => sleep(PAUSE).await,
            Err(error) => return Err(error.to_string()),
        }
    }
}

pub(super) fn is_passing(code: tonic::Code) -> bool {
    use tonic::Code::{Aborted, Cancelled, DeadlineExceeded, Internal, Unavailable, Unknown};
    [
        Aborted,
        Cancelled,
        DeadlineExceeded,
        Internal,
        Unavailable,
        Unknown,
    ]
    .contains(&code)
}
