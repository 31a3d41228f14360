//! Users import their own key material by an import job, and export the material of exportable keys.

use crate::keys::{DAY_MS, Step};
use crate::world::{World, assert_reason, assert_refused, assert_says, reason};
use conclave_crypto::oaep::{self, DecryptingKey, EncryptingKey};
use conclave_crypto::sign::{self, SigningKey, SigningKind};
use conclave_crypto::{KeyMaterial, OaepHash, PrivateMaterial, PublicKey, RsaSize, rsa_aes};
use conclave_proto::v1 as wire;
use std::collections::BTreeMap;
use tonic::{Code, Status};
use wire::export_key_request::To;
use wire::import_key_request::Target;

const KEY: &str = "demo/ours";

async fn job(world: &World, seconds: i64) -> Result<wire::ImportJob, Status> {
    let request = wire::CreateImportJobRequest {
        keyring: "demo".to_owned(),
        lifetime: Some(prost_types::Duration { seconds, nanos: 0 }),
        ..wire::CreateImportJobRequest::default()
    };
    let answer = world.keys("admin").create_import_job(request).await?;
    Ok(answer.into_inner())
}

pub(crate) fn wrap(job: &wire::ImportJob, material: &[u8]) -> Vec<u8> {
    let public = PublicKey::from_spki(&job.public_key_der).unwrap();
    let hash = match job.method() {
        wire::ImportMethod::RsaOaep2048Sha1Aes256
        | wire::ImportMethod::RsaOaep3072Sha1Aes256
        | wire::ImportMethod::RsaOaep4096Sha1Aes256 => OaepHash::Sha1,
        wire::ImportMethod::Unspecified
        | wire::ImportMethod::RsaOaep2048Sha256Aes256
        | wire::ImportMethod::RsaOaep3072Sha256Aes256
        | wire::ImportMethod::RsaOaep4096Sha256Aes256 => OaepHash::Sha256,
    };
    let wrapping = EncryptingKey::new(&public).ok().unwrap().with_hash(hash);
    let ephemeral = KeyMaterial::from_slice(&[9; 32]).ok().unwrap();
    let material = PrivateMaterial::from_slice(material).ok().unwrap();
    rsa_aes::wrap(&wrapping, &ephemeral, &material).unwrap()
}

fn new_key(name: &str, algorithm: wire::Algorithm) -> Target {
    Target::Key(wire::CreateKeyRequest {
        name: name.to_owned(),
        algorithm: algorithm.into(),
        exportable: true,
        ..wire::CreateKeyRequest::default()
    })
}

/// Each import gets its own request id.
pub(crate) async fn import(
    world: &World,
    job: &wire::ImportJob,
    wrapped_key: Vec<u8>,
    target: Target,
) -> Result<wire::Key, Status> {
    import_under(world, Vec::new(), job, wrapped_key, target).await
}

async fn import_under(
    world: &World,
    request_id: Vec<u8>,
    job: &wire::ImportJob,
    wrapped_key: Vec<u8>,
    target: Target,
) -> Result<wire::Key, Status> {
    let request = wire::ImportKeyRequest {
        request_id,
        import_job_id: job.import_job_id.clone(),
        wrapped_key,
        target: Some(target),
        expected: None,
    };
    let answer = world.keys("admin").import_key(request).await?;
    Ok(answer.into_inner())
}

async fn export(
    world: &World,
    who: &str,
    key: &str,
    to: To,
) -> Result<wire::ExportKeyResponse, Status> {
    let context = match &to {
        To::WrappingKey(_) => BTreeMap::from([("why".to_owned(), "escrow".to_owned())]),
        To::PublicKey(_) => BTreeMap::new(),
    };
    let request = wire::ExportKeyRequest {
        key: key.to_owned(),
        to: Some(to),
        context,
        ..wire::ExportKeyRequest::default()
    };
    let answer = world.crypto(who).export_key(request).await?;
    Ok(answer.into_inner())
}

fn recipient() -> (DecryptingKey, Vec<u8>) {
    let private = oaep::generate(RsaSize::Bits2048).ok().unwrap();
    let key = DecryptingKey::new(RsaSize::Bits2048, &private)
        .ok()
        .unwrap();
    let spki = key.public_key().spki();
    (key, spki)
}

