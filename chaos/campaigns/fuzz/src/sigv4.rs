//! If a door hands a signature to the node, a second implementation of Signature Version 4 must arrive at the same messages.

use crate::input::{http_head, parts};
use conclave_core::sha256;
use conclave_door_aws::limits::CLOCK_SKEW_MAX;
use conclave_door_aws::{Door, XksDoor};
use conclave_door_kit::{Proof, Signature, WebDoor};
use conclave_examples::Node;
use http::request::Parts;
use percent_encoding::percent_decode_str;
use prost_types::Timestamp;
use std::time::{Duration, UNIX_EPOCH};

/// When botocore signed the vectors.
const NOW: Duration = Duration::from_mins(29_538_718);

pub(crate) fn run(input: &[u8]) {
    let [head, body] = parts(input);
    let Some(head) = http_head(head) else { return };
    let doors: [(&dyn WebDoor, _); 2] = [
        (
            &Door::new(Box::<Node>::default(), Box::<Node>::default()),
            "kms",
        ),
        (
            &XksDoor::new(Box::<Node>::default(), Box::<Node>::default()),
            "kms-xks-proxy",
        ),
    ];
    for (door, service) in doors {
        match door.proof(&head, UNIX_EPOCH + NOW) {
            Ok(Proof::Signed(signature_of)) => check(&signature_of(body), service, &head, body),
            Ok(_) => panic!("only a signature proves anything here"),
            Err(answer) => assert!(answer.status().is_client_error()),
        }
    }
}

fn check(signature: &Signature, service: &str, head: &Parts, body: &[u8]) {
    let authorization = head.headers["authorization"].to_str().unwrap();
    let fields = authorization.strip_prefix("AWS4-HMAC-SHA256 ").unwrap();
    let field = |name| {
        fields
            .split(',')
            .find_map(|field| field.trim().strip_prefix(name))
            .unwrap()
    };
    let (access_key, scope) = field("Credential=").split_once('/').unwrap();
    assert_eq!(signature.access_key, access_key);
    assert_eq!(hex::encode(signature.claimed), field("Signature="));

    let names: Vec<_> = field("SignedHeaders=").split(';').collect();
    assert!(names.contains(&"host") || names.contains(&":authority"));
    assert!(names.contains(&"x-amz-date"));
    assert!(names.contains(&"x-amz-target") || service != "kms");

    let time = header(head, "x-amz-date");
    let now = UNIX_EPOCH + NOW;
    let [first, last] = [now - CLOCK_SKEW_MAX, now + CLOCK_SKEW_MAX]
        .map(|time| Timestamp::from(time).to_string().replace(['-', ':'], ""));
    assert!((first..=last).contains(&time), "{time}");

    let mut lines = vec![
        head.method.to_string(),
        head.uri.path().to_owned(),
        query(head),
    ];
    lines.extend(
        names
            .iter()
            .map(|name| format!("{name}:{}", header(head, name))),
    );
    lines.extend([String::new(), names.join(";"), hex::encode(sha256(body))]);
    let digest = hex::encode(sha256(lines.join("\n").as_bytes()));
    let signed = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{digest}");
    let region = scope.split('/').nth(1).unwrap();
    assert_eq!(
        signature.messages,
        [&time[..8], region, service, "aws4_request", &signed]
    );
}

fn header(head: &Parts, name: &str) -> String {
    let values = head.headers.get_all(name).iter().map(|value| {
        let words = str::from_utf8(value.as_bytes()).unwrap().split([' ', '\t']);
        words
            .filter(|word| !word.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
    });
    values
        .reduce(|all, value| all + "," + &value)
        .unwrap_or_else(|| {
            assert!(["host", ":authority"].contains(&name), "{name} is missing");
            head.uri.authority().unwrap().to_string()
        })
}

fn query(head: &Parts) -> String {
    let escape = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    let encode = |text| percent_decode_str(text).map(escape).collect::<String>();
    let pairs = head.uri.query().unwrap_or_default().split('&');
    // A space sorts before all characters of a name, and `=` does not.
    let mut pairs: Vec<_> = pairs
        .filter(|pair| !pair.is_empty())
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .map(|(name, value)| encode(name) + " " + &encode(value))
        .collect();
    pairs.sort();
    pairs.join("&").replace(' ', "=")
}
