//! [`Frames`]: removes `:authority` from the requests of an HTTP/2 connection (RFC 9113).
//!
//! Before Kubernetes 1.32, an API server sends the socket's path as `:authority`. That is not a host, so the crate `h2` resets the stream.

use crate::limits::{FRAME_BYTES_MAX, HEADER_TABLE_BYTES_MAX};
use loona_hpack::{Decoder, Encoder};
use std::mem;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEAD_BYTES: usize = 9;
const PRIORITY_BYTES: usize = 5;
/// What a header counts beside its name and value (section 6.5.2).
const HEADER_OVERHEAD_BYTES: usize = 32;

const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;

const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("the caller does not speak HTTP/2, which gRPC needs")]
    Malformed,
    #[error("a frame or the headers of a request have over {FRAME_BYTES_MAX} bytes")]
    TooLong,
}

pub(crate) struct Frames {
    /// For the server. The reader takes bytes from the front.
    pub(crate) output: Vec<u8>,
    input: Vec<u8>,
    has_begun: bool,
    /// Headers that wait for a CONTINUATION.
    open: Option<Block>,
    decoder: Decoder<'static>,
    encoder: Encoder<'static>,
}

struct Block {
    stream: [u8; 4],
    flags: u8,
    bytes: Vec<u8>,
}

impl Frames {
    pub(crate) fn new() -> Self {
        let mut decoder = Decoder::new();
        decoder.set_max_allowed_table_size(HEADER_TABLE_BYTES_MAX);
        Self {
            output: Vec::new(),
            input: Vec::new(),
            has_begun: false,
            open: None,
            decoder,
            encoder: Encoder::new(),
        }
    }

    /// Takes the caller's next bytes, and adds each complete frame to the output.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> Result<(), FrameError> {
        let mut input = mem::take(&mut self.input);
        input.extend_from_slice(bytes);
        let mut rest = &input[..];
        if !self.has_begun {
            if let Some(frames) = rest.strip_prefix(PREFACE) {
                self.output.extend_from_slice(PREFACE);
                (self.has_begun, rest) = (true, frames);
            } else if !PREFACE.starts_with(rest) {
                return Err(FrameError::Malformed);
            }
        }
        while let Some((head, after)) = rest.split_first_chunk().filter(|_| self.has_begun) {
            let [high, middle, low, ..]: [u8; HEAD_BYTES] = *head;
            let length = u32::from_be_bytes([0, high, middle, low]) as usize;
            if length > FRAME_BYTES_MAX {
                return Err(FrameError::TooLong);
            }
            let Some((payload, after)) = after.split_at_checked(length) else {
                break;
            };
            self.pass(*head, payload)?;
            rest = after;
        }
        self.input = rest.to_vec();
        Ok(())
    }

    fn pass(&mut self, head: [u8; HEAD_BYTES], payload: &[u8]) -> Result<(), FrameError> {
        let [_, _, _, kind, flags, stream @ ..] = head;
        let block = match (kind, self.open.take()) {
            (HEADERS, None) => {
                let bytes = fragment(flags, payload)
                    .ok_or(FrameError::Malformed)?
                    .to_vec();
                Block {
                    stream,
                    flags,
                    bytes,
                }
            }
            (CONTINUATION, Some(mut block)) if block.stream == stream => {
                block.bytes.extend_from_slice(payload);
                block
            }
            (CONTINUATION, None) | (_, Some(_)) => return Err(FrameError::Malformed),
            (_, None) => {
                self.output.extend([&head, payload].concat());
                return Ok(());
            }
        };
        if block.bytes.len() > FRAME_BYTES_MAX {
            return Err(FrameError::TooLong);
        }
        if flags & END_HEADERS == 0 {
            self.open = Some(block);
            return Ok(());
        }
        self.rewrite(&block)
    }

    /// Later requests name a header by its place in HPACK's table. So each side has its own table, and all headers are encoded again.
    fn rewrite(&mut self, block: &Block) -> Result<(), FrameError> {
        let (mut headers, mut bytes) = (Vec::new(), 0);
        let decoded = self.decoder.decode_with_cb(&block.bytes, |name, value| {
            bytes += name.len() + value.len() + HEADER_OVERHEAD_BYTES;
            if bytes <= FRAME_BYTES_MAX && *name != *b":authority" {
                headers.push((name.into_owned(), value.into_owned()));
            }
        });
        decoded.map_err(|_| FrameError::Malformed)?;
        if bytes > FRAME_BYTES_MAX {
            return Err(FrameError::TooLong);
        }
        let payload = self
            .encoder
            .encode(headers.iter().map(|(name, value)| (&name[..], &value[..])));
        let length = u16::try_from(payload.len()).map_err(|_| FrameError::TooLong)?;
        let [middle, low] = length.to_be_bytes();
        let head = [
            0,
            middle,
            low,
            HEADERS,
            (block.flags & END_STREAM) | END_HEADERS,
        ];
        self.output
            .extend([&head[..], &block.stream, &payload].concat());
        Ok(())
    }
}

