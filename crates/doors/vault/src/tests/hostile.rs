//! What the door refuses without a call, what it tells strangers, and how it words the node's refusals.

use super::{Ask as _, ciphertext, head, read, status, visit};
use crate::limits::{BATCH_ITEMS_MAX, PARAMETERS_MAX, SETTINGS_BODY_BYTES_MAX};
use conclave_door_kit::{Proof, WebDoor as _};
use conclave_examples::Node;
use serde_json::{Value, json};
use std::time::UNIX_EPOCH;
use tonic::Code;

/// The token, or the status of the refusal.
fn proof(line: &str, headers: &[(&str, &str)]) -> Result<Option<String>, u16> {
    match Node::default()
        .door()
        .proof(&head(line, headers), UNIX_EPOCH)
    {
        Ok(Proof::Token(token)) => Ok(Some(token.as_str().to_owned())),
        Ok(_) => Ok(None),
        Err(answer) => Err(answer.status().as_u16()),
    }
}

#[test]
fn a_key_has_one_path() {
    for path in [
        "t/keys/.",
        "t/keys/..",
        "t/../u/keys/k",
        "t//keys/k",
        "t/keys/%2e",
        "t/keys/a%2fb",
        "t/keys/%6b",
        "t/keys/k/",
        "t/keys/k;x",
        "t/keys/*",
        "/t/keys/k",
        "sys/health/",
        "",
    ] {
        assert_eq!(proof(&format!("GET {path}"), &[]), Err(400), "{path}");
    }
}

#[test]
fn only_the_state_of_the_node_needs_no_token() {
    let (own, bearer) = (("x-vault-token", "a"), ("authorization", "bearer b"));
    assert_eq!(proof("GET sys/health", &[]), Ok(None));
    assert_eq!(proof("PUT sys/init", &[]), Err(403));
    assert_eq!(proof("POST t/hash", &[]), Err(403));
    assert_eq!(
        proof("GET t/keys/k", &[("authorization", "Basic b")]),
        Err(403)
    );
    assert_eq!(proof("GET t/keys/k", &[bearer]), Ok(Some("b".into())));
    assert_eq!(proof("GET t/keys/k", &[bearer, own]), Ok(Some("a".into())));
    for header in [("x-vault-namespace", "team"), ("x-vault-wrap-ttl", "5m")] {
        assert_eq!(proof("GET t/keys/k", &[own, header]), Err(400));
    }
}

#[test]
fn a_request_without_a_batch_has_a_small_body() {
    for line in ["POST t/keys/k", "POST t/random", "POST t/unknown"] {
        let max = Node::default().door().body_bytes_max(&head(line, &[]));
        assert_eq!(max, SETTINGS_BODY_BYTES_MAX);
    }
}

