//! One request needs one round of the quorum: one log entry, and no read index. `crates/doors/tests/test_rounds.py` counts for the doors.

use crate::groups::{decrypt, encrypt, row};
use crate::keys::Step;
use crate::web_doors::{credential, post};
use crate::world::World;
use conclave_proto::v1 as wire;
use conclave_server::limits::REFUSAL_WINDOW;
use futures::FutureExt as _;
use futures::future::{LocalBoxFuture, join_all};
use tokio::time::Instant;
use wire::Algorithm;

impl World {
    /// Log entries, and read indexes.
    fn rounds(&self) -> [u64; 2] {
        let context = self.node.as_ref().unwrap().context();
        let applied = context.replica.get().unwrap().applied().borrow().0;
        [applied, context.read_indexes()]
    }

    async fn in_one_round<T>(&self, what: &str, call: impl Future<Output = T>) -> T {
        let [entries, reads] = self.rounds();
        let answer = call.await;
        assert_eq!(self.rounds(), [entries + 1, reads], "{what}");
        answer
    }
}

/// Makes a call in one round, and returns its answer.
macro_rules! call {
    ($world:ident.$method:ident($Request:ident { $($field:ident: $value:expr),* $(,)? })) => {{
        let request = wire::$Request { $($field: $value.into(),)* ..Default::default() };
        let mut client = $world.crypto("app");
        let answer = Box::pin($world.in_one_round(stringify!($method), client.$method(request)));
        answer.await.unwrap().into_inner()
    }};
}

#[tokio::test(start_paused = true)]
async fn each_use_of_a_symmetric_key() {
    let world = World::unsealed().await;
    world.add_key("demo/mac", Algorithm::HmacSha256).await;
    let key = "demo/first";
    let ciphertext = call!(world.encrypt(EncryptRequest { key: key })).ciphertext;
    let ciphertext = call!(world.re_encrypt(ReEncryptRequest {
        ciphertext: ciphertext
    }))
    .ciphertext;
    call!(world.decrypt(DecryptRequest {
        ciphertext: ciphertext
    }));
    call!(world.generate_data_key(GenerateDataKeyRequest { key: key }));
    call!(world.generate_data_key_pair(GenerateDataKeyPairRequest {
        key: key,
        algorithm: Algorithm::Ed25519
    }));
    let id = call!(world.generate_data_key(GenerateDataKeyRequest {
        key: key,
        register: true
    }))
    .data_key_id;
    call!(world.decrypt_data_key(DecryptDataKeyRequest { data_key_id: id }));
    call!(world.generate_random(GenerateRandomRequest { length: 1_u32 }));
    let mac = call!(world.generate_mac(GenerateMacRequest { key: "demo/mac" })).mac;
    call!(world.verify_mac(VerifyMacRequest {
        key: "demo/mac",
        mac: mac
    }));
}

#[tokio::test(start_paused = true)]
async fn each_use_of_a_key_pair() {
    let world = World::unsealed().await;
    world.add_key("demo/sign", Algorithm::Ed25519).await;
    world.add_key("demo/rsa", Algorithm::RsaOaep2048).await;
    world.add_key("demo/agree", Algorithm::X25519).await;
    world.add_key("demo/kem", Algorithm::MlKem768).await;
    let input = wire::sign_request::Input::Message(Vec::new());
    let signature = call!(world.sign(SignRequest {
        key: "demo/sign",
        input: input
    }))
    .signature;
    let input = wire::verify_request::Input::Message(Vec::new());
    call!(world.verify(VerifyRequest {
        key: "demo/sign",
        input: input,
        signature: signature
    }));
    let made = call!(world.asymmetric_encrypt(AsymmetricEncryptRequest {
        key: "demo/rsa",
        plaintext: "x"
    }));
    call!(world.asymmetric_decrypt(AsymmetricDecryptRequest {
        key: "demo/rsa",
        ciphertext: made.ciphertext
    }));
    let public = world.public_key("demo/agree").await.der;
    call!(world.derive_shared_secret(DeriveSharedSecretRequest {
        key: "demo/agree",
        peer_public_key: public
    }));
    call!(world.decapsulate(DecapsulateRequest {
        key: "demo/kem",
        ciphertext: [0; 1_088]
    }));
}

#[tokio::test(start_paused = true)]
async fn a_full_batch_with_a_context_for_each_item() {
    let world = World::unsealed().await;
    let keys: Vec<_> = (0..40).map(|it| format!("demo/person-{it}")).collect();
    for key in &keys {
        world.create(key, wire::Protection::Software).await;
    }
    let groups = (0..1_024).map(|number| row(&keys[number % keys.len()], number));
    let made = world.in_one_round("encrypt", encrypt(&world, groups.collect()));
    let made = made.await.unwrap();
    let opened = world.in_one_round("decrypt", decrypt(&world, made)).await;
    assert!(
        opened
            .into_iter()
            .eq((0..1_024).map(|it| Ok(it.to_string().into_bytes())))
    );
}

#[tokio::test(start_paused = true)]
async fn callers_with_long_contexts_share_entries() {
    let world = World::unsealed().await;
    let long = |number| wire::BatchEncryptRequest {
        context: [("long".to_owned(), "x".repeat(2_500))].into(),
        ..row("demo/first", number)
    };
    let [before, _] = world.rounds();
    for made in join_all((0..24).map(|it| encrypt(&world, vec![long(it)]))).await {
        assert!(made.unwrap()[0].is_ok());
    }
    let entries = world.rounds()[0] - before;
    assert!(entries <= 4, "{entries} entries");
}

