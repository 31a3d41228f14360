//! `prost-reflect` stands for the node: it reads each request, and encodes it as an answer.

use crate::Exchange;
use crate::buffer::Buffer;
use crate::from_json::{DEPTH_MAX, VALUES_MAX, from_json};
use crate::openapi::describe;
use crate::schema::{Field, Kind, SCHEMA, Schema};
use crate::to_json::to_json;
use conclave_proto::{DESCRIPTORS, v1};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage};
use prost_types::{FileDescriptorSet, MethodDescriptorProto};
use serde_json::{Map, Value, json};

fn index_of(name: &str) -> usize {
    let mut names = SCHEMA.messages.iter().map(|message| &message.name);
    let found = names.position(|full| *full == format!("conclave.v1.{name}"));
    found.unwrap()
}

fn read<M: prost::Message + Default>(name: &str, body: &str) -> M {
    let encoded = from_json(&SCHEMA, index_of(name), body.as_bytes());
    M::decode(encoded.unwrap().as_slice()).unwrap()
}

fn refusal(name: &str, body: &str) -> String {
    let encoded = from_json(&SCHEMA, index_of(name), body.as_bytes());
    encoded.expect_err(body).to_string()
}

/// Has each field, and the member number `choice` of each `oneof`.
fn filled(index: usize, choice: usize, depth: usize) -> Value {
    let (fields, mut object) = (&SCHEMA.messages[index].fields, Map::new());
    for field in fields.iter().filter(|_| depth < DEPTH_MAX) {
        let rivals: Vec<_> = fields
            .iter()
            .filter(|other| other.oneof == field.oneof)
            .collect();
        if field.oneof.is_some() && rivals[choice % rivals.len()].number != field.number {
            continue;
        }
        let value = |field: &Field| example(field.kind, choice, depth);
        let value = match SCHEMA.map_of(field) {
            Some((_, inner)) => json!({"0": value(inner), "17": value(inner)}),
            None if field.is_repeated => json!([value(field), value(field)]),
            None => value(field),
        };
        object.insert(field.json_name.clone(), value);
    }
    object.into()
}

fn example(kind: Kind, choice: usize, depth: usize) -> Value {
    match kind {
        Kind::Bool => json!(true),
        Kind::Int32 => json!(i32::MIN),
        Kind::Int64 => json!(i64::MIN.to_string()),
        Kind::Uint32 => json!(u32::MAX),
        Kind::Uint64 | Kind::Fixed64 => json!(u64::MAX.to_string()),
        Kind::String => json!("\"é\\\n, : }\\"),
        Kind::Bytes => json!("+/".repeat(100) + "AA=="),
        Kind::Timestamp => json!("2030-01-31T12:00:00.250Z"),
        Kind::Duration => json!("90.500s"),
        Kind::Enum(index) => json!(SCHEMA.enums[index].values.last().unwrap().name),
        Kind::Message(index) => filled(index, choice, depth + 1),
    }
}

#[test]
fn each_message_is_written_as_it_was_read() {
    let pool = DescriptorPool::decode(DESCRIPTORS).unwrap();
    for (index, message) in SCHEMA.messages.iter().enumerate() {
        let choices = message.fields.iter().filter(|field| field.oneof.is_some());
        for choice in (0..=choices.count()).filter(|_| !message.is_map_entry) {
            let given = filled(index, choice, 1);
            let encoded = from_json(&SCHEMA, index, format!("{given:#}").as_bytes()).unwrap();
            let descriptor = pool.get_message_by_name(&message.name).unwrap();
            let decoded = DynamicMessage::decode(descriptor, encoded.as_slice()).unwrap();
            let written = to_json(&SCHEMA, index, &decoded.encode_to_vec());
            let written: Value = serde_json::from_slice(&written).unwrap();
            assert_eq!(written, given, "{}", message.name);
        }
    }
}

