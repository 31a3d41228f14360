use super::*;

fn bytes(digits: &str) -> Vec<u8> {
    hex::decode(digits.replace(' ', "")).unwrap()
}

/// The examples of the specification, section 9.1.2 of KMIP 1.4.
#[test]
fn items_are_as_the_specification_shows_them() {
    let tag = 0x42_0020;
    for (kind, number, digits) in [
        (Kind::Integer, 8, "420020 02 00000004 00000008 00000000"),
        (
            Kind::LongInteger,
            123_456_789_000_000_000,
            "420020 03 00000008 01B69B4BA5749200",
        ),
        (
            Kind::Enumeration,
            255,
            "420020 05 00000004 000000FF 00000000",
        ),
        (Kind::Boolean, 1, "420020 06 00000008 0000000000000001"),
        (
            Kind::DateTime,
            0x47DA_67F8,
            "420020 09 00000008 0000000047DA67F8",
        ),
        (
            Kind::Interval,
            864_000,
            "420020 0A 00000004 000D2F00 00000000",
        ),
        (Kind::Integer, -1, "420020 02 00000004 FFFFFFFF 00000000"),
        (
            Kind::Enumeration,
            0x8000_0001,
            "420020 05 00000004 80000001 00000000",
        ),
    ] {
        assert_eq!(Ttlv::number(tag, kind, number).bytes(), bytes(digits));
        assert_eq!(Item::decode(&bytes(digits)).unwrap().number(), number);
    }
    let text = Ttlv::new(tag, Kind::TextString, &[b"Hello ", b"World"]);
    assert_eq!(
        text.bytes(),
        bytes("420020 07 0000000B 48656C6C6F20576F726C64 0000000000")
    );
    let around = Ttlv::structure(tag, [text.clone(), text]);
    let texts: Vec<_> = Item::decode(around.bytes())
        .unwrap()
        .children()
        .map(Item::text)
        .collect();
    assert_eq!(texts, ["Hello World"; 2]);
}

#[test]
fn each_fault_has_its_error() {
    for (digits, expected) in [
        ("", Malformed::CutOff),
        ("420020 08 FFFFFFFF", Malformed::CutOff),
        ("420020 08 00000001 FF", Malformed::CutOff),
        ("420020 01 00000008 420020 08 00000008", Malformed::CutOff),
        ("420020 01 00000004 00000000 00000000", Malformed::CutOff),
        ("420020 08 00000000 00", Malformed::Trailing),
        ("420020 00 00000000", Malformed::Kind(0x42_0020)),
        ("420020 0C 00000000", Malformed::Kind(0x42_0020)),
        (
            "420020 02 00000008 0000000000000000",
            Malformed::Value(0x42_0020),
        ),
        (
            "420020 04 00000004 0000000000000000",
            Malformed::Value(0x42_0020),
        ),
        (
            "420020 06 00000008 0000000000000002",
            Malformed::Value(0x42_0020),
        ),
        (
            "420020 07 00000001 FF00000000000000",
            Malformed::Value(0x42_0020),
        ),
    ] {
        assert_eq!(
            Item::decode(&bytes(digits)).err(),
            Some(expected),
            "{digits}"
        );
    }
    let nested = |depth| (1..depth).fold(Ttlv::structure(1, []), |it, _| Ttlv::structure(1, [it]));
    assert!(Item::decode(nested(DEPTH_MAX).bytes()).is_ok());
    assert_eq!(
        Item::decode(nested(DEPTH_MAX + 1).bytes()).err(),
        Some(Malformed::Deep)
    );
}

/// So no length in a message makes a node take more memory than the message has, and no byte goes unread.
#[test]
fn the_decoder_allocates_nothing_and_accepts_only_exact_lengths() {
    fn length(item: Item<'_>) -> usize {
        let value = if item.kind() == Kind::Structure {
            item.children().map(length).sum()
        } else if item.kind() == Kind::TextString {
            item.text().len()
        } else {
            item.bytes().len()
        };
        HEAD_BYTES + value.next_multiple_of(8)
    }
    let numbers = (0..=u8::MAX)
        .filter_map(Kind::of)
        .filter(|it| it.width().is_some())
        .map(|it| Ttlv::number(1, it, 1));
    let strings = [Kind::TextString, Kind::ByteString]
        .into_iter()
        .flat_map(|kind| (0..=9).map(move |bytes| Ttlv::new(2, kind, &[&b"123456789"[..bytes]])));
    let others = [
        Ttlv::new(3, Kind::BigInteger, &[&[7; 16]]),
        Ttlv::structure(3, []),
    ];
    for leaf in numbers.chain(strings).chain(others) {
        let whole = Ttlv::structure(4, [Ttlv::structure(5, [leaf.clone()]), leaf]);
        let mut message = whole.bytes().to_vec();
        let allocated = allocation_counter::measure(|| {
            assert_eq!(Item::decode(&message).map(length), Ok(message.len()));
            for at in 0..message.len() {
                assert!(Item::decode(&message[..at]).is_err());
                for _ in 0..=u8::MAX {
                    message[at] = message[at].wrapping_add(1);
                    let read = Item::decode(&message).map(length).ok();
                    assert!(read.is_none_or(|it| it == message.len()), "{message:02x?}");
                }
            }
        });
        assert_eq!(allocated.count_total, 0);
    }
}
