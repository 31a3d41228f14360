//! Creates, rotates, imports, uses and destroys the keys of a run with regions.

use super::admin::Admin;
use super::cluster::until_done;
use crate::plan::A_DAY;
use crate::world::orders::Order;
use crate::world::orders::import::Import;
use crate::world::regions::keys::ROTATED;
use crate::world::regions::{HOME, World};
use conclave_client::{Client, ClientError, v1};
use conclave_core::KeyName;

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
        Ok(made) => {
            let (notes, version) = (&mut *world.notes.lock(), (key.to_owned(), made.version));
            notes.uses.push((site, id));
            notes
                .ciphertexts
                .entry(version)
                .or_insert_with(|| made.ciphertext.clone());
        }
        Err(error) if error.reason() == "LEASE_ENDED" => world.count("use refused without a lease"),
        Err(_) => {}
    }
    Ok(answer?.ciphertext)
}

pub(super) async fn create(world: &World, admin: &Client, name: &str) {
    let request = v1::CreateKeyRequest {
        name: name.to_owned(),
        request_id: admin.request_id().into(),
        ..Default::default()
    };
    until_done(world, || admin.create_key(request.clone())).await;
}

pub(super) async fn rotate(admin: &Admin<'_>) {
    let rotated = admin.change(None, async |admin, request_id| {
        let request = v1::RotateKeyRequest {
            request_id,
            name: ROTATED.to_owned(),
            ..Default::default()
        };
        admin.rotate_key(request).await
    });
    rotated.await;
}

/// Begins to import the next version, if a node of home runs. Nobody waits for the result.
pub(super) fn import(world: &World) {
    let name = KeyName::new(ROTATED).expect("our own names are valid");
    let order = Order::Import(name, Import::Version);
    if world.sites[world.home()]
        .machines
        .iter()
        .any(|it| it.order(order.clone()))
    {
        world.count("import with regions");
    }
}

/// Returns when home has certified the destruction. Version 0 is the whole key.
pub(super) async fn destroy(world: &World, name: &str, version: u32) {
    let admin = world.caller("admin", HOME);
    let request = v1::ScheduleKeyDestructionRequest {
        request_id: admin.request_id().into(),
        name: name.to_owned(),
        version,
        waiting_period: A_DAY.try_into().ok(),
        force: true,
    };
    until_done(world, || admin.schedule_key_destruction(request.clone())).await;
    world.notes.lock().leap += A_DAY;
    let request = v1::GetDestructionCertificateRequest {
        name: name.to_owned(),
        version,
        ..Default::default()
    };
    until_done(world, || admin.get_destruction_certificate(request.clone())).await;
    world.count("destruction certified for regions");
}