/// The payload of HEADERS without padding and priority (section 6.2).
fn fragment(flags: u8, mut payload: &[u8]) -> Option<&[u8]> {
    if flags & PADDED != 0 {
        let (padding, rest) = payload.split_first()?;
        payload = &rest[..rest.len().checked_sub(usize::from(*padding))?];
    }
    payload.get(
        if flags & PRIORITY == 0 {
            0
        } else {
            PRIORITY_BYTES
        }..,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `:method: POST`, and `:authority: /s`, which goes into the table.
    const FIRST: &[u8] = b"\x83\x41\x02/s";
    /// The same headers, from the table.
    const SECOND: &[u8] = b"\x83\xbe";

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    #[test]
    fn only_the_authority_goes_however_the_bytes_arrive() {
        let padded = [&[2][..], &[0; PRIORITY_BYTES], &FIRST[..3], &[0; 2]].concat();
        let input = [
            PREFACE.to_vec(),
            frame(HEADERS, PADDED | PRIORITY | END_STREAM, &padded),
            frame(CONTINUATION, END_HEADERS, &FIRST[3..]),
            frame(0, 0, FIRST),
            frame(HEADERS, END_HEADERS, SECOND),
        ];
        let expected = [
            PREFACE.to_vec(),
            frame(HEADERS, END_HEADERS | END_STREAM, b"\x83"),
            frame(0, 0, FIRST),
            frame(HEADERS, END_HEADERS, b"\x83"),
        ];
        let input = input.concat();
        for size in 1..=input.len() {
            let mut frames = Frames::new();
            for part in input.chunks(size) {
                frames.push(part).unwrap();
            }
            assert_eq!(frames.output, expected.concat());
        }
    }

    #[test]
    fn bad_input_is_refused() {
        use FrameError::{Malformed, TooLong};
        assert_eq!(Frames::new().push(b"GET / HTTP/1.1"), Err(Malformed));
        let open = frame(HEADERS, 0, FIRST);
        for (input, error) in [
            (frame(HEADERS, PADDED | END_HEADERS, &[9, 0]), Malformed),
            (frame(HEADERS, END_HEADERS, SECOND), Malformed),
            (frame(CONTINUATION, END_HEADERS, FIRST), Malformed),
            ([open.clone(), frame(0, 0, b"")].concat(), Malformed),
            (
                [open, frame(CONTINUATION, 0, &[0; FRAME_BYTES_MAX])].concat(),
                TooLong,
            ),
            (frame(HEADERS, END_HEADERS, &[0x83; 1_000]), TooLong),
            (frame(0, 0, &vec![0; FRAME_BYTES_MAX + 1]), TooLong),
        ] {
            assert_eq!(Frames::new().push(&[PREFACE, &input].concat()), Err(error));
        }
    }
}
