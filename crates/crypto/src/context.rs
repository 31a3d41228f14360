//! The canonical form of an encryption context (`docs/internals/format/message.md`).

use conclave_types::EncryptionContext;
use ring::digest;

/// Format: u32 count, then for each pair, in the order of the names: u32 length, name, u32 length, value. All numbers
/// are big-endian, all text is UTF-8.
pub fn canonical(context: &EncryptionContext) -> Vec<u8> {
    let parts = || context.iter().flat_map(|(name, value)| [name, value]);
    let bytes = parts().map(|part| part.len().saturating_add(4));
    let mut out = Vec::with_capacity(bytes.fold(4, usize::saturating_add));
    out.extend_from_slice(&number(context.len()));
    for part in parts() {
        out.extend_from_slice(&number(part.len()));
        out.extend_from_slice(part.as_bytes());
    }
    out
}

pub fn digest(context: &EncryptionContext) -> [u8; 32] {
    sha256(&canonical(context))
}

fn number(value: usize) -> [u8; 4] {
    u32::try_from(value)
        .expect("a context has at most 32 pairs and 8 KiB")
        .to_be_bytes()
}

pub(crate) fn sha256(bytes: &[u8]) -> [u8; 32] {
    let digest = digest::digest(&digest::SHA256, bytes);
    digest.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn pairs_stand_in_the_order_of_their_names_behind_their_lengths() {
        let pairs = [("b", "2"), ("a", "é")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        let context = EncryptionContext::new(BTreeMap::from(pairs)).unwrap();
        let expected = b"\0\0\0\x02\0\0\0\x01a\0\0\0\x02\xc3\xa9\0\0\0\x01b\0\0\0\x012";
        assert_eq!(canonical(&context), expected);
        assert_eq!(canonical(&EncryptionContext::default()), [0; 4]);
    }
}
