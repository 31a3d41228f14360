//! Users import key material that is unwrapped inside the HSM, so that no node ever has it in clear.

use crate::imports::{import, wrap};
use crate::pair_hsm::PairHsm;
use crate::shared_secrets::{derive, peer};
use crate::world::{World, assert_reason, assert_refused, reason};
use conclave_crypto::agree::{self, AgreementKey, AgreementKind};
use conclave_crypto::sign::{self, SigningKind};
use conclave_proto::v1 as wire;
use tonic::{Code, Status};
use wire::import_key_request::Target;
use wire::{Algorithm, ImportMethod, Protection};

const KEY: &str = "demo/ours";

fn new_job(protection: Protection, method: ImportMethod) -> wire::CreateImportJobRequest {
    wire::CreateImportJobRequest {
        keyring: "demo".to_owned(),
        protection: protection.into(),
        method: method.into(),
        ..wire::CreateImportJobRequest::default()
    }
}

async fn job(
    world: &World,
    protection: Protection,
    method: ImportMethod,
) -> Result<wire::ImportJob, Status> {
    let request = new_job(protection, method);
    let answer = world.keys("admin").create_import_job(request).await?;
    Ok(answer.into_inner())
}

async fn inside(world: &World) -> wire::ImportJob {
    let job = job(world, Protection::Hsm, ImportMethod::Unspecified);
    job.await.unwrap()
}

fn new_key(algorithm: Algorithm, protection: Protection) -> Target {
    Target::Key(wire::CreateKeyRequest {
        name: KEY.to_owned(),
        algorithm: algorithm.into(),
        protection: protection.into(),
        ..wire::CreateKeyRequest::default()
    })
}

fn aes() -> Target {
    new_key(Algorithm::Aes256Gcm, Protection::Hsm)
}

#[tokio::test]
async fn a_key_comes_into_the_hsm_and_is_there_after_an_unseal() {
    let mut world = World::unsealed_behind(PairHsm::before).await;
    let job = inside(&world).await;
    assert_eq!(job.protection(), Protection::Hsm);
    assert_eq!(job.method(), ImportMethod::RsaOaep3072Sha256Aes256);
    let key = import(&world, &job, wrap(&job, &[0xC7; 32]), aes())
        .await
        .unwrap();
    assert!(key.versions[0].imported);
    assert_eq!(key.protection(), Protection::Hsm);
    let sealed = world.encrypt("app", KEY, b"inside").await.unwrap();
    assert_eq!(world.storage.find(&[0xC7; 32]), None, "not in clear");

    let version = Target::VersionOf(KEY.to_owned());
    let used = import(&world, &job, wrap(&job, &[7; 32]), version).await;
    assert_refused(used, Code::FailedPrecondition, "IMPORT_JOB_USED");
    let next = inside(&world).await;
    let version = Target::VersionOf(KEY.to_owned());
    let key = import(&world, &next, wrap(&next, &[8; 32]), version);
    assert_eq!(key.await.unwrap().primary_version, 2);

    world.stop().await;
    world.run_unsealed().await;
    assert_eq!(world.decrypt("app", &sealed).await.unwrap(), b"inside");
}

#[tokio::test]
async fn a_pair_comes_into_the_hsm_with_its_public_half() {
    let world = World::unsealed_behind(PairHsm::before).await;
    let stored = agree::generate(AgreementKind::EcdhP256, &[5; 32]).ok();
    let stored = stored.unwrap();
    let outside = sign::export(SigningKind::EcdsaP256, &stored).ok().unwrap();
    let job = inside(&world).await;
    let target = new_key(Algorithm::EcdhP256, Protection::Hsm);
    let wrapped = wrap(&job, outside.expose());
    import(&world, &job, wrapped, target).await.unwrap();
    let own = AgreementKey::new(AgreementKind::EcdhP256, &stored).ok();
    let own = own.unwrap();
    assert_eq!(world.public_key(KEY).await.der, own.public_key().spki());
    let theirs = peer(AgreementKind::EcdhP256, 7);
    let agreed = derive(&world, KEY, &theirs.public_key().spki()).await;
    let secret = theirs.agree(own.public_key()).ok().unwrap();
    assert_eq!(agreed.unwrap().shared_secret.as_slice(), secret.expose());
}

