use super::fields::GROUPS;
use super::*;
use crate::limits::{FIELDS_MAX, GROUP_FIELDS_MAX};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorSet};
use std::collections::BTreeMap;

fn messages(prefix: &str, of: &[DescriptorProto], all: &mut BTreeMap<String, DescriptorProto>) {
    for message in of {
        let name = format!("{prefix}.{}", message.name());
        messages(&name, &message.nested_type, all);
        all.insert(name, message.clone());
    }
}

/// The repeated fields that are at least `levels` levels deep in a message.
fn lists_below(levels: u8, name: &str, all: &BTreeMap<String, DescriptorProto>) -> Vec<String> {
    let mut lists = Vec::new();
    for field in all.get(name).iter().flat_map(|it| &it.field) {
        if levels == 0 && field.label() == Label::Repeated {
            lists.push(format!("{name}.{}", field.name()));
        }
        // The fields of a group are counted like those of its batch.
        if u32::try_from(field.number()) == Ok(GROUPS) && field.type_name() == name {
            continue;
        }
        let deeper = levels.saturating_sub(1);
        lists.extend(lists_below(deeper, field.type_name(), all));
    }
    lists
}

#[test]
fn no_list_is_too_deep_to_be_counted() {
    let set = FileDescriptorSet::decode(conclave_proto::DESCRIPTORS).unwrap();
    let mut all = BTreeMap::new();
    for file in &set.file {
        messages(
            &format!(".{}", file.package()),
            &file.message_type,
            &mut all,
        );
    }
    let services = set.file.iter().flat_map(|file| &file.service);
    let mut methods = 0;
    for method in services.flat_map(|service| &service.method) {
        methods += 1;
        let counted = if is_nested(method.name()) { 2 } else { 1 };
        let lists = lists_below(counted, method.input_type(), &all);
        assert!(
            lists.is_empty() || method.name() == REPORT,
            "{}: {lists:?}",
            method.name()
        );
        // A packed list counts as one field, so only the length of the request bounds it.
        let mut fields = all[method.input_type()].field.iter();
        let is_packed =
            fields.any(|it| it.label() == Label::Repeated && it.r#type() == Type::Uint64);
        assert!(
            !is_packed || bytes_max(method.name()) * 8 <= SMALL_REQUEST_BYTES_MAX,
            "{}",
            method.name()
        );
    }
    assert!(methods > 50, "{methods}");
    let key = lists_below(1, ".conclave.v1.ImportKeyRequest", &all);
    assert_eq!(key, [".conclave.v1.CreateKeyRequest.labels"]);
}

#[test]
fn what_the_decoder_passes_over_hides_no_fields() {
    let count = |message: &[u8], is_nested| Fields::of(message, is_nested).count;
    // Field 15 with a byte that is no message; field 1 with three empty fields.
    let message = [15 << 3 | 2, 1, 0, 1 << 3 | 2, 6, 42, 0, 42, 0, 42, 0];
    assert_eq!(count(&message, false), 2);
    // The bad byte counts as a field too.
    assert_eq!(count(&message, true), 6);
    let many = [42, 0].repeat(2 * FIELDS_MAX);
    assert_eq!(count(&many, false), FIELDS_MAX + 1);
}

#[test]
fn groups_hide_no_fields_on_a_session_or_in_a_call() {
    use conclave_proto::v1::{BatchEncryptRequest as Batch, use_request::Use};
    let around = |group| Batch {
        groups: vec![group],
        ..Batch::default()
    };
    let group = |items| Batch {
        items: vec![conclave_proto::v1::batch_encrypt_request::Item::default(); items],
        ..Batch::default()
    };
    for (batch, is_taken) in [
        (around(group(GROUP_FIELDS_MAX)), true),
        (around(group(GROUP_FIELDS_MAX + 1)), false),
        (around(around(group(1))), false),
    ] {
        let on_session = UseRequest {
            r#use: Some(Use::BatchEncrypt(batch.clone())),
            ..UseRequest::default()
        };
        for (message, is_nested) in [
            (batch.encode_to_vec(), false),
            (on_session.encode_to_vec(), true),
        ] {
            let weight = Fields::of(&message, is_nested).weight();
            assert_eq!(weight.is_ok_and(|it| it > GROUP_FIELDS_MAX), is_taken);
        }
    }
}
