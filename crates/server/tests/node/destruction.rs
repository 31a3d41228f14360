//! The destruction of a key, as its users see it, and what the node does for it by itself.

use crate::keys::{DAY_MS, Step};
use crate::world::{World, assert_reason, assert_refused};
use conclave_proto::v1 as wire;
use tonic::Code;

/// A piece of a key's wrapped material, as the state has it on disk.
fn material(world: &World, key: &wire::Key) -> Vec<u8> {
    let rows = world.storage.rows("state", "versions");
    let (_, row) = rows
        .iter()
        .find(|(name, _)| name.starts_with(&key.key_id))
        .unwrap();
    // Random bytes of the wrapped material, which are nowhere else.
    row[row.len() - 24..].to_vec()
}

#[tokio::test]
async fn what_is_in_use_is_not_destroyed() {
    let world = World::unsealed().await;
    let name = "demo/first";
    world.encrypt("app", name, b"x").await.unwrap();
    let key = world.key(name).await;
    assert_eq!(
        (key.versions[0].uses, key.versions[0].last_used_at.is_some()),
        (1, true)
    );
    let in_use = world.step(name, Step::Destroy(30)).await;
    let said = assert_refused(in_use, Code::FailedPrecondition, "KEY_IN_USE");
    assert!(said.contains("--force"), "{said}");
    for days in [-1, 91] {
        let wrong = world
            .step(name, Step::ForceDestroy(days))
            .await
            .unwrap_err();
        assert_eq!(wrong.code(), Code::InvalidArgument, "{days}");
        assert!(
            wrong.message().contains("waiting_period"),
            "{}",
            wrong.message()
        );
    }
    world.clock.advance_ms(7 * DAY_MS);
    world.step(name, Step::Destroy(1)).await.unwrap();
}

#[tokio::test]
async fn a_destruction_is_called_off() {
    let world = World::unsealed().await;
    let name = "demo/first";
    world.step(name, Step::Deactivate).await.unwrap();
    // The default is thirty days.
    let scheduled = world.step(name, Step::Destroy(0)).await.unwrap();
    let end = scheduled.destruction.unwrap();
    assert_eq!(scheduled.state, i32::from(wire::KeyState::DestroyScheduled));
    assert_eq!(
        (end.done_by_record, end.erased_by_nodes.len(), end.nodes),
        (None, 0, 1)
    );
    let cancelled = world.step(name, Step::Cancel).await.unwrap();
    assert_eq!(cancelled.state, i32::from(wire::KeyState::Deactivated));
    assert_eq!(cancelled.destruction, None);
    let cancel = world.step(name, Step::Cancel).await.unwrap_err();
    assert!(
        cancel
            .message()
            .contains("its destruction is not scheduled")
    );
}

#[tokio::test]
async fn a_key_decrypts_again_after_its_destruction_is_cancelled() {
    let world = World::unsealed().await;
    let name = "demo/first";
    let sealed = world.encrypt("app", name, b"x").await.unwrap();
    world.step(name, Step::ForceDestroy(1)).await.unwrap();
    let cancelled = world.step(name, Step::Cancel).await.unwrap();
    assert_eq!(cancelled.state(), wire::KeyState::Disabled);
    assert_reason(world.decrypt("app", &sealed).await, "KEY_STATE");
    world.step(name, Step::Enable).await.unwrap();
    assert_eq!(world.decrypt("app", &sealed).await.unwrap(), b"x");
}

#[tokio::test]
async fn a_key_is_destroyed_at_its_date_and_erased() {
    let world = World::unsealed().await;
    let name = "demo/first";
    let sealed = world.encrypt("app", name, b"x").await.unwrap();
    let key = world.key(name).await;
    world.step(name, Step::Deactivate).await.unwrap();
    let material = material(&world, &key);
    world.step(name, Step::ForceDestroy(1)).await.unwrap();
    assert!(world.storage.find(&material).is_some());
    world.clock.advance_ms(DAY_MS);
    world.wait_until_erased(name).await;
    assert_eq!(world.storage.find(&material), None);
    let gone = world.key(name).await;
    let end = gone.destruction.unwrap();
    assert_eq!(gone.state, i32::from(wire::KeyState::Destroyed));
    assert_eq!(gone.versions[0].state, i32::from(wire::KeyState::Destroyed));
    assert_eq!(gone.versions[0].uses, 1, "what it was stays known");
    assert_reason(world.decrypt("app", &sealed).await, "KEY_STATE");
    let log = world.log().await;
    let record = |number: u64| {
        let record = &log[usize::try_from(number).unwrap()];
        (
            record.operation.as_str(),
            record.principal.as_str(),
            record.key.as_str(),
        )
    };
    let asked = record(end.asked_by_record);
    assert_eq!(asked, ("ScheduleKeyDestruction", "admin", name));
    assert_eq!(
        record(end.done_by_record.unwrap()),
        ("DestroyKey", "", name)
    );
    let told = log.iter().filter(|it| it.operation == "EraseKeyMaterial");
    assert_eq!(told.count(), 1);
    // Another key still works, although the log was purged and the state was rewritten.
    world.create("demo/next", wire::Protection::Hsm).await;
    let sealed = world.encrypt("app", "demo/next", b"y").await.unwrap();
    assert_eq!(world.decrypt("app", &sealed).await.unwrap(), b"y");
}

/// Erasing a key needs no other key.
#[tokio::test]
async fn a_sealed_node_destroys_and_erases() {
    let mut world = World::unsealed().await;
    let name = "demo/first";
    let material = material(&world, &world.key(name).await);
    world.step(name, Step::Deactivate).await.unwrap();
    world.step(name, Step::Destroy(1)).await.unwrap();
    world.stop().await;
    world.clock.advance_ms(DAY_MS);
    world.run().await;
    world.wait_until_erased(name).await;
    assert_eq!(world.storage.find(&material), None);
    assert_reason(world.encrypt("app", name, b"x").await, "NODE_SEALED");
}
