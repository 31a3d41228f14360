//! Writes protobuf messages without copying their texts first.

use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};

/// Adds a protobuf message to a buffer. Like proto3, it leaves out default values.
pub(crate) struct Fields<'a>(pub(crate) &'a mut Vec<u8>);

impl Fields<'_> {
    pub(crate) fn number(&mut self, tag: u32, number: u64) {
        if number != 0 {
            encode_key(tag, WireType::Varint, self.0);
            encode_varint(number, self.0);
        }
    }

    pub(crate) fn bytes(&mut self, tag: u32, bytes: &[u8]) {
        if !bytes.is_empty() {
            encode_key(tag, WireType::LengthDelimited, self.0);
            encode_varint(length(bytes.len()), self.0);
            self.0.extend_from_slice(bytes);
        }
    }

    pub(crate) fn text(&mut self, tag: u32, text: &str) {
        self.bytes(tag, text.as_bytes());
    }

    /// Writes an entry of a map. Protobuf encodes each entry as a message with two fields.
    pub(crate) fn pair(&mut self, tag: u32, name: &str, value: &str) {
        let field_bytes = |text: &&str| {
            let framing = key_len(1).saturating_add(encoded_len_varint(length(text.len())));
            text.len().saturating_add(framing)
        };
        let texts = [name, value];
        let bytes = texts.iter().filter(|it| !it.is_empty()).map(field_bytes);
        encode_key(tag, WireType::LengthDelimited, self.0);
        encode_varint(length(bytes.sum()), self.0);
        self.text(1, name);
        self.text(2, value);
    }
}

fn length(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}