async fn mac(world: &World, key: &str) -> Vec<u8> {
    let request = wire::GenerateMacRequest {
        key: key.to_owned(),
        message: b"a message".to_vec(),
        ..wire::GenerateMacRequest::default()
    };
    let answer = world.crypto("app").generate_mac(request).await;
    answer.unwrap().into_inner().mac
}

#[tokio::test]
async fn a_key_comes_in_and_is_the_same_here() {
    let world = World::unsealed().await;
    let job = job(&world, 3_600).await.unwrap();
    let material = [7; 32];
    let wrapped = wrap(&job, &material);
    let bring = async |request: u8, name: &str| {
        let target = new_key(name, wire::Algorithm::HmacSha256);
        import_under(&world, vec![request; 16], &job, wrapped.clone(), target).await
    };
    let key = bring(3, KEY).await.unwrap();
    assert!(key.versions[0].imported && key.exportable);
    // Python: hmac.new(b'\x07' * 32, b'a message', 'sha256').hexdigest()
    let own = conclave_crypto::mac::generate(
        conclave_crypto::Hash::Sha256,
        &KeyMaterial::from_slice(&material).ok().unwrap(),
        b"a message",
    );
    assert_eq!(mac(&world, KEY).await, own.unwrap());

    // A repeated request gets the first answer. The job is used up for any other request.
    let again = bring(3, KEY).await.unwrap();
    assert_eq!(again.key_id, key.key_id);
    let used = bring(4, "demo/other").await;
    assert_refused(used, Code::FailedPrecondition, "IMPORT_JOB_USED");
    let request = wire::GetImportJobRequest {
        import_job_id: job.import_job_id,
        ..wire::GetImportJobRequest::default()
    };
    let seen = world.keys("app").get_import_job(request).await.unwrap();
    assert_eq!(seen.into_inner().imported_key, KEY);
    let log = world.log().await;
    let record = log
        .iter()
        .rfind(|it| it.key == KEY && it.operation == "ImportKey");
    assert!(record.unwrap().detail.starts_with("by import job "));
}

#[tokio::test]
async fn a_signing_key_comes_in_and_goes_out_again() {
    let world = World::unsealed().await;
    let kind = SigningKind::EcdsaP256;
    let stored = sign::generate(kind, &[5; 32]).ok().unwrap();
    let outside = sign::export(kind, &stored).ok().unwrap();
    let job = job(&world, 3_600).await.unwrap();
    let target = new_key(KEY, wire::Algorithm::EcdsaP256);
    let wrapped = wrap(&job, outside.expose());
    import(&world, &job, wrapped, target).await.unwrap();
    let public = world.public_key(KEY).await;
    let signing = SigningKey::new(kind, &stored).ok().unwrap();
    assert_eq!(public.der, signing.public_key().spki());

    let (private, spki) = recipient();
    let out = export(&world, "admin", KEY, To::PublicKey(spki))
        .await
        .unwrap();
    let unwrapped = rsa_aes::unwrap(&private, &out.wrapped_key).ok().unwrap();
    assert!(unwrapped.expose() == outside.expose());
    let log = world.log().await;
    let record = log.iter().rfind(|it| it.operation == "ExportKey").unwrap();
    assert_eq!((record.key.as_str(), record.outcome), (KEY, 1));
}

#[tokio::test]
async fn the_next_version_can_come_from_outside() {
    let world = World::unsealed().await;
    let job = job(&world, 3_600).await.unwrap();
    let sealed = world.encrypt("app", "demo/first", b"x").await.unwrap();
    let target = Target::VersionOf("demo/first".to_owned());
    let key = import(&world, &job, wrap(&job, &[8; 32]), target)
        .await
        .unwrap();
    let imported: Vec<bool> = key.versions.iter().map(|it| it.imported).collect();
    assert_eq!((imported, key.primary_version), (vec![false, true], 2));
    assert_eq!(world.decrypt("app", &sealed).await.unwrap(), b"x");
    let renewed = world.encrypt("app", "demo/first", b"y").await.unwrap();
    assert_eq!(world.decrypt("app", &renewed).await.unwrap(), b"y");
}

