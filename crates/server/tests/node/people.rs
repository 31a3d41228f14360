//! A key for each person: it is made at its first use, and leaves the memory after its destruction.

use crate::groups::{decrypt, encrypt, row};
use crate::keys::{DAY_MS, Step};
use crate::world::{World, assert_reason, eventually};
use conclave_proto::v1 as wire;
use tokio::time::Instant;

fn person(number: usize) -> String {
    format!("demo/people/{number}")
}

pub(crate) fn first_uses(count: usize) -> Vec<wire::BatchEncryptRequest> {
    let group = |number| wire::BatchEncryptRequest {
        create_key: true,
        ..row(&person(number), number)
    };
    (0..count).map(group).collect()
}

async fn world_with(destroyed_in_memory: usize) -> World {
    let mut world = World::unsealed().await;
    world.stop().await;
    world.keys.destroyed_in_memory = destroyed_in_memory;
    world.run_unsealed().await;
    world.add_rule("allow app create on demo").await;
    world
}

pub(crate) async fn listed(world: &World) -> usize {
    let request = wire::ListKeysRequest {
        prefix: "demo/people/".to_owned(),
        ..Default::default()
    };
    let page = world.keys("admin").list_keys(request).await.unwrap();
    page.into_inner().keys.len()
}

async fn erase(world: &World, people: std::ops::Range<usize>) {
    for number in people.clone() {
        let scheduled = world.step(&person(number), Step::ForceDestroy(1)).await;
        scheduled.unwrap();
    }
    world.clock.advance_ms(DAY_MS);
    for number in people {
        world.wait_until_erased(&person(number)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn keys_are_made_once_and_only_with_the_permission() {
    let world = World::unsealed().await;
    let denied = Err("PERMISSION_DENIED".to_owned());
    assert_eq!(encrypt(&world, first_uses(1)).await.unwrap(), [denied]);
    world.add_rule("allow app create on demo").await;
    let both = [0, 1].map(|_| encrypt(&world, first_uses(200)));
    for made in futures::future::join_all(both).await {
        let opened = decrypt(&world, made.unwrap()).await;
        assert!(opened.iter().all(Result::is_ok));
    }
    let log = world.log().await;
    let created = log.iter().filter(|it| {
        (it.operation.as_str(), it.principal.as_str(), it.outcome) == ("CreateKey", "app", 1)
    });
    assert_eq!(created.count(), 200);
    assert!(log.iter().all(|it| it.reason != "KEY_NOT_FOUND"));
}

#[tokio::test(start_paused = true)]
async fn all_refused_creations_of_a_batch_wait_together() {
    let (world, start) = (World::unsealed().await, Instant::now());
    let answers = encrypt(&world, first_uses(1_000)).await.unwrap();
    let denied = Err("PERMISSION_DENIED".to_owned());
    assert!(answers.iter().all(|answer| *answer == denied));
    assert!(start.elapsed().as_secs() < 3);
}

#[tokio::test(start_paused = true)]
async fn a_page_with_many_erased_people_has_a_record_for_each_and_does_not_wait() {
    let world = world_with(10_000).await;
    let made = encrypt(&world, first_uses(30)).await.unwrap();
    erase(&world, 0..20).await;
    let (before, start) = (world.log().await.len(), Instant::now());
    let opened = decrypt(&world, made).await;
    assert!(start.elapsed().as_millis() < 500, "on the paused clock");
    assert_eq!(opened[..20], vec![Err("KEY_STATE".to_owned()); 20]);
    assert!(opened[20..].iter().all(Result::is_ok));
    let records = world.log().await.split_off(before);
    let refused = records.iter().filter(|it| it.reason == "KEY_STATE");
    assert_eq!(refused.count(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_tombstone_answers_as_the_destroyed_key_did() {
    let mut world = world_with(0).await;
    let made = encrypt(&world, first_uses(3)).await.unwrap();
    let id = hex::encode(world.key(&person(0)).await.key_id);
    erase(&world, 0..2).await;
    eventually("two are evicted", async || listed(&world).await == 1).await;
    world.stop().await;
    world.run_unsealed().await;

    let (name, erased) = (person(0), || Err("KEY_STATE".to_owned()));
    let key = world.key(&name).await;
    assert_eq!(key.state(), wire::KeyState::Destroyed);
    assert_eq!((key.versions[0].uses, &key), (1, &world.key(&id).await));
    assert_reason(world.get_key("other", &name).await, "PERMISSION_DENIED");
    let request = wire::GetDestructionCertificateRequest {
        name: name.clone(),
        ..Default::default()
    };
    let certificate = world
        .keys("admin")
        .get_destruction_certificate(request)
        .await;
    assert_eq!(certificate.unwrap().into_inner().key_id, key.key_id);
    let request = wire::GetKeyHistoryRequest {
        name: name.clone(),
        ..Default::default()
    };
    let history = world.keys("admin").get_key_history(request).await.unwrap();
    assert_eq!(history.into_inner().events[2].operation, "DestroyKey");

    let opened = decrypt(&world, made.clone()).await;
    assert_eq!(opened, [erased(), erased(), Ok(b"2".into())]);
    let log = world.log().await;
    assert!(
        log.iter()
            .any(|it| it.key == name && it.reason == "KEY_STATE")
    );
    world.grant("other", "elsewhere").await;
    let ciphertext = made[0].as_ref().unwrap();
    assert_reason(
        world.decrypt("other", ciphertext).await,
        "PERMISSION_DENIED",
    );
    let rule = "allow portal decrypt on demo when context.row = 0";
    world.add_rule(rule).await;
    let request = wire::DecryptRequest {
        ciphertext: ciphertext.clone(),
        context: [("row".to_owned(), "0".to_owned())].into(),
        ..Default::default()
    };
    assert_reason(world.crypto("portal").decrypt(request).await, "KEY_STATE");
    assert_reason(
        world.step_version(&name, 2, Step::Enable).await,
        "VERSION_NOT_FOUND",
    );
    assert_eq!(encrypt(&world, first_uses(1)).await.unwrap(), [erased()]);
    assert_reason(world.step(&name, Step::ForceDestroy(1)).await, "KEY_STATE");
    for (name, reason) in [(&*name, "KEY_EXISTS"), ("demo/People/0", "NAME_CASE")] {
        let (algorithm, protection) = Default::default();
        assert_reason(world.make_key(name, algorithm, protection).await, reason);
    }
}

#[tokio::test(start_paused = true)]
async fn the_name_of_a_tombstone_can_be_released() {
    let world = world_with(0).await;
    let made = encrypt(&world, first_uses(1)).await.unwrap();
    erase(&world, 0..1).await;
    eventually("it is evicted", async || listed(&world).await == 0).await;
    // As the door for Vault does it.
    let release = async |request: u8| {
        let request = wire::UpdateKeyRequest {
            request_id: vec![request; 16],
            name: person(0),
            release_name: true,
            ..Default::default()
        };
        world.keys("admin").update_key(request).await
    };
    let released = release(1).await.unwrap().into_inner();
    assert_eq!(world.key(&released.name).await, released);
    assert_eq!(release(1).await.unwrap().into_inner().name, released.name);
    assert_reason(release(2).await, "KEY_NOT_FOUND");
    assert!(encrypt(&world, first_uses(1)).await.unwrap()[0].is_ok());
    assert_eq!(decrypt(&world, made).await, [Err("KEY_STATE".to_owned())]);
}