#[tokio::test]
async fn what_does_not_fit_an_hsm_is_refused_and_the_job_stays_good() {
    let world = World::unsealed_behind(PairHsm::before).await;
    let job = inside(&world).await;
    let good = wrap(&job, &[7; 32]);
    let mut changed = good.clone();
    *changed.last_mut().unwrap() ^= 1;
    for bytes in [changed, good[1..].to_vec(), vec![1], wrap(&job, &[7; 16])] {
        let refused = import(&world, &job, bytes, aes()).await;
        let said = assert_refused(refused, Code::InvalidArgument, "WRAPPED_KEY_INVALID");
        assert!(said.contains("32 bytes"), "{said}");
    }
    for (target, why, hint) in [
        (
            new_key(Algorithm::Aes256Gcm, Protection::Software),
            "IMPORT_JOB_PROTECTION",
            "of protection HSM, but this key has protection SOFTWARE",
        ),
        (
            Target::VersionOf("demo/first".to_owned()),
            "IMPORT_JOB_PROTECTION",
            "has protection SOFTWARE",
        ),
        // The HSM makes such keys, but does not import them.
        (
            new_key(Algorithm::Ed25519, Protection::Hsm),
            "HSM_NOT_OFFERED",
            "cannot import ed25519 keys",
        ),
        // The HSM has no such keys.
        (
            new_key(Algorithm::MlKem768, Protection::Hsm),
            "HSM_NOT_OFFERED",
            "does not offer ml-kem-768",
        ),
    ] {
        let refused = import(&world, &job, good.clone(), target).await;
        let said = assert_refused(refused, Code::FailedPrecondition, why);
        assert!(said.contains(hint), "{said}");
    }
    import(&world, &job, good, aes()).await.unwrap();
    let late = inside(&world).await;
    let wrapped = wrap(&late, &[7; 32]);
    world.clock.advance_ms(24 * 3_600_000);
    let refused = import(&world, &late, wrapped, aes()).await.unwrap_err();
    let reasons = ["IMPORT_JOB_EXPIRED", "IMPORT_JOB_NOT_FOUND"];
    assert!(reasons.contains(&reason(&refused).as_str()), "{refused}");
}

/// Material that was in a node's memory never becomes a key of protection HSM.
#[tokio::test]
async fn a_software_job_brings_nothing_into_the_hsm() {
    let world = World::unsealed_behind(PairHsm::before).await;
    let job = job(&world, Protection::Software, ImportMethod::Unspecified);
    let job = job.await.unwrap();
    assert_eq!(job.protection(), Protection::Software);
    let good = wrap(&job, &[7; 32]);
    let refused = import(&world, &job, good.clone(), aes()).await;
    assert_refused(refused, Code::FailedPrecondition, "IMPORT_JOB_PROTECTION");
    let target = new_key(Algorithm::Aes256Gcm, Protection::Software);
    import(&world, &job, good, target).await.unwrap();
}

#[tokio::test]
async fn what_an_hsm_cannot_do_is_said_when_the_job_is_made() {
    let world = World::unsealed_behind(PairHsm::before).await;
    for method in [
        ImportMethod::RsaOaep3072Sha1Aes256,
        ImportMethod::RsaOaep4096Sha256Aes256,
    ] {
        let refused = job(&world, Protection::Hsm, method).await;
        let said = assert_refused(refused, Code::FailedPrecondition, "HSM_NOT_OFFERED");
        let hint = "choose rsa3072, or protection SOFTWARE";
        assert!(said.contains(hint), "{said}");
        job(&world, Protection::Software, method).await.unwrap();
    }
    let request = new_job(Protection::Hsm, ImportMethod::RsaOaep3072Sha1Aes256);
    let refused = world.keys("app").create_import_job(request).await;
    assert_reason(refused, "PERMISSION_DENIED");
    let plain = World::unsealed().await;
    let refused = job(&plain, Protection::Hsm, ImportMethod::Unspecified).await;
    let said = assert_refused(refused, Code::FailedPrecondition, "HSM_NOT_OFFERED");
    assert!(said.contains("import any keys"), "{said}");
}

/// The job's public key is bound to its private key. Otherwise somebody who changes a disk could have others wrap their
/// keys for him.
#[tokio::test]
async fn a_swapped_job_is_tampering() {
    let mut world = World::unsealed_behind(PairHsm::before).await;
    let (one, other) = (inside(&world).await, inside(&world).await);
    world.stop().await;
    world.overwrite(&one.public_key_der, &other.public_key_der);
    world.run_unsealed().await;
    let refused = import(&world, &one, wrap(&other, &[7; 32]), aes()).await;
    assert_reason(refused, "MATERIAL_TAMPERED");
    import(&world, &other, wrap(&other, &[7; 32]), aes())
        .await
        .unwrap();
}
