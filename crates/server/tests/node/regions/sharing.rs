//! What a region gets, and what it may do with it.

use super::{APP, KEY, home_and_region};
use crate::keys::{Step, transition};
use crate::web_doors;
use crate::world::{World, assert_reason, assert_says, eventually};
use conclave_proto::v1 as wire;

#[tokio::test(start_paused = true)]
async fn a_ciphertext_opens_in_each_cluster_right_after_a_rotation() {
    let (home, first) = home_and_region().await;
    let second = home.neighbour(2).await;
    home.link("us", &second).await;
    home.share("demo", "us").await.unwrap();
    second.serves(KEY).await;
    let callers = [(&home, "app"), (&first, APP), (&second, APP)];
    for version in 2..4 {
        home.rotate(KEY).await;
        for (maker, who) in callers {
            let blob = maker.encrypt(who, KEY, b"canary").await.unwrap();
            assert_eq!(
                maker
                    .log()
                    .await
                    .iter()
                    .rfind(|it| it.operation == "Encrypt")
                    .unwrap()
                    .version,
                version
            );
            for (opener, who) in callers {
                assert_eq!(opener.decrypt(who, &blob).await.unwrap(), b"canary");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_keyring_that_is_not_shared_stays_at_home() {
    let (home, region) = home_and_region().await;
    home.grant("app", "swiss").await;
    home.create("swiss/accounts", wire::Protection::Software)
        .await;
    home.create("demo/later", wire::Protection::Software).await;
    region.serves("demo/later").await;
    let blob = home.encrypt("app", "swiss/accounts", b"x").await.unwrap();
    region.decrypt(APP, &blob).await.unwrap_err();
    assert!(!format!("{:?}", region.log().await).contains("swiss"));
}

#[tokio::test(start_paused = true)]
async fn many_keys_arrive_in_pages_and_outlast_a_restart_of_both_sides() {
    let mut home = World::unsealed().await;
    let names: Vec<_> = (0..600).map(|it| format!("demo/key-{it}")).collect();
    for some in names.chunks(50) {
        futures::future::join_all(
            some.iter()
                .map(|it| home.create(it, wire::Protection::Software)),
        )
        .await;
    }
    let mut region = home.neighbour(1).await;
    home.link("eu", &region).await;
    home.share("demo", "eu").await.unwrap();
    for world in [&mut home, &mut region] {
        world.stop().await;
        world.run_unsealed().await;
    }
    region.serves(KEY).await;
    for name in &names {
        region.encrypt(APP, name, b"x").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn only_homes_callers_use_homes_keys_and_only_home_changes_them() {
    let (_home, region) = home_and_region().await;
    region.add_rule("allow app user on *").await;
    region
        .create("local/first", wire::Protection::Software)
        .await;
    region.encrypt("app", "local/first", b"x").await.unwrap();
    region.encrypt("app", KEY, b"x").await.unwrap_err();
    region.encrypt(APP, "local/first", b"x").await.unwrap_err();
    region.step(KEY, Step::Suspend).await.unwrap_err();
    let sent_here = region
        .keys("admin@home")
        .suspend_key(transition(KEY, 0))
        .await;
    assert_says(sent_here, "ASK_HOME", "127.0.0.1:7101");
    region.serves(KEY).await;
}

#[tokio::test(start_paused = true)]
async fn a_credential_of_home_works_at_a_regions_door_until_home_revokes_it() {
    let (home, region) = home_and_region().await;
    let drawn = web_doors::credential(&home, "demo").await;
    assert_eq!(web_doors::encrypt(&region, &drawn.credential).await.0, 200);
    let remove = wire::ChangeRulesRequest {
        remove: vec![drawn.rule],
        ..Default::default()
    };
    home.access("admin").change_rules(remove).await.unwrap();
    assert_eq!(web_doors::encrypt(&region, &drawn.credential).await.0, 403);
}

#[tokio::test(start_paused = true)]
async fn a_key_in_the_hsm_is_refused_by_name() {
    let (home, _region) = home_and_region().await;
    home.create("vault/master", wire::Protection::Hsm).await;
    assert_says(
        home.share("vault", "eu").await,
        "KEY_NOT_SHAREABLE",
        "vault/master",
    );
    let made = home.make_key(
        "demo/hard",
        wire::Algorithm::Unspecified,
        wire::Protection::Hsm,
    );
    assert_says(made.await, "KEY_NOT_SHAREABLE", "demo/hard");
}

#[tokio::test(start_paused = true)]
async fn a_keyring_on_both_sides_is_refused_and_stays_the_regions_own() {
    let home = World::unsealed().await;
    let region = home.neighbour(1).await;
    region.grant("app", "demo").await;
    region.create(KEY, wire::Protection::Software).await;
    let blob = region.encrypt("app", KEY, b"own").await.unwrap();
    home.link("eu", &region).await;
    assert_says(
        home.share("demo", "eu").await,
        "REGION_STATE",
        "its own keyring demo",
    );
    assert_eq!(region.decrypt("app", &blob).await.unwrap(), b"own");
    home.step(KEY, Step::Suspend).await.unwrap();
    assert_reason(home.share("demo", "mars").await, "REGION_NOT_FOUND");
}

#[tokio::test(start_paused = true)]
async fn both_logs_record_the_sharing_and_homes_log_covers_the_regions() {
    let (home, region) = home_and_region().await;
    let (ours, theirs) = (home.operations().await, region.operations().await);
    let has = |log: &[String], all: [&str; 3]| all.iter().all(|one| log.iter().any(|it| it == one));
    assert!(
        has(&ours, ["AddRegion", "LinkRegion", "ShareKeyring"]),
        "{ours:?}"
    );
    assert!(
        has(&theirs, ["FollowHome", "ReceiveKeyring", "ReceiveKey"]),
        "{theirs:?}"
    );
    eventually("home has a root over the use", async || {
        for world in [&home, &region] {
            world.clock.advance_ms(1_000);
        }
        home.region_status().await.regions[0].audit_records >= u64::try_from(theirs.len()).unwrap()
    })
    .await;
    assert!(home.operations().await.iter().any(|it| it == "RegionRoot"));
}