#[test]
fn a_request_may_have_each_form_of_protojson() {
    let expected = v1::EncryptRequest {
        request_id: vec![0xfb, 0xff],
        version: 100,
        context: [(String::new(), String::new())].into(),
        ..Default::default()
    };
    for (id, version) in [
        (r#""requestId": "+/8=""#, "100"),
        (r#""request_id": "-_8""#, r#""100""#),
        (r#""request\u0049d": "\u002b\/8\u003d""#, "1e2"),
        (r#""requestId": "+/8", "aad": null"#, "100.0"),
    ] {
        let body = format!(r#" {{{id}, "version": {version}, "context": {{"": ""}}}} "#);
        assert_eq!(
            read::<v1::EncryptRequest>("EncryptRequest", &body),
            expected
        );
    }
    assert_eq!(
        read::<v1::GetKeyRequest>("GetKeyRequest", r#"{"consistency": 2}"#).consistency,
        2
    );
    assert_eq!(
        read::<v1::GetKeyRequest>("GetKeyRequest", ""),
        v1::GetKeyRequest::default()
    );
}

#[test]
#[rustfmt::skip]
fn a_refusal_names_the_field_and_quotes_no_value() {
    let encrypt = "BatchEncryptRequest";
    for (name, body, expected) in [
        (encrypt, r#"{"items": [{}, {"plaintext": "CANARY!"}]}"#, "items[1].plaintext: must be a string in base64"),
        (encrypt, r#"{"items": [{"plaintext": 1234}]}"#, "items[0].plaintext: must be a string in base64"),
        (encrypt, r#"{"items": [{"text": "CANARY"}]}"#, "items[0]: has an unknown field \"text\"; its fields are: plaintext, aad"),
        (encrypt, r#"{"CANARY+1": 1}"#, "request: has an unknown field; "),
        (encrypt, r#"{"items": [null]}"#, "items[0]: must be an object"),
        (encrypt, r#"{"items": "CANARY"}"#, "items: must be a list"),
        (encrypt, r#"{"version": "CANARY"}"#, "version: must be a whole number from 0 to 4294967295"),
        (encrypt, r#"{"version": -1}"#, "version: must be a whole number"),
        (encrypt, r#"{"version": 1.5}"#, "version: must be a whole number"),
        (encrypt, r#"{"version": 4294967296}"#, "version: must be a whole number"),
        (encrypt, r#"{"createKey": "true"}"#, "createKey: must be true or false"),
        (encrypt, r#"{"requestId": "", "request_id": ""}"#, "requestId: is given twice"),
        (encrypt, r#"{"context": {"CANARY": "", "\u0043ANARY": ""}}"#, "context: has a name twice"),
        (encrypt, r#"{"context": {"CANARY": 1}}"#, "context.*: must be a string"),
        (encrypt, r#"{"key": "CANARY\ud800"}"#, "key: the body is not valid JSON"),
        (encrypt, r#"{"key": CANARY}"#, "request: the body is not valid JSON: see line 1, column 9"),
        (encrypt, r#"["CANARY"]"#, "request: must be an object"),
        (encrypt, " ", "request: must be an object"),
        ("CreateKeyRequest", r#"{"protection": "CANARY"}"#, "protection: must be one of PROTECTION_UNSPECIFIED, "),
        ("CreateKeyRequest", r#"{"activateAt": "CANARY"}"#, "activateAt: must be a time"),
        ("CreateKeyRequest", r#"{"activateAt": "2030-01-31"}"#, "activateAt: must be a time"),
        ("CreateKeyRequest", r#"{"activateAt": "2030-01-31T12:00:00"}"#, "activateAt: must be a time"),
        ("CreateKeyRequest", r#"{"activateAt": "9999-12-31T23:59:59-05:00"}"#, "activateAt: must be a time"),
        ("UpdateKeyRequest", r#"{"expectedRevision": 1e-400}"#, "expectedRevision: must be a whole number"),
        ("CreateKeyRequest", r#"{"rotationPeriod": "CANARY"}"#, "rotationPeriod: must be seconds"),
        ("ImportKeyRequest", r#"{"key": {}, "versionOf": "CANARY"}"#, "versionOf: give either this or key"),
    ] {
        let said = refusal(name, body);
        assert!(
            said.starts_with(expected) && !said.contains("CANARY"),
            "{said}"
        );
    }
}

#[test]
fn a_time_may_have_an_offset_and_an_answer_stays_before_the_year_10000() {
    let body = "\u{feff}{\"activateAt\": \"1970-01-01T00:00:00-05:00\"}";
    let mut message: v1::CreateKeyRequest = read("CreateKeyRequest", body);
    let time = message.activate_at.as_mut().unwrap();
    assert_eq!(time.seconds, 5 * 3_600);
    time.seconds = 1_900_000_000_000;
    let written = to_json(
        &SCHEMA,
        index_of("CreateKeyRequest"),
        &message.encode_to_vec(),
    );
    assert_eq!(*written, br#"{"activateAt":"9999-12-31T23:59:59Z"}"#);
}

#[test]
fn depth_and_number_of_values_are_bounded() {
    let deep = r#"{"groups": ["#.repeat(100_000) + &"]}".repeat(100_000);
    assert!(refusal("BatchEncryptRequest", &deep).ends_with("nests more than 8 objects"));
    let wide = format!(r#"{{"items": [{}{{}}]}}"#, "{},".repeat(VALUES_MAX));
    assert!(refusal("BatchEncryptRequest", &wide).contains("too many items"));
}

#[test]
fn a_buffer_stays_in_the_room_that_it_has_made() {
    let mut buffer = Buffer::with_capacity(0);
    buffer.put("secret");
    let (room, address) = (buffer.room_for(100).capacity(), buffer.room_for(0).as_ptr());
    buffer.put([0; 90]);
    buffer.insert_length(0);
    let bytes = buffer.into_bytes();
    assert_eq!(
        (bytes.capacity(), bytes.as_ptr(), &bytes[..7]),
        (room, address, &b"\x60secret"[..])
    );
}

#[test]
fn each_unary_call_is_described_and_a_new_one_needs_no_line() {
    let mut set = FileDescriptorSet::decode(DESCRIPTORS).unwrap();
    let files = set
        .file
        .iter_mut()
        .filter(|file| file.package() == "conclave.v1");
    let mut services: Vec<_> = files.flat_map(|file| &mut file.service).collect();
    services[0].method.push(MethodDescriptorProto {
        name: Some("New".to_owned()),
        input_type: Some(".conclave.v1.UseRequest".to_owned()),
        output_type: Some(".conclave.v1.UseError".to_owned()),
        ..Default::default()
    });
    let mut expected = Vec::new();
    for service in services {
        let unary = service
            .method
            .iter()
            .filter(|call| !call.server_streaming());
        expected
            .extend(unary.map(|call| format!("/conclave.v1.{}/{}", service.name(), call.name())));
    }
    expected.sort();
    let described = describe(&Schema::of(&set.encode_to_vec()));
    let paths = described["paths"].as_object().unwrap();
    assert_eq!(paths.keys().cloned().collect::<Vec<_>>(), expected);
    let reason = &described["components"]["schemas"]["UseError"]["properties"]["reason"];
    assert_eq!(
        reason["description"],
        "As in google.rpc.ErrorInfo: stable, for programs."
    );
}

#[test]
fn only_the_deadline_the_attempt_and_the_trace_reach_the_call() {
    let request = http::Request::post("/conclave.v1.CryptoService/Encrypt")
        .header("Content-Type", "Application/JSON; charset=utf-8")
        .header("Connect-Timeout-Ms", "9999999999")
        .header("Conclave-Attempt", "2")
        .header("Cookie", "a=b");
    let (head, ()) = request.body(()).unwrap().into_parts();
    let passed = Exchange::of(&head).ok().unwrap().metadata(&head.headers);
    let expected = r#"{"conclave-attempt": "2", "grpc-timeout": "99999999m"}"#;
    assert_eq!(format!("{:?}", passed.into_headers()), expected);
}