#[tokio::test(start_paused = true)]
async fn creations_rotations_and_destructions_share_entries() {
    let world = World::unsealed().await;
    let keys: Vec<_> = (0..24).map(|it| format!("demo/person-{it}")).collect();
    let entries_for =
        async |change: &dyn for<'a> Fn(&'a World, &'a str) -> LocalBoxFuture<'a, ()>| {
            let [before, _] = world.rounds();
            join_all(keys.iter().map(|key| change(&world, key))).await;
            world.rounds()[0] - before
        };
    let created = entries_for(&|world, key| {
        world
            .create(key, wire::Protection::Software)
            .map(drop)
            .boxed_local()
    })
    .await;
    let rotated = entries_for(&|world, key| world.rotate(key).boxed_local()).await;
    entries_for(&|world, key| world.step(key, Step::Deactivate).map(drop).boxed_local()).await;
    let destroyed = entries_for(&|world, key| {
        world
            .step(key, Step::ForceDestroy(7))
            .map(|it| drop(it.unwrap()))
            .boxed_local()
    })
    .await;
    assert!(
        created.max(rotated).max(destroyed) <= 3,
        "{created}, {rotated} and {destroyed} entries"
    );
}

#[tokio::test(start_paused = true)]
async fn updates_share_entries_and_rotations_of_one_key_take_one_each() {
    let world = World::unsealed().await;
    let keys: Vec<_> = (0..12).map(|it| format!("demo/person-{it}")).collect();
    for key in &keys {
        world.create(key, wire::Protection::Software).await;
    }
    let label = async |name: &String| {
        let request = wire::UpdateKeyRequest {
            name: name.clone(),
            set_labels: crate::keys::pairs(&[("erase", "yes")]),
            ..Default::default()
        };
        world.keys("admin").update_key(request).await.unwrap();
    };
    let [before, _] = world.rounds();
    join_all(keys.iter().map(label)).await;
    let [labelled, _] = world.rounds();
    join_all((0..6).map(|_| world.rotate(&keys[0]))).await;
    let entries = (labelled - before, world.rounds()[0] - labelled);
    assert!(entries.0 <= 3 && entries.1 <= 9, "{entries:?}");
}

#[tokio::test(start_paused = true)]
async fn a_page_under_a_missing_or_suspended_key_is_refused_in_one_round() {
    let world = World::unsealed().await;
    world.step("demo/first", Step::Suspend).await.unwrap();
    for (key, rows, reason) in [
        ("demo/missing", 3, "KEY_NOT_FOUND"),
        ("demo/first", 60, "KEY_STATE"),
    ] {
        let (began, groups) = (Instant::now(), (0..rows).map(|it| row(key, it)));
        let made = world
            .in_one_round(key, encrypt(&world, groups.collect()))
            .await;
        assert_eq!(made.unwrap(), vec![Err(reason.to_owned()); rows]);
        assert!(began.elapsed() < REFUSAL_WINDOW / 2);
        let record = world.log().await.pop().unwrap();
        assert_eq!((&*record.reason, record.count as usize), (reason, rows));
    }
}

/// The clock stands still, so a follower has not heard of the leader's last commit. The first node leads, and the second is unsealed too.
async fn with_a_follower_that_lags() -> (Vec<World>, String) {
    let mut cluster = World::cluster(3).await;
    cluster[0].hold_ceremony().await;
    cluster[0].grant("app", "demo").await;
    cluster[1].shares = std::mem::take(&mut cluster[0].shares);
    for custodian in [0, 1] {
        cluster[1].submit(custodian).await.unwrap();
    }
    let token = credential(&cluster[0], "demo").await.credential;
    (cluster, token)
}

async fn own_key(node: &World, name: &str) -> wire::Key {
    let request = wire::GetKeyRequest {
        name: name.to_owned(),
        consistency: wire::ReadConsistency::Local.into(),
        ..Default::default()
    };
    node.keys("admin")
        .get_key(request)
        .await
        .unwrap()
        .into_inner()
}

#[tokio::test(start_paused = true)]
async fn a_door_does_not_use_the_key_that_an_alias_has_left() {
    let (cluster, token) = with_a_follower_that_lags().await;
    let (leader, follower) = (&cluster[0], &cluster[1]);
    leader.add_key("demo/old", Algorithm::Ed25519).await;
    leader.add_key("demo/new", Algorithm::EcdsaP256).await;
    crate::aliases::create(leader, "demo/now", "demo/old")
        .await
        .unwrap();
    let before = follower.log().await.len();
    crate::aliases::update(leader, "demo/now", "demo/new", "")
        .await
        .unwrap();
    assert_eq!(own_key(follower, "demo/now").await.name, "demo/old");
    assert_eq!(
        post(follower, &token, "sign/now", r#"{"input":"eA=="}"#)
            .await
            .0,
        200
    );
    let uses = follower.log().await.split_off(before + 1);
    assert_eq!(
        uses.iter().map(|it| &it.key).collect::<Vec<_>>(),
        ["demo/new"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_door_refuses_nothing_because_of_an_outdated_read() {
    let (cluster, token) = with_a_follower_that_lags().await;
    let (leader, follower) = (&cluster[0], &cluster[1]);
    leader.create("demo/key", wire::Protection::Software).await;
    follower.log().await;
    leader.rotate("demo/key").await;
    assert_eq!(own_key(follower, "demo/key").await.primary_version, 1);
    let (status, answer) = post(
        follower,
        &token,
        "datakey/wrapped/key",
        r#"{"key_version":2}"#,
    )
    .await;
    assert!(status == 200 && answer.contains("vault:v2:"), "{answer}");
}
