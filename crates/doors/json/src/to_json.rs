//! Turns an answer that prost has encoded into `ProtoJSON`. Like the encoding, this leaves out fields that have their default value.

use crate::buffer::Buffer;
use crate::schema::{Field, Kind, Schema, TIME_SECONDS};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_types::{Duration, Timestamp};
use std::iter;
use zeroize::Zeroizing;

const OURS: &str = "the node has encoded this message";
/// Room for the names in a small answer.
const NAMES_BYTES: usize = 128;

pub(crate) fn to_json(schema: &Schema, message: usize, encoded: &[u8]) -> Zeroizing<Vec<u8>> {
    let out = Buffer::with_capacity(encoded.len() + encoded.len() / 2 + NAMES_BYTES);
    let mut writer = Writer { schema, out };
    writer.message(message, encoded);
    writer.out.into_bytes()
}

/// A value on the wire. The default is that of each kind.
#[derive(Clone, Copy, Default)]
struct Value<'a> {
    number: u64,
    bytes: &'a [u8],
}

struct Writer<'a> {
    schema: &'a Schema,
    out: Buffer,
}

impl Writer<'_> {
    /// Relies on prost, which writes all items of a field together.
    fn message(&mut self, index: usize, encoded: &[u8]) {
        let (schema, mut values) = (self.schema, fields(encoded).peekable());
        self.out.put("{");
        let mut separator = "\"";
        while let Some((number, first)) = values.next() {
            let mut declared = schema.messages[index].fields.iter();
            let field = declared.find(|field| field.number == number).expect(OURS);
            for piece in [separator, &field.json_name, "\":"] {
                self.out.put(piece);
            }
            separator = ",\"";
            let others = iter::from_fn(|| Some(values.next_if(|(next, _)| *next == number)?.1));
            let items = iter::once(first).chain(others);
            if let Some(entry) = schema.map_of(field) {
                self.list(["{", "}"], items, |this, item| {
                    this.entry(entry, item.bytes);
                });
            } else if field.is_repeated {
                let (mut packed, wire) = (first.bytes, wire_type(field.kind));
                let write = |this: &mut Self, item| this.value(field.kind, item);
                if wire == WireType::LengthDelimited {
                    self.list(["[", "]"], items, write);
                } else {
                    let next = || (!packed.is_empty()).then(|| read(wire, &mut packed));
                    self.list(["[", "]"], iter::from_fn(next), write);
                }
            } else {
                self.value(field.kind, first);
            }
        }
        self.out.put("}");
    }

    fn list<'v>(
        &mut self,
        [open, close]: [&str; 2],
        items: impl Iterator<Item = Value<'v>>,
        write: impl Fn(&mut Self, Value<'v>),
    ) {
        self.out.put(open);
        for (index, item) in items.enumerate() {
            self.out.put(if index == 0 { "" } else { "," });
            write(self, item);
        }
        self.out.put(close);
    }

    fn entry(&mut self, (key, value): (&Field, &Field), encoded: &[u8]) {
        let find = |field: &Field| {
            let found = fields(encoded).find(|(number, _)| *number == field.number);
            found.unwrap_or_default().1
        };
        // JSON has only strings as names.
        let is_bare = matches!(key.kind, Kind::Bool | Kind::Int32 | Kind::Uint32);
        self.out.put(if is_bare { "\"" } else { "" });
        self.value(key.kind, find(key));
        self.out.put(if is_bare { "\":" } else { ":" });
        self.value(value.kind, find(value));
    }

    fn value(&mut self, kind: Kind, Value { number, bytes }: Value<'_>) {
        let signed = number.cast_signed();
        match kind {
            Kind::Bool => self.out.put(if number == 0 { "false" } else { "true" }),
            Kind::Int32 | Kind::Uint32 => self.out.put(signed.to_string()),
            // JavaScript would round these as numbers.
            Kind::Int64 => self.string(&signed.to_string()),
            Kind::Uint64 | Kind::Fixed64 => self.string(&number.to_string()),
            Kind::String => self.string(str::from_utf8(bytes).expect(OURS)),
            Kind::Bytes => self.base64(bytes),
            Kind::Timestamp => {
                // gRPC takes later times, and one of them would make a whole list unreadable.
                let mut time = Timestamp::decode(bytes).expect(OURS);
                time.seconds = time
                    .seconds
                    .clamp(*TIME_SECONDS.start(), *TIME_SECONDS.end());
                self.string(&time.to_string());
            }
            Kind::Duration => self.string(&Duration::decode(bytes).expect(OURS).to_string()),
            Kind::Enum(index) => {
                let mut values = self.schema.enums[index].values.iter();
                match values.find(|value| i64::from(value.number) == signed) {
                    Some(value) => self.string(&value.name),
                    None => self.out.put(signed.to_string()),
                }
            }
            Kind::Message(index) => self.message(index, bytes),
        }
    }

    fn string(&mut self, text: &str) {
        serde_json::to_writer(&mut self.out, text).expect("the buffer grows");
    }

    fn base64(&mut self, bytes: &[u8]) {
        self.out.put("\"");
        let length = bytes.len().div_ceil(3) * 4;
        let out = self.out.room_for(length);
        let start = out.len();
        out.resize(start + length, 0);
        STANDARD
            .encode_slice(bytes, &mut out[start..])
            .expect("there is room");
        self.out.put("\"");
    }
}

fn wire_type(kind: Kind) -> WireType {
    match kind {
        Kind::Bool | Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Enum(_) => {
            WireType::Varint
        }
        Kind::Fixed64 => WireType::SixtyFourBit,
        Kind::String | Kind::Bytes | Kind::Timestamp | Kind::Duration | Kind::Message(_) => {
            WireType::LengthDelimited
        }
    }
}

/// Each value of a message, with the number of its field.
fn fields(mut encoded: &[u8]) -> impl Iterator<Item = (u32, Value<'_>)> {
    iter::from_fn(move || {
        let (number, wire) =
            (!encoded.is_empty()).then(|| decode_key(&mut encoded).expect(OURS))?;
        Some((number, read(wire, &mut encoded)))
    })
}

fn read<'a>(wire: WireType, encoded: &mut &'a [u8]) -> Value<'a> {
    let mut value = Value::default();
    if wire == WireType::SixtyFourBit {
        let (bytes, rest) = encoded.split_first_chunk().expect(OURS);
        (value.number, *encoded) = (u64::from_le_bytes(*bytes), rest);
    } else {
        value.number = decode_varint(encoded).expect(OURS);
    }
    if wire == WireType::LengthDelimited {
        (value.bytes, *encoded) = encoded.split_at(value.number.try_into().expect(OURS));
    }
    value
}
