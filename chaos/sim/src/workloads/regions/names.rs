//! An id names one key, also at a node that lags while the key's name goes to another key.

use super::cluster::until_done;
use crate::world::regions::{HOME, World};
use conclave_checker::requests;
use conclave_client::{Client, v1};
use futures::future::{join, join_all};
use std::cell::RefCell;
use std::slice;
use std::time::Duration;
use tokio::time::sleep;

/// No region has its keyring.
const NAME: &str = "spare/reused";
const PAUSE: Duration = Duration::from_millis(500);

/// Gives one name to key after key, while each node of home is called with the id of the key before.
pub(super) async fn reuse(world: &World) {
    // Below level 4, the log has no ids.
    if !world.plan.upgrades.is_empty() {
        return;
    }
    let old = RefCell::new(Vec::new());
    let callers = world.sites[HOME].machines.iter().map(|it| {
        call_by_id(
            world,
            world.client("admin", slice::from_ref(it), false),
            &old,
        )
    });
    join(replace(world, &old), join_all(callers)).await;
}

async fn replace(world: &World, old: &RefCell<Vec<u8>>) {
    let admin = world.caller("admin", HOME);
    while !world.is_healed() {
        let request = v1::CreateKeyRequest {
            request_id: admin.request_id().into(),
            ..requests::create_key(NAME)
        };
        let key = until_done(world, || admin.create_key(request.clone())).await;
        old.replace(key.key_id.clone());
        sleep(2 * PAUSE).await;
        let request = v1::UpdateKeyRequest {
            request_id: admin.request_id().into(),
            name: key.name,
            expected_key_id: key.key_id,
            states: vec![v1::StateGoal {
                state: v1::KeyState::DestroyScheduled.into(),
                versions: vec![0],
                force: true,
            }],
            release_name: true,
            ..Default::default()
        };
        until_done(world, || admin.update_key(request.clone())).await;
        world.count("name given to another key");
    }
}

async fn call_by_id(world: &World, admin: Client, old: &RefCell<Vec<u8>>) {
    while !world.is_healed() {
        sleep(PAUSE).await;
        let id = old.borrow().clone();
        let name = hex::encode(&id);
        let read = admin.get_key(requests::get_key(&name));
        let set = [("id".to_owned(), name.clone())].into();
        let changed = admin.update_key_labels(v1::UpdateKeyLabelsRequest {
            name,
            set,
            ..Default::default()
        });
        let answers: [_; 2] = join(read, changed).await.into();
        if let Some(other) = answers.iter().flatten().find(|it| it.key_id != id) {
            let [asked, reached] = [&id, &other.key_id].map(hex::encode);
            world.fail(
                "ids_name_their_keys",
                "P2",
                format!("a call for key {asked} has reached key {reached}"),
            );
        }
    }
}
