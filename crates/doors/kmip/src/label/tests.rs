use super::*;
use crate::spec::LinkType;

#[test]
fn attributes_are_stored_as_before() {
    let custom =
        |name: &str, value: Ttlv| Attribute::new(Id::named(name), 0, value.item()).unwrap();
    let later = |value: Ttlv| Attribute {
        index: 2,
        ..value.into()
    };
    for (attribute, name, text) in [
        (
            Tag::CryptographicLength.number(256).into(),
            "kmip:Cryptographic Length",
            "256",
        ),
        (
            later(Tag::ObjectGroup.text("7")),
            "kmip:Object Group#2",
            "7",
        ),
        (
            later(attribute::name("a#1", NameType::Uri)),
            "unique:name:a#1",
            "2,2",
        ),
        (
            custom("x-a#1", Tag::Comment.text("#")),
            "kmip:x-a#1#0",
            "#0723",
        ),
        (
            custom("acme::a", Tag::Comment.text("\n")),
            "kmip:acme::a",
            "#070a",
        ),
        (
            custom("x-n", Tag::DataLength.number(7)),
            "kmip:x-n",
            "#0200000007",
        ),
        (
            attribute::link(LinkType::Replaced, "1").into(),
            "kmip:Link",
            "#0142004b0500000004000001070000000042004c07000000013100000000000000",
        ),
    ] {
        assert_eq!(write(&attribute), (name.to_owned(), text.to_owned()));
        let read = read(name, text).unwrap();
        assert_eq!((&read.id, read.index), (&attribute.id, attribute.index));
        assert_eq!(read.value.bytes(), attribute.value.bytes());
    }
}

#[test]
fn a_label_cannot_claim_a_state_a_name_or_a_wrong_type() {
    for (name, text) in [
        ("team", "cards"),
        ("kmip:State", "2"),
        ("kmip:Unique Identifier", "other"),
        ("kmip:Name", "#01"),
        ("kmip:Link", "text"),
        ("kmip:Link", "#01ff"),
        ("kmip:Cryptographic Length", "many"),
        ("unique:name:a", "0,9"),
    ] {
        assert!(read(name, text).is_none(), "{name}");
    }
}
