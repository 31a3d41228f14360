//! Home re-wraps data keys and ends their old version while the standby is cut off. They are so large that the standby needs several
//! entries to catch up.

use crate::plan::{Stream, rng};
use crate::workloads::regions::cluster::until_done;
use crate::workloads::regions::keys::create;
use crate::world::regions::keys::REWRAPPED;
use crate::world::regions::{Cut, HOME, STANDBY, World};
use conclave_checker::requests;
use conclave_client::{Client, v1};
use rand::RngExt as _;
use std::time::Duration;
use tokio::time::sleep;

const DATA_KEYS: u64 = 40;
const CONTEXT_BYTES: usize = 8_000;
const PAUSE: Duration = Duration::from_millis(200);

pub(super) async fn run(world: &World) {
    let mut rng = rng(world.plan.seed, Stream::Named("lag"));
    if !rng.random_ratio(1, 4) {
        return;
    }
    let [admin, standby] = [HOME, STANDBY].map(|site| world.caller("admin", site));
    let app = world.caller("app", HOME);
    create(world, &admin, REWRAPPED).await;
    for _ in 0..DATA_KEYS {
        let request = v1::GenerateDataKeyRequest {
            request_id: app.request_id().into(),
            context: [("long".to_owned(), "x".repeat(CONTEXT_BYTES))].into(),
            register: true,
            ..requests::data_key(REWRAPPED)
        };
        until_done(world, || app.generate_data_key(request.clone())).await;
    }
    await_first_version(world, &standby, |first| first.data_keys == DATA_KEYS).await;
    let step = || v1::TransitionRequest {
        request_id: admin.request_id().into(),
        name: REWRAPPED.to_owned(),
        version: 1,
    };
    if rng.random() {
        let request = step();
        until_done(world, || admin.suspend_key(request.clone())).await;
    }
    world.notes.lock().cut = Cut::Now;
    let request = v1::RotateKeyRequest {
        request_id: admin.request_id().into(),
        ..requests::rotate_key(REWRAPPED)
    };
    until_done(world, || admin.rotate_key(request.clone())).await;
    await_first_version(world, &admin, |first| first.data_keys == 0).await;
    let request = step();
    until_done(world, || admin.deactivate_key(request.clone())).await;
    world.notes.lock().cut = Cut::None;
    let has_ended = |first: &v1::KeyVersion| first.state() == v1::KeyState::Deactivated;
    await_first_version(world, &standby, has_ended).await;
    world.count("standby caught up with a re-wrap");
}

async fn await_first_version(
    world: &World,
    site: &Client,
    is_so: impl Fn(&v1::KeyVersion) -> bool,
) {
    let look = || site.get_key(requests::get_key(REWRAPPED));
    while !until_done(world, look)
        .await
        .versions
        .first()
        .is_some_and(&is_so)
    {
        sleep(PAUSE).await;
    }
}