#[tokio::test]
async fn each_method_opens_its_own() {
    let world = World::unsealed().await;
    for (number, method) in [
        wire::ImportMethod::RsaOaep3072Sha256Aes256,
        wire::ImportMethod::RsaOaep3072Sha1Aes256,
        wire::ImportMethod::RsaOaep4096Sha1Aes256,
    ]
    .into_iter()
    .enumerate()
    {
        let request = wire::CreateImportJobRequest {
            keyring: "demo".to_owned(),
            method: method.into(),
            ..wire::CreateImportJobRequest::default()
        };
        let job = world.keys("admin").create_import_job(request).await;
        let job = job.unwrap().into_inner();
        assert_eq!(job.method(), method);
        let other = if number == 0 {
            wire::ImportMethod::RsaOaep3072Sha1Aes256
        } else {
            wire::ImportMethod::RsaOaep3072Sha256Aes256
        };
        let by_other = wire::ImportJob {
            method: other.into(),
            ..job.clone()
        };
        let bring = async |wrapped_key| {
            let target = new_key(&format!("demo/by-{number}"), wire::Algorithm::Aes256Gcm);
            import(&world, &job, wrapped_key, target).await
        };
        let refused = bring(wrap(&by_other, &[7; 32])).await.unwrap_err();
        assert_eq!(reason(&refused), "WRAPPED_KEY_INVALID", "another hash");
        bring(wrap(&job, &[7; 32])).await.unwrap();
    }
}

#[tokio::test]
async fn what_does_not_fit_is_refused_and_the_job_stays_good() {
    let world = World::unsealed().await;
    let job = job(&world, 600).await.unwrap();
    let good = wrap(&job, &[7; 32]);
    let mut changed = good.clone();
    *changed.last_mut().unwrap() ^= 1;
    let target = || new_key(KEY, wire::Algorithm::Aes256Gcm);
    for bytes in [changed, good[1..].to_vec(), vec![1], wrap(&job, &[7; 16])] {
        // A refusal does not use up the request id.
        let refused = import_under(&world, vec![3; 16], &job, bytes, target()).await;
        let said = assert_refused(refused, Code::InvalidArgument, "WRAPPED_KEY_INVALID");
        assert!(said.contains("32 bytes"), "{said}");
    }
    let other = new_key(KEY, wire::Algorithm::Ed25519);
    let refused = import(&world, &job, good.clone(), other).await;
    assert_refused(refused, Code::InvalidArgument, "WRAPPED_KEY_INVALID");
    for (bytes, field) in [(Vec::new(), "wrapped_key"), (vec![0; 9_000], "wrapped_key")] {
        let refused = import(&world, &job, bytes, target()).await.unwrap_err();
        assert!(refused.message().contains(field), "{refused}");
    }
    let nowhere = wire::ImportJob {
        import_job_id: vec![9; 16],
        ..job.clone()
    };
    let refused = import(&world, &nowhere, good.clone(), target()).await;
    assert_refused(refused, Code::NotFound, "IMPORT_JOB_NOT_FOUND");
    let seconds = 7 * 86_400 + 1;
    let refused = self::job(&world, seconds).await.unwrap_err();
    assert!(refused.message().contains("10 minutes to 7 days"));
    let missing = world.get_key("admin", KEY).await.unwrap_err();
    assert_eq!(missing.code(), Code::NotFound, "nothing was made");

    // The job can be used until its time is up, to the millisecond.
    world.clock.advance_ms(600_000);
    let late = import(&world, &job, good, target()).await.unwrap_err();
    let reasons = ["IMPORT_JOB_EXPIRED", "IMPORT_JOB_NOT_FOUND"];
    assert!(reasons.contains(&reason(&late).as_str()), "{late}");
}

