//! Vault's text form of ciphertexts, signatures and HMACs: `vault:v`, the key version, a colon, and base64.

use crate::buffer::Buffer;
use crate::error::{DoorError, Result};
use crate::params::Params;
use base64::engine::general_purpose::GeneralPurpose;
use conclave_door_kit::json::Writer;
use std::ops::Range;

// The header of a message: docs/internals/format/message.md.
const FORMAT: u8 = 1;
const KEY_ID: Range<usize> = 2..18;
const VERSION: Range<usize> = 18..22;

pub(crate) struct Versioned<'b> {
    /// Never 0, which the node would read as the primary version.
    pub(crate) version: u32,
    pub(crate) bytes: &'b [u8],
}

impl<'b> Versioned<'b> {
    pub(crate) fn read(
        params: &mut Params,
        name: &'static str,
        base64: &GeneralPurpose,
        buffer: &mut Buffer<'b>,
    ) -> Result<Self> {
        let invalid = |why| DoorError::invalid(name, why);
        let text = params.borrowed(name)?.ok_or(DoorError::Missing(name))?;
        let rest = text.trim_ascii_end().strip_prefix("vault:v");
        let fields = rest.ok_or(invalid("no prefix"))?.split_once(':');
        let (digits, encoded) = fields.ok_or(invalid("wrong number of fields"))?;
        let version = digits.parse().ok();
        let version = version.filter(|_| !digits.starts_with(['0', '+']));
        let version = version.ok_or(invalid("version number could not be decoded"))?;
        let bytes = buffer.decode(base64, encoded);
        let bytes = bytes.ok_or(invalid("illegal base64 data"))?;
        Ok(Self { version, bytes })
    }

    /// Whether a ciphertext is our message, with the version of its prefix. One in 2⁴⁰ of Vault's own ciphertexts looks like this.
    pub(crate) fn is_message(&self) -> bool {
        is_message(self.version, self.bytes)
    }

    /// Only for a ciphertext.
    pub(crate) fn names_key(&self, key_id: &[u8]) -> bool {
        self.bytes.get(KEY_ID) == Some(key_id)
    }
}

pub(crate) fn is_message(version: u32, bytes: &[u8]) -> bool {
    bytes.first() == Some(&FORMAT) && bytes.get(VERSION) == Some(&version.to_be_bytes())
}

pub(crate) fn write(out: &mut Writer, version: u32, bytes: &[u8], base64: &GeneralPurpose) {
    out.raw("\"vault:v");
    out.value(&version);
    out.raw(":");
    out.base64(base64, bytes);
    out.raw("\"");
}
