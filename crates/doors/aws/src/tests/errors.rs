//! Hostile bodies, what the door refuses without a call, and the exceptions for the node's refusals.

use super::node::{Ask as _, UUID, json_of, refusal, visit};
use conclave_door_kit::WebDoor as _;
use conclave_examples::Node;
use serde_json::json;
use tonic::Code;

const SECRET: &str = "c2VjcmV0";

#[tokio::test]
async fn malformed_bodies_are_refused_and_not_quoted() {
    let deep = format!("{{\"KeyId\":{}", "[".repeat(60_000));
    for body in [
        "\"SECRET\"",
        "[\"SECRET\"]",
        "{\"Plaintext\":\"SECRET",
        "{\"Plaintext\":\"SECRET\"} x",
        "{\"Plaintext\":\"SECRET!\"}",
        "{\"Plaintext\":[\"SECRET\"]}",
        "{\"Plaintext\":\"SECRET\",\"Plaintext\":\"SECRET\"}",
        "{\"Plaintext\":\"SECRET\",\"EncryptionContext\":\"SECRET\"}",
        "{\"Plaintext\":\"SECRET\",\"EncryptionContext\":{\"a\":1}}",
        "{\"Plaintext\":\"SECRET\\ud800\"}",
        &deep,
    ] {
        let answer = Node::default()
            .ask("Encrypt", body.replace("SECRET", SECRET))
            .await;
        assert_eq!(answer["__type"], "SerializationException", "{body:.80}");
        assert!(!answer.to_string().contains(SECRET));
    }
}

#[tokio::test]
async fn numbers_are_whole_and_in_their_range() {
    for (numbers, exception) in [
        (
            ["0", "-1", "1025", "4294967297", "null"],
            "ValidationException",
        ),
        (
            ["1.5", "1e999", "\"32\"", "032", "99999999999999999999999"],
            "SerializationException",
        ),
    ] {
        for number in numbers {
            let answer = Node::default()
                .ask("GenerateRandom", format!("{{\"NumberOfBytes\":{number}}}"))
                .await;
            assert_eq!(answer["__type"], exception, "{number}");
        }
    }
}

#[tokio::test]
#[rustfmt::skip]
async fn these_requests_never_reach_the_node() {
    let unsupported = "UnsupportedOperationException";
    for (operation, body, exception) in [
        ("Encrypt",             json!({"KeyId": UUID, "Plaintext": SECRET, "GrantTokens": ["t"]}), unsupported),
        ("Decrypt",             json!({"CiphertextBlob": SECRET, "Recipient": {}}),                unsupported),
        ("CreateKey",           json!({"Policy": "{}"}),                                           "MalformedPolicyDocumentException"),
        ("CreateKey",           json!({"MultiRegion": true}),                                      unsupported),
        ("CreateKey",           json!({"Origin": "AWS_CLOUDHSM"}),                                 unsupported),
        ("CreateKey",           json!({"KeySpec": "SM2", "KeyUsage": "SIGN_VERIFY"}),              unsupported),
        ("Explode",             json!({}),                                                         "UnknownOperationException"),
        ("CreateKey",           json!({"KeySpec": "HMAC_256", "KeyUsage": "SIGN_VERIFY"}),         "ValidationException"),
        ("DisableKey",          json!({"KeyId": UUID, "DryRun": true}),                            "ValidationException"),
        ("Encrypt",             json!({"KeyId": UUID, "Plaintext": ""}),                           "ValidationException"),
        ("GenerateDataKey",     json!({"KeyId": UUID, "KeySpec": "AES_256", "NumberOfBytes": 32}), "ValidationException"),
        ("ScheduleKeyDeletion", json!({"KeyId": UUID, "PendingWindowInDays": 6}),                  "ValidationException"),
        ("CreateAlias",         json!({"AliasName": "alias/a", "TargetKeyId": "alias/b"}),         "ValidationException"),
        ("CreateAlias",         json!({"AliasName": "alias/aws/s3", "TargetKeyId": UUID}),         "InvalidAliasNameException"),
        ("DisableKey",          json!({"KeyId": "alias/a"}),                                       "InvalidArnException"),
        ("UntagResource",       json!({"KeyId": UUID, "TagKeys": ["aws:description"]}),            "TagException"),
    ] {
        assert_eq!(Node::default().ask(operation, &body).await["__type"], exception, "{operation} {body}");
    }
}

#[tokio::test]
async fn text_of_a_caller_is_bounded_and_escaped() {
    let answer = Node::default()
        .ask("DescribeKey", json!({"KeyId": "\n\u{1b}x".repeat(600)}))
        .await;
    let message = answer["message"].as_str().unwrap();
    assert!(
        message.len() < 600 && !message.contains(char::is_control),
        "{message}"
    );
}

#[tokio::test]
async fn a_credential_for_all_keyrings_has_no_account() {
    let mut visit = visit("ListKeys", "{}");
    visit.holder.as_mut().unwrap().keyring = None;
    let answer = Node::default().door().answer(visit).await;
    assert_eq!(json_of(&answer)["__type"], "AccessDeniedException");
}

#[test]
#[rustfmt::skip]
fn refusals_of_the_node_keep_their_message() {
    for (code, reason, state, status, exception) in [
        (Code::FailedPrecondition, "KEY_STATE",            Some("DISABLED"),          400, "DisabledException"),
        (Code::FailedPrecondition, "KEY_STATE",            Some("DESTROY_SCHEDULED"), 400, "KMSInvalidStateException"),
        (Code::FailedPrecondition, "KEY_STATE",            Some("DESTROYED"),         400, "NotFoundException"),
        (Code::InvalidArgument,    "KEY_MISMATCH",         None,                      400, "IncorrectKeyException"),
        (Code::OutOfRange,         "BODY_TOO_LONG",        None,                      400, "ValidationException"),
        (Code::Unauthenticated,    "CREDENTIAL_INVALID",   None,                      400, "InvalidSignatureException"),
        (Code::Unauthenticated,    "AUTHENTICATION_ENDED", None,                      400, "UnrecognizedClientException"),
        (Code::ResourceExhausted,  "LIMIT_REACHED",        None,                      400, "LimitExceededException"),
        (Code::ResourceExhausted,  "QUOTA_EXCEEDED",       None,                      400, "ThrottlingException"),
        (Code::DataLoss,           "MATERIAL_TAMPERED",    None,                      400, "KMSInvalidStateException"),
        (Code::Unavailable,        "NODE_SEALED",          None,                      500, "KeyUnavailableException"),
        (Code::Unavailable,        "OUTCOME_UNKNOWN",      None,                      500, "KMSInternalException"),
    ] {
        let answer = Node::default().door().refuse(&refusal(code, reason, state), [0; 16]);
        assert_eq!(answer.status(), status, "{reason}");
        assert_eq!(json_of(&answer), json!({"__type": exception, "message": "the node's advice"}));
    }
}