#[tokio::test]
async fn only_who_may_has_a_key_out() {
    let world = World::unsealed().await;
    let (_, spki) = recipient();
    let to = || To::PublicKey(spki.clone());
    let job = job(&world, 3_600).await.unwrap();
    let target = new_key(KEY, wire::Algorithm::Aes256Gcm);
    import(&world, &job, wrap(&job, &[7; 32]), target)
        .await
        .unwrap();
    let denied = export(&world, "app", KEY, to()).await;
    assert_refused(denied, Code::PermissionDenied, "PERMISSION_DENIED");
    let kept = export(&world, "admin", "demo/first", to()).await;
    assert_refused(kept, Code::FailedPrecondition, "KEY_NOT_EXPORTABLE");
    let strange = To::PublicKey(vec![1, 2, 3]);
    let strange = export(&world, "admin", KEY, strange).await.unwrap_err();
    assert_eq!(strange.code(), Code::InvalidArgument);
    let elliptic = sign::generate(SigningKind::EcdsaP256, &[5; 32])
        .ok()
        .unwrap();
    let elliptic = SigningKey::new(SigningKind::EcdsaP256, &elliptic)
        .ok()
        .unwrap();
    let elliptic = To::PublicKey(elliptic.public_key().spki());
    let elliptic = export(&world, "admin", KEY, elliptic).await.unwrap_err();
    assert!(elliptic.message().contains("public_key"), "{elliptic}");
    let inside = wire::CreateKeyRequest {
        name: "demo/inside".to_owned(),
        protection: wire::Protection::Hsm.into(),
        exportable: true,
        ..wire::CreateKeyRequest::default()
    };
    let inside = world.keys("admin").create_key(inside).await.unwrap_err();
    assert!(inside.message().contains("never exportable"), "{inside}");
}

#[tokio::test]
async fn a_changed_disk_makes_no_key_exportable() {
    let mut world = World::unsealed().await;
    let request = wire::CreateKeyRequest {
        name: "demo/other".to_owned(),
        exportable: true,
        ..wire::CreateKeyRequest::default()
    };
    world.keys("admin").create_key(request).await.unwrap();
    world.stop().await;
    // In a key's row, `exportable` follows two options that are absent here.
    let [row, other] = ["demo/first", "demo/other"].map(|it| world.row_with(it.as_bytes()).2);
    let mut pairs = row.windows(3).zip(other.windows(3));
    let at = pairs.position(|it| it == (&[0, 0, 0], &[0, 0, 1])).unwrap() + 2;
    world.overwrite(&row, &[&row[..at], &[1]].concat());
    world.run_unsealed().await;
    let to = || To::PublicKey(recipient().1);
    let refused = export(&world, "admin", "demo/first", to()).await;
    assert_reason(refused, "MATERIAL_TAMPERED");

    // Nor its next version.
    let rotation = wire::RotateKeyRequest {
        name: "demo/first".to_owned(),
        ..Default::default()
    };
    world.keys("admin").rotate_key(rotation).await.unwrap();
    let refused = export(&world, "admin", "demo/first", to()).await;
    assert_says(refused, "MATERIAL_TAMPERED", "version 2");
}

/// Whoever exports under another key must be allowed to encrypt with that key. Whoever may decrypt with it gets the
/// material.
#[tokio::test]
async fn a_key_goes_out_under_another_key() {
    let world = World::unsealed().await;
    let job = job(&world, 3_600).await.unwrap();
    let target = new_key(KEY, wire::Algorithm::Aes256Gcm);
    import(&world, &job, wrap(&job, &[7; 32]), target)
        .await
        .unwrap();
    let to = || To::WrappingKey("demo/first".to_owned());
    let denied = export(&world, "admin", KEY, to()).await.unwrap_err();
    assert_eq!(reason(&denied), "PERMISSION_DENIED", "not a user of it");
    world.grant("admin", "demo").await;
    let out = export(&world, "admin", KEY, to()).await.unwrap();
    assert_eq!(out.wrapping_key, "demo/first");
    let opened = wire::DecryptRequest {
        ciphertext: out.wrapped_key,
        context: BTreeMap::from([("why".to_owned(), "escrow".to_owned())]),
        ..wire::DecryptRequest::default()
    };
    let opened = world.crypto("app").decrypt(opened).await.unwrap();
    assert_eq!(opened.into_inner().plaintext, [7; 32]);
    let log = world.log().await;
    let record = log.iter().rfind(|it| it.operation == "ExportKey").unwrap();
    assert_eq!(record.destination_key, "demo/first");
}

