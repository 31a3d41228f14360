//! Compares with Python's `cryptography` what OpenSSL's command does not support.

use crate::asymmetric::encryption::decapsulation;
use crate::asymmetric::keys::{material, signing_key};
use conclave_crypto::kem::EncapsulationKey;
use conclave_crypto::sign::{Input, Scheme, SigningKind, VerifyingKey};
use serde_json::{Value, json};
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

const MESSAGE: &[u8] = b"attack at dawn";

static PYTHON: LazyLock<String> = LazyLock::new(|| {
    let mut script = Command::new("../../cluster/dev/prerequisites.sh");
    let found = script.args(["python", "cryptography"]).output().unwrap();
    assert!(found.status.success(), "{found:?}");
    String::from_utf8(found.stdout).unwrap().trim().to_owned()
});

/// Asks `agree.py`. `None` if this `cryptography` is too old to answer.
pub(crate) fn ask(question: &Value) -> Option<Value> {
    let mut child = Command::new(&*PYTHON)
        .arg("tests/asymmetric/agree.py")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(question.to_string().as_bytes()).unwrap();
    drop(stdin);
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "agree.py: {output:?}");
    let answer: Value = serde_json::from_slice(&output.stdout).unwrap();
    if answer.is_null() {
        eprintln!(
            "not compared: this 'cryptography' is too old to know {}",
            question["about"]
        );
        return None;
    }
    Some(answer)
}

#[test]
fn ml_dsa_signatures_verify_both_ways() {
    let key = signing_key(SigningKind::MlDsa65);
    let input = Input::Message(MESSAGE);
    let signature = key
        .sign(Scheme::MlDsa(SigningKind::MlDsa65), input)
        .unwrap();
    let question = json!({
        "about": "ml-dsa-65",
        "seed": hex::encode(material(SigningKind::MlDsa65).expose()),
        "message": hex::encode(MESSAGE),
        "signature": hex::encode(signature),
    });
    let Some(answer) = ask(&question) else { return };
    assert_eq!(answer["verifies"], true);
    assert_eq!(answer["spki"], hex::encode(key.public_key().spki()));
    let signature = hex::decode(answer["signature"].as_str().unwrap()).unwrap();
    let verifying = VerifyingKey::new(SigningKind::MlDsa65, key.public_key())
        .ok()
        .unwrap();
    assert_eq!(
        verifying.verify(Scheme::MlDsa(SigningKind::MlDsa65), input, &signature),
        Ok(())
    );
}

#[test]
fn ml_kem_secrets_open_both_ways() {
    let seed = [7; 64];
    let key = decapsulation(&seed);
    let encapsulation = EncapsulationKey::new(key.public_key()).ok().unwrap();
    let (ciphertext, secret) = encapsulation.encapsulate().ok().unwrap();
    let question = json!({
        "about": "ml-kem-768",
        "seed": hex::encode(seed),
        "ciphertext": hex::encode(ciphertext),
    });
    let Some(answer) = ask(&question) else { return };
    assert_eq!(answer["opened"], hex::encode(secret.expose()));
    assert_eq!(answer["spki"], hex::encode(key.public_key().spki()));
    let ciphertext = hex::decode(answer["ciphertext"].as_str().unwrap()).unwrap();
    let opened = key.decapsulate(&ciphertext).ok().unwrap();
    assert_eq!(answer["secret"], hex::encode(opened.expose()));
}
