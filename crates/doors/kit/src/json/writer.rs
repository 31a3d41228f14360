//! Writes an answer into one buffer of its exact size, because a buffer that grows leaves copies that nobody wipes.

use base64::engine::{Config as _, GeneralPurpose};
use base64::{Engine as _, encoded_len};
use serde::Serialize;
use std::io;
use zeroize::Zeroizing;

pub struct Writer {
    /// `None` while the writer only counts.
    bytes: Option<Zeroizing<Vec<u8>>>,
    length: usize,
}

/// Calls `body` twice: to count the bytes, and to write them. It must write the same both times.
pub fn write(body: impl Fn(&mut Writer)) -> Zeroizing<Vec<u8>> {
    let mut out = Writer {
        bytes: None,
        length: 0,
    };
    body(&mut out);
    out.bytes = Some(Zeroizing::new(vec![0; std::mem::take(&mut out.length)]));
    body(&mut out);
    out.bytes.unwrap_or_default()
}

impl Writer {
    /// Text that is JSON already.
    #[inline]
    pub fn raw(&mut self, json: &str) {
        self.put(json.as_bytes());
    }

    pub fn value(&mut self, value: &impl Serialize) {
        serde_json::to_writer(self, value).expect("answers are JSON");
    }

    /// Without quotes. Base64 needs no escapes, and counting it reads no byte.
    pub fn base64(&mut self, base64: &GeneralPurpose, bytes: &[u8]) {
        let length = encoded_len(bytes.len(), base64.config().encode_padding());
        if let Some(room) = self.advance(length.expect("the bytes are in memory")) {
            base64
                .encode_slice(bytes, room)
                .expect("it has this length");
        }
    }

    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        if let Some(room) = self.advance(bytes.len()) {
            room.copy_from_slice(bytes);
        }
    }

    #[inline]
    fn advance(&mut self, length: usize) -> Option<&mut [u8]> {
        let start = self.length;
        self.length += length;
        Some(&mut self.bytes.as_mut()?[start..self.length])
    }
}

impl io::Write for Writer {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.put(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

    #[test]
    fn the_buffer_has_the_size_of_the_answer() {
        let written = write(|out| {
            out.raw("[\"");
            out.base64(&STANDARD, b"\xff");
            out.base64(&URL_SAFE_NO_PAD, b"\xff");
            out.base64(&STANDARD, b"");
            out.raw("\",");
            out.value(&"a\"\n");
            out.raw("]");
        });
        assert_eq!(**written, *br#"["/w==_w","a\"\n"]"#);
        assert_eq!(written.capacity(), written.len());
    }
}