/// Somebody may have kept the wrapped material of an import, and could unwrap it with the private key of the job. So
/// that key is erased too.
#[tokio::test]
async fn with_an_imported_key_goes_that_of_its_job() {
    let world = World::unsealed().await;
    let job = job(&world, 3_600).await.unwrap();
    let rows = world.storage.rows("state", "imports");
    let (_, row) = rows.first().unwrap();
    // From the middle of the wrapped private key, which is the longest part by far: random bytes that are nowhere else.
    let piece = row[row.len() / 2..][..24].to_vec();
    let wrapped = wrap(&job, &[7; 32]);
    let target = new_key(KEY, wire::Algorithm::HmacSha256);
    import(&world, &job, wrapped, target).await.unwrap();
    world.step(KEY, Step::Deactivate).await.unwrap();
    world.step(KEY, Step::ForceDestroy(1)).await.unwrap();
    assert!(world.storage.find(&piece).is_some());
    world.clock.advance_ms(DAY_MS);
    world.wait_until_erased(KEY).await;
    assert_eq!(world.storage.find(&piece), None);
}

/// A node's identity is enough to put an old row back. A changed disk of a single node has the same effect.
#[tokio::test]
async fn a_job_that_has_ended_does_not_come_back() {
    let mut world = World::unsealed().await;
    let job = job(&world, 3_600).await.unwrap();
    let (row, value) = world.storage.rows("state", "imports").remove(0);
    let wrapped = wrap(&job, &[7; 32]);
    world.clock.advance_ms(DAY_MS);
    world.stop().await;
    let mut forged: conclave_core::ImportJob = postcard::from_bytes(&value[1..]).unwrap();
    forged.expires_at.0 += 7 * DAY_MS;
    let forged = postcard::to_vec(&(value[0], forged)).unwrap();
    world.change_state(|batch| batch.put("imports", row, forged));
    world.run_unsealed().await;
    let target = new_key(KEY, wire::Algorithm::HmacSha256);
    let refused = import(&world, &job, wrapped, target).await;
    assert_reason(refused, "IMPORT_JOB_EXPIRED");
}

#[tokio::test]
async fn a_reusable_job_takes_a_wrapped_key_for_one_key_only() {
    let world = World::unsealed().await;
    let request = wire::CreateImportJobRequest {
        keyring: "demo".to_owned(),
        method: wire::ImportMethod::RsaOaep2048Sha256Aes256.into(),
        reusable: true,
        ..wire::CreateImportJobRequest::default()
    };
    let job = world
        .keys("admin")
        .create_import_job(request)
        .await
        .unwrap()
        .into_inner();
    let (wrapped, aes) = (wrap(&job, &[7; 32]), wire::Algorithm::Aes256Gcm);
    for _ in 0..2 {
        import_under(
            &world,
            vec![3; 16],
            &job,
            wrapped.clone(),
            new_key(KEY, aes),
        )
        .await
        .unwrap();
    }
    let longer = [&wrapped[..], &[0; 8]].concat();
    for (bytes, why) in [
        (wrapped.clone(), "IMPORT_JOB_USED"),
        (longer, "WRAPPED_KEY_INVALID"),
    ] {
        assert_reason(
            import(&world, &job, bytes, new_key("demo/copy", aes)).await,
            why,
        );
    }
    // Alone, the RSA block would bring the AES key, which opens the rest.
    let lent = wire::CreateKeyRequest {
        name: "demo/lent".to_owned(),
        algorithm: aes.into(),
        origin: wire::Origin::Lent.into(),
        exportable: true,
        ..wire::CreateKeyRequest::default()
    };
    let name = world
        .keys("admin")
        .create_key(lent)
        .await
        .unwrap()
        .into_inner()
        .name;
    let loan = Target::Loan(wire::Loan {
        name,
        expires_at: None,
        without_aes_key: true,
    });
    assert_reason(
        import(&world, &job, wrapped[..256].to_vec(), loan).await,
        "INVALID_REQUEST",
    );
    import(
        &world,
        &job,
        wrap(&job, &[8; 32]),
        new_key("demo/other", aes),
    )
    .await
    .unwrap();
}
