//! The keys of a run with regions, and their use.

use super::World;
use conclave_client::{Client, ClientError, v1};

pub(super) const KEYRINGS: [&str; 2] = ["cards", "mail"];
pub(super) const KEYS: [&str; 5] = [SUSPENDED, ROTATED, DESTROYED, UNSHARED, STEADY];
pub(super) const PORTAL_RULE: &str = "allow portal user on cards";
pub(super) const DESTROYED: &str = "cards/destroyed";
/// Nothing changes it before the disaster.
pub(super) const STEADY: &str = "cards/steady";
pub(super) const SUSPENDED: &str = "cards/suspended";
pub(super) const ROTATED: &str = "cards/rotated";
pub(super) const UNSHARED: &str = "mail/first";

pub(super) async fn encrypt(
    world: &World,
    client: &Client,
    site: usize,
    key: &str,
) -> Result<Vec<u8>, ClientError> {
    let id = client.request_id();
    world.notes.lock().calls += 1;
    let request = v1::EncryptRequest {
        request_id: id.into(),
        key: key.to_owned(),
        plaintext: key.into(),
        ..Default::default()
    };
    let answer = client.encrypt(request).await;
    match &answer {
        Ok(_) => world.notes.lock().uses.push((site, id)),
        Err(error) if error.reason() == "LEASE_ENDED" => world.count("use refused without a lease"),
        Err(_) => {}
    }
    Ok(answer?.ciphertext)
}