#[tokio::test]
async fn what_the_door_cannot_do_is_refused() {
    for (line, body, expected) in [
        ("GET t/keys", "", 405),
        ("GET t/encrypt/k", "", 405),
        ("GET t/unknown", "", 404),
        ("POST t/fb80420698cd43f39fe266f31e085825", "", 403),
        ("POST sys/keys/k", "", 404),
        ("POST u/random", "", 403),
        ("GET t/export/encryption-key/k", "", 400),
        ("GET t/backup/k", "", 400),
        ("POST auth/token/renew-self", "", 400),
        ("POST t/random/0", "", 400),
        ("POST t/random/99999", "", 400),
        ("POST t/hash/sha3-256", r#"{"input":""}"#, 400),
        ("POST t/keys/k", r#"{"convergent_encryption":"true"}"#, 400),
        ("POST t/keys/k", r#"{"exportable":1}"#, 400),
        ("POST t/keys/k", r#"{"type":"aes512-gcm96"}"#, 400),
        ("POST t/keys/k", r#"{"auto_rotate_period":"5m"}"#, 400),
        (
            "POST t/encrypt/k",
            r#"{"plaintext":"","nonce":"aGk="}"#,
            400,
        ),
        (
            "POST t/encrypt/k",
            r#"{"context":"aGk=","batch_input":[{"plaintext":""}]}"#,
            400,
        ),
        ("POST t/datakey/wrapped/k", r#"{"bits":100}"#, 400),
    ] {
        assert_eq!(
            Node::default().ask(line, body).await.0,
            expected,
            "{line} {body}"
        );
    }
}

#[tokio::test]
async fn malformed_bodies_are_refused_and_not_repeated() {
    let nested = |open: &str, close: &str| open.repeat(100_000) + "1" + &close.repeat(100_000);
    let wide: Value = (0..=PARAMETERS_MAX)
        .map(|it| (it.to_string(), "CANARY"))
        .collect();
    let mut bodies = vec![
        "[".repeat(100_000),
        format!(r#"{{"plaintext":{}}}"#, nested("[", "]")),
        nested(r#"{"batch_input":"#, "}"),
        wide.to_string(),
    ];
    for number in ["-1", "1.5", "1e999", "4294967296", r#""CANARY""#, "[]"] {
        bodies.push(format!(r#"{{"plaintext":"","key_version":{number}}}"#));
    }
    let others = [
        r#""CANARY""#,
        r#"["CANARY"]"#,
        r#"{"plaintext":"CANARY"#,
        r#"{"plaintext":""} CANARY"#,
        r#"{"plaintext":"CANARY!"}"#,
        r#"{"plaintext":["CANARY"]}"#,
        r#"{"plaintext":"CANARY\ud800"}"#,
        r#"{"batch_input":"CANARY"}"#,
        r#"{"batch_input":["CANARY"]}"#,
        r#"{"batch_input":[{"plaintext":"CANARY!"}]}"#,
        r#"{"batch_input":[]}"#,
    ];
    for body in bodies.iter().map(String::as_str).chain(others) {
        let (status, answer) = Node::default().ask("POST t/encrypt/k", body).await;
        assert_eq!(status, 400, "{body:.60}");
        assert!(!answer.to_string().contains("CANARY"), "{answer}");
    }
}

#[tokio::test]
async fn a_batch_has_bounds() {
    let many = vec![json!({"plaintext": ""}); BATCH_ITEMS_MAX + 1];
    let body = json!({ "batch_input": many });
    let (_, answer) = Node::default().ask("POST t/encrypt/k", body).await;
    let error = answer["errors"][0].as_str().unwrap();
    assert!(error.starts_with("too many"), "{error}");
}

#[tokio::test]
async fn the_prefix_of_a_ciphertext_names_its_version() {
    let prefixes = [
        "",
        "vault:v0:",
        "vault:v01:",
        "vault:v+1:",
        "vault:v:",
        "vault:v1",
    ];
    let wrong = prefixes.map(|it| ciphertext(1).replace("vault:v1:", it));
    for text in wrong.iter().map(String::as_str).chain(["vault:v1:!"]) {
        let body = json!({ "ciphertext": text });
        assert_eq!(
            Node::default().ask("POST t/decrypt/k", body).await.0,
            400,
            "{text}"
        );
    }
    // These are no messages of their versions. Only the node can tell whether Vault has made them.
    for text in ["vault:v1:aGk=", &ciphertext(1).replace(":v1:", ":v2:")] {
        let node = Node::default().refuses(Code::FailedPrecondition, "KEY_ORIGIN");
        let body = json!({ "ciphertext": text });
        assert_eq!(node.ask("POST t/decrypt/k", body).await.0, 400, "{text}");
        assert_eq!(node.calls(), ["batch_decrypt_foreign"], "{text}");
    }
}

#[tokio::test]
async fn a_sealed_node_answers_503() {
    for (line, expected) in [
        ("POST t/hash", 503),
        ("HEAD sys/health", 503),
        ("GET sys/health?standbyok=true&sealedcode=299", 299),
        ("GET sys/health?sealedcode=101", 400),
        ("GET sys/seal-status", 200),
    ] {
        let mut visit = visit(line, "");
        visit.node.is_sealed = true;
        let answer = Node::default().door().answer(visit).await;
        assert_eq!(answer.status(), expected, "{line}");
    }
}

#[tokio::test]
async fn a_node_without_a_lease_is_not_healthy() {
    for (line, expected) in [
        ("HEAD sys/health", 503),
        ("GET sys/health?sealedcode=299", 299),
        ("GET sys/health?exclude=lease", 200),
        ("GET sys/seal-status", 200),
    ] {
        let mut visit = visit(line, "");
        visit.node.lacks_lease = true;
        let answer = Node::default().door().answer(visit).await;
        assert_eq!(answer.status(), expected, "{line}");
    }
}

#[tokio::test]
async fn a_token_shows_when_it_ends() {
    let (_, answer) = Node::default().ask("GET auth/token/lookup-self", "").await;
    assert_eq!(answer["data"]["ttl"], 60);
    assert_eq!(answer["data"]["expire_time"], "1970-01-01T00:01:00Z");
    assert_eq!(answer["data"]["renewable"], false);
}

#[test]
fn refusals_have_the_statuses_of_vault() {
    let door = Node::default().door();
    for (code, reason, expected, text) in [
        (
            Code::Unauthenticated,
            "CREDENTIAL_INVALID",
            403,
            "permission denied",
        ),
        (
            Code::Unauthenticated,
            "AUTHENTICATION_ENDED",
            403,
            "permission denied",
        ),
        (Code::Unavailable, "NODE_SEALED", 503, "Vault is sealed"),
        (
            Code::NotFound,
            "KEY_NOT_FOUND",
            400,
            "encryption key not found",
        ),
        (Code::OutOfRange, "BODY_TOO_LONG", 413, "the node's text"),
        (
            Code::ResourceExhausted,
            "QUOTA_EXCEEDED",
            429,
            "the node's text",
        ),
        (
            Code::ResourceExhausted,
            "LIMIT_REACHED",
            400,
            "the node's text",
        ),
        (Code::DataLoss, "MATERIAL_TAMPERED", 500, "the node's text"),
    ] {
        let answer = read(&door.refuse(&status(code, reason), [0; 16]));
        assert_eq!(answer, (expected, json!({ "errors": [text] })));
    }
}
