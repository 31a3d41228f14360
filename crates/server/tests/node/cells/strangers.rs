//! A node does no work for a caller without permission: it checks the permission first.

use super::calls::perform;
use super::spec::{CALLS, Outcome};
use super::subjects;
use crate::world::{World, assert_reason, reason};
use conclave_env::HsmError;
use conclave_examples::{Examples, Failed, make};
use conclave_proto::v1::{self as wire, Algorithm, Protection};
use tonic::transport::Channel;

async fn must_be_denied(channel: &Channel, name: &str, examples: &Examples) {
    let call = conclave_examples::call(name);
    let request = examples.request(&call);
    match make(channel.clone(), &call, request.clone()).await {
        Err(Failed::Call(status)) if reason(&status) == "PERMISSION_DENIED" => {}
        answer => panic!("{name}, {request}: {answer:?}"),
    }
}

/// The HSM fails, and the node has no key loaded. So any work for a caller would end in another error.
#[tokio::test]
async fn nothing_is_done_for_a_stranger() {
    let world = World::unsealed().await;
    let subject = subjects::target(&world).await;
    let request = wire::CreateImportJobRequest {
        keyring: "demo".to_owned(),
        ..wire::CreateImportJobRequest::default()
    };
    let job = world.keys("admin").create_import_job(request).await;
    let job = job.unwrap().into_inner();
    world.hsm.fail(Some(HsmError::Busy));

    let denied = Outcome::refused(tonic::Code::PermissionDenied, "PERMISSION_DENIED");
    let channel = &world.channel("stranger");
    for call in CALLS {
        let outcome = perform(channel.clone(), call, &subject, false).await;
        assert_eq!(outcome, denied, "{call:?}");
    }
    let examples = Examples::of_key(&subject.name).with("import_job_id", &job.import_job_id);
    for (algorithm, protection) in [
        (Algorithm::Aes256Gcm, Protection::Software),
        (Algorithm::Aes256Gcm, Protection::Hsm),
        (Algorithm::Ed25519, Protection::Software),
        (Algorithm::Rsa4096, Protection::Software),
        (Algorithm::Rsa4096, Protection::Hsm),
    ] {
        let examples = examples.clone();
        let examples = examples.with("algorithm", i32::from(algorithm).to_string());
        let examples = examples.with("protection", i32::from(protection).to_string());
        must_be_denied(channel, "KeyService.CreateKey", &examples).await;
        must_be_denied(channel, "KeyService.CreateImportJob", &examples).await;
    }
    let as_new_key = examples.clone().with("ImportKeyRequest.key", "filled");
    must_be_denied(channel, "KeyService.ImportKey", &as_new_key).await;
    for name in [
        "AuditService.ProveRecords",
        "AuditService.Root",
        "CryptoService.ExportKey",
        "CryptoService.GenerateRandom",
        "KeyService.ImportKey",
        "KeyService.RotateKey",
    ] {
        must_be_denied(channel, name, &examples).await;
    }

    // Proves that the work needs the HSM.
    let request = wire::CreateKeyRequest {
        name: "demo/new".to_owned(),
        ..wire::CreateKeyRequest::default()
    };
    let failed = world.keys("admin").create_key(request).await;
    assert_reason(failed, "HSM_FAILED");
}
