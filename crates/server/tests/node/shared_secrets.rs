//! Keys for key agreement.

use crate::world::{World, assert_refused};
use conclave_crypto::agree::{self, AgreementKey, AgreementKind};
use conclave_crypto::{PublicKey, PublicKind};
use conclave_proto::v1 as wire;
use tonic::{Code, Status};
use wire::Algorithm;

pub(crate) async fn derive(
    world: &World,
    name: &str,
    peer: &[u8],
) -> Result<wire::DeriveSharedSecretResponse, Status> {
    let request = wire::DeriveSharedSecretRequest {
        key: name.to_owned(),
        peer_public_key: peer.to_vec(),
        ..wire::DeriveSharedSecretRequest::default()
    };
    let answer = world.crypto("app").derive_shared_secret(request).await?;
    Ok(answer.into_inner())
}

pub(crate) fn peer(kind: AgreementKind, seed: u8) -> AgreementKey {
    let material = agree::generate(kind, &vec![seed; kind.bytes()])
        .ok()
        .unwrap();
    AgreementKey::new(kind, &material).ok().unwrap()
}

/// Public keys that no key of this kind may agree with.
pub(crate) fn bad_peers(kind: AgreementKind) -> Vec<(&'static str, Vec<u8>)> {
    let own = peer(kind, 8).public_key().spki();
    let other = match kind {
        AgreementKind::X25519 => AgreementKind::EcdhP256,
        AgreementKind::EcdhP256 | AgreementKind::EcdhP384 | AgreementKind::EcdhP521 => {
            AgreementKind::X25519
        }
    };
    let mut bad = vec![
        ("none", Vec::new()),
        ("garbage", vec![0x30; 91]),
        ("of the other curve", peer(other, 8).public_key().spki()),
        ("cut short", own[..own.len() - 1].to_vec()),
        ("with something behind", [&own[..], &[0]].concat()),
    ];
    match kind {
        AgreementKind::X25519 => {
            for (what, first) in [("of order 4", 0), ("of order 1", 1)] {
                let mut low = [0; 32];
                low[0] = first;
                let low = PublicKey::from_raw(PublicKind::X25519, &low).unwrap();
                bad.push((what, low.spki()));
            }
        }
        AgreementKind::EcdhP256 | AgreementKind::EcdhP384 | AgreementKind::EcdhP521 => {
            let mut off_curve = own.clone();
            *off_curve.last_mut().unwrap() ^= 1;
            bad.push(("off the curve", off_curve));
            let mut infinity = own;
            infinity[27..].fill(0);
            bad.push(("the point at infinity", infinity));
        }
    }
    bad
}

#[tokio::test]
async fn both_sides_agree_and_bad_points_are_refused() {
    let world = World::unsealed().await;
    for (name, algorithm, kind, crv) in [
        ("demo/x", Algorithm::X25519, AgreementKind::X25519, "X25519"),
        (
            "demo/p",
            Algorithm::EcdhP256,
            AgreementKind::EcdhP256,
            "P-256",
        ),
    ] {
        if algorithm == Algorithm::X25519 && conclave_crypto::is_fips() {
            let made = world.make_key(name, algorithm, wire::Protection::Software);
            assert_refused(
                made.await,
                Code::FailedPrecondition,
                "ALGORITHM_NOT_APPROVED",
            );
            continue;
        }
        world.add_key(name, algorithm).await;
        let public = world.public_key(name).await;
        assert!(
            public.jwk.contains(&format!("\"crv\":\"{crv}\"")),
            "{}",
            public.jwk
        );
        let ours = PublicKey::from_spki(&public.der).unwrap();
        let theirs = peer(kind, 7);
        let secret = theirs.agree(&ours).ok().unwrap();
        let agreed = derive(&world, name, &theirs.public_key().spki())
            .await
            .unwrap();
        assert_eq!(
            (agreed.shared_secret.as_slice(), agreed.version),
            (secret.expose(), 1)
        );
        let expected = ("DeriveSharedSecret".to_owned(), 1, String::new(), 1);
        assert_eq!(world.last_use().await, expected);

        let before = world.log().await.len();
        let bad = bad_peers(kind);
        let count = u32::try_from(bad.len()).unwrap();
        let answers = bad.into_iter().map(|(what, spki)| {
            let world = &world;
            async move { (what, derive(world, name, &spki).await) }
        });
        for (what, answer) in futures::future::join_all(answers).await {
            assert!(answer.is_err(), "{what}: {answer:?}");
            assert_refused(answer, Code::InvalidArgument, "PUBLIC_KEY_INVALID");
        }
        let log = world.log().await;
        let records = &log[before..];
        assert!(
            records
                .iter()
                .all(|it| it.outcome == 3 && it.reason == "PUBLIC_KEY_INVALID")
        );
        assert_eq!(records.iter().map(|it| it.count).sum::<u32>(), count);
        let answer = derive(&world, name, &[0x30; 4_097]).await;
        let text = assert_refused(answer, Code::InvalidArgument, "INVALID_REQUEST");
        assert!(
            text.starts_with("peer_public_key: at most 4096 bytes"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn no_secret_leaves_without_its_record() {
    let world = World::unsealed().await;
    world.add_key("demo/x", Algorithm::EcdhP256).await;
    let theirs = peer(AgreementKind::EcdhP256, 7).public_key().spki();
    derive(&world, "demo/x", &theirs).await.unwrap();
    world.fill_disk(true);
    let refused = derive(&world, "demo/x", &theirs).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
}

/// Otherwise somebody who changes a disk could have others encrypt to a key of his own.
#[tokio::test]
async fn a_swapped_public_key_is_tampering() {
    let mut world = World::unsealed().await;
    world.add_key("demo/x", Algorithm::EcdhP256).await;
    world.add_key("demo/y", Algorithm::EcdhP256).await;
    let (x, y) = (
        world.public_key("demo/x").await,
        world.public_key("demo/y").await,
    );
    world.stop().await;
    world.overwrite(&x.der, &y.der);
    world.run_unsealed().await;
    let theirs = peer(AgreementKind::EcdhP256, 7).public_key().spki();
    let answer = derive(&world, "demo/x", &theirs).await;
    assert_refused(answer, Code::DataLoss, "MATERIAL_TAMPERED");
    derive(&world, "demo/y", &theirs).await.unwrap();
}
