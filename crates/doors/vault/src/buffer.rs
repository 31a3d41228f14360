//! One buffer for all that the door decodes from a request. Rows borrow from it, and it is wiped once.

use base64::Engine as _;
use base64::engine::GeneralPurpose;
use conclave_door_kit::Wiped;
use std::mem::take;
use zeroize::Zeroizing;

/// The part of the buffer that is still free.
pub(crate) struct Buffer<'b>(&'b mut [u8]);

/// Memory for all base64 in a text of this length.
pub(crate) fn room_for(text_bytes: usize) -> Wiped {
    room_with(text_bytes, 0)
}

/// Like [`room_for`], with `more` bytes for [`Buffer::take`].
pub(crate) fn room_with(text_bytes: usize, more: usize) -> Wiped {
    Wiped::from(vec![0; base64::decoded_len_estimate(text_bytes) + more])
}

impl<'b> Buffer<'b> {
    pub(crate) fn new(room: &'b mut [u8]) -> Self {
        Self(room)
    }

    /// `None` if the text is not base64.
    pub(crate) fn decode(&mut self, base64: &GeneralPurpose, text: &str) -> Option<&'b [u8]> {
        let length = base64.decode_slice(text, self.0).or_else(|_| {
            // The program `base64` breaks its lines, and Go accepts this.
            let mut joined = Zeroizing::new(Vec::from(text));
            joined.retain(|byte| !matches!(byte, b'\n' | b'\r'));
            base64.decode_slice(&*joined, self.0)
        });
        Some(self.take(length.ok()?))
    }

    /// The next bytes, with whatever they hold. Panics if there is no room.
    pub(crate) fn take(&mut self, length: usize) -> &'b mut [u8] {
        let (taken, free) = take(&mut self.0).split_at_mut(length);
        self.0 = free;
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

    #[test]
    fn each_short_text_means_what_it_means_without_its_line_breaks() {
        let letters = ["Q", "R", "/", "=", "\n", "\r"];
        for length in 0..=6 {
            for number in 0..6_usize.pow(length) {
                let letter = |at| letters[number / 6_usize.pow(at) % 6];
                let text: String = (0..length).map(letter).collect();
                for base64 in [STANDARD, URL_SAFE_NO_PAD] {
                    let expected = base64.decode(text.replace(['\r', '\n'], "")).ok();
                    let mut room = room_for(text.len());
                    let decoded = Buffer::new(&mut room).decode(&base64, &text);
                    assert_eq!(decoded, expected.as_deref(), "{text:?}");
                }
            }
        }
    }
}
