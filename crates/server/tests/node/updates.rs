//! Changes of keys that have a precondition: `UpdateKey`, and the expected version of a rotation or an import.

use crate::imports::{import, wrap};
use crate::keys::{Step, pairs};
use crate::world::{World, assert_reason, assert_says};
use conclave_core::Level;
use conclave_proto::v1::import_key_request::Target;
use conclave_proto::v1::{self as wire, KeyState};
use tonic::Status;

const KEY: &str = "demo/first";

fn goal(state: KeyState, versions: &[u32]) -> wire::StateGoal {
    wire::StateGoal {
        state: state.into(),
        versions: versions.to_vec(),
        force: true,
    }
}

/// Disables version 1, suspends version 2, and sets a label.
fn three_changes() -> wire::UpdateKeyRequest {
    wire::UpdateKeyRequest {
        name: KEY.to_owned(),
        states: vec![
            goal(KeyState::Disabled, &[1]),
            goal(KeyState::Suspended, &[2]),
        ],
        set_labels: pairs(&[("team", "cards")]),
        ..Default::default()
    }
}

async fn update(
    world: &World,
    who: &str,
    request: wire::UpdateKeyRequest,
) -> Result<wire::Key, Status> {
    Ok(world.keys(who).update_key(request).await?.into_inner())
}

async fn with_three_versions(level: Level) -> World {
    let world = World::unsealed_at(level).await;
    world.rotate(KEY).await;
    world.rotate(KEY).await;
    world
}

fn states(key: &wire::Key) -> Vec<KeyState> {
    key.versions.iter().map(wire::KeyVersion::state).collect()
}

#[tokio::test(start_paused = true)]
async fn an_update_records_each_change_once_at_each_level() {
    for level in [Level::THIRD, Level::NEWEST] {
        let world = with_three_versions(level).await;
        let before = world.log().await.len();
        for _ in 0..2 {
            let key = update(&world, "admin", three_changes()).await.unwrap();
            assert_eq!(
                states(&key),
                [KeyState::Disabled, KeyState::Suspended, KeyState::Active]
            );
            assert_eq!(key.labels, three_changes().set_labels);
        }
        let log = world.log().await;
        let moves = log[before..].iter().filter(|it| it.version > 0);
        let moves: Vec<_> = moves
            .map(|it| (it.operation.as_str(), it.version))
            .collect();
        assert_eq!(moves, [("DisableKey", 1), ("SuspendKey", 2)], "{level}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_update_with_one_refused_change_makes_none() {
    for level in [Level::THIRD, Level::NEWEST] {
        let world = with_three_versions(level).await;
        world.add_rule("allow clerk read,label on demo").await;
        let before = world.key(KEY).await;
        assert_reason(
            update(&world, "clerk", three_changes()).await,
            "PERMISSION_DENIED",
        );
        let releasing = wire::UpdateKeyRequest {
            release_name: true,
            ..three_changes()
        };
        assert_reason(update(&world, "admin", releasing).await, "KEY_STATE");
        let mut of_no_version = three_changes();
        of_no_version.states.push(goal(KeyState::Disabled, &[4]));
        assert_reason(
            update(&world, "admin", of_no_version).await,
            "VERSION_NOT_FOUND",
        );
        assert_eq!(world.key(KEY).await, before, "{level}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_update_spares_a_key_that_has_changed_or_has_taken_the_name() {
    let world = with_three_versions(Level::NEWEST).await;
    let read = world.key(KEY).await;
    world.rotate(KEY).await;
    let stale = wire::UpdateKeyRequest {
        expected_revision: read.revision,
        ..three_changes()
    };
    assert_says(
        update(&world, "admin", stale).await,
        "KEY_CHANGED",
        "since you read it",
    );

    let deletion = wire::UpdateKeyRequest {
        name: KEY.to_owned(),
        expected_key_id: read.key_id,
        states: vec![goal(KeyState::DestroyScheduled, &[0])],
        release_name: true,
        ..Default::default()
    };
    update(&world, "admin", deletion.clone()).await.unwrap();
    world.create(KEY, wire::Protection::Software).await;
    assert_says(
        update(&world, "admin", deletion).await,
        "KEY_CHANGED",
        "another key",
    );
    world.encrypt("app", KEY, b"x").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_goal_enables_a_version_on_its_way() {
    let world = with_three_versions(Level::NEWEST).await;
    world.step_version(KEY, 2, Step::Disable).await.unwrap();
    let key = update(&world, "admin", three_changes()).await.unwrap();
    assert_eq!(states(&key)[1], KeyState::Suspended);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_rotation_makes_its_version_once() {
    let world = World::unsealed().await;
    let key_id = world.key(KEY).await.key_id;
    let rotate = async |key_id: &[u8]| {
        let expected = Some(wire::NextVersion {
            key_id: key_id.to_vec(),
            number: 2,
        });
        let request = wire::RotateKeyRequest {
            name: KEY.to_owned(),
            expected,
            ..Default::default()
        };
        world.keys("admin").rotate_key(request).await
    };
    assert_says(rotate(&[9; 16]).await, "KEY_CHANGED", "another key");
    rotate(&key_id).await.unwrap();
    assert_says(rotate(&key_id).await, "KEY_CHANGED", "is 3, and not 2");
    assert_eq!(world.key(KEY).await.versions.len(), 2);
}

#[tokio::test]
async fn an_import_can_compare_material_and_then_still_use_its_job() {
    let world = World::unsealed().await;
    let job = async || {
        let request = wire::CreateImportJobRequest {
            keyring: "demo".to_owned(),
            method: wire::ImportMethod::RsaOaep2048Sha256Aes256.into(),
            ..Default::default()
        };
        world
            .keys("admin")
            .create_import_job(request)
            .await
            .unwrap()
            .into_inner()
    };
    let (first, second) = (job().await, job().await);
    let (ours, next) = ([7; 32], || Target::VersionOf(KEY.to_owned()));
    import(&world, &first, wrap(&first, &ours), next())
        .await
        .unwrap();
    let compare = async |version| {
        let target = Target::SameAs(wire::VersionName {
            name: KEY.to_owned(),
            version,
        });
        import(&world, &second, wrap(&second, &ours), target).await
    };
    assert_reason(compare(1).await, "MATERIAL_MISMATCH");
    assert_eq!(compare(2).await.unwrap().versions.len(), 2);
    import(&world, &second, wrap(&second, &[8; 32]), next())
        .await
        .unwrap();
}
